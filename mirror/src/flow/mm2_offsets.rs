//! Reads the offsets that MirrorMaker 2 stores: Kafka Connect's source offsets, and the offset syncs.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use super::mm2_records::OffsetSync;
use crate::{
    FlowConfig, FlowError,
    relay::{
        clients::Clients,
        offset_map::{OffsetMap, Span},
        records::RecordRange,
        state::PartitionKey,
    },
};

/// The source offset at which MirrorMaker 2 would continue, by source topic and partition.
pub(crate) type ConnectOffsets = BTreeMap<String, BTreeMap<i32, i64>>;

/// Reads records such as `["MirrorSourceConnector",{"cluster":"A","partition":0,"topic":"t"}]` → `{"offset":41}`.
pub(crate) async fn read_connect_offsets(config: &FlowConfig, target: &Clients) -> Result<ConnectOffsets, FlowError> {
    let mut offsets = ConnectOffsets::new();
    let Some(predecessor) = &config.predecessor else { return Ok(offsets) };
    let Some(topic) = target.find(&predecessor.offsets_topic).await? else { return Ok(offsets) };
    for index in 0..topic.partitions.len() as i32 {
        let mut records = RecordRange::whole(&target.consumer, &topic.name, index).await?;
        while let Some(record) = records.next().await? {
            let (key, value) = (json(record.key.as_deref()), json(record.value.as_deref()));
            // The connector has another name in a Connect cluster, so the source partition alone identifies the offset.
            let source = &key[1];
            if source["cluster"] == config.source.alias
                && let Some(topic) = source["topic"].as_str()
                && let Some(partition) = source["partition"].as_i64().and_then(|number| i32::try_from(number).ok())
            {
                let partitions = offsets.entry(topic.to_owned()).or_default();
                match value["offset"].as_i64() {
                    Some(last) => partitions.insert(partition, last.saturating_add(1).max(0)),
                    None => partitions.remove(&partition),
                };
            }
        }
    }
    offsets.retain(|_, partitions| !partitions.is_empty());
    Ok(offsets)
}

fn json(bytes: Option<&[u8]>) -> Value {
    bytes.and_then(|bytes| serde_json::from_slice(bytes).ok()).unwrap_or_default()
}

/// Reads the offset syncs of a flow. `is_wanted` receives the partition, the time of the sync and its target end
/// offset.
pub(crate) async fn read_offset_syncs(
    config: &FlowConfig,
    source: &Clients,
    target: &Clients,
    is_wanted: &(dyn Fn(&PartitionKey, i64, i64) -> bool + Sync),
) -> Result<HashMap<PartitionKey, OffsetMap>, FlowError> {
    let mut maps: HashMap<PartitionKey, OffsetMap> = HashMap::new();
    let Some(syncs) = &config.offset_syncs else { return Ok(maps) };
    let cluster = if syncs.is_on_target { target } else { source };
    if cluster.find(&syncs.topic.name).await?.is_none() {
        return Ok(maps);
    }
    let mut records = RecordRange::whole(&cluster.consumer, &syncs.topic.name, 0).await?;
    while let Some(record) = records.next().await? {
        let Some(sync) = OffsetSync::decode(&record) else { continue };
        let key = (config.selection.copy_of(&sync.topic), sync.partition);
        let span = Span { source: sync.upstream, target: sync.downstream, count: 1 };
        if is_wanted(&key, record.timestamp_ms, span.target_end()) {
            maps.entry(key).or_default().push(span);
        }
    }
    Ok(maps)
}
