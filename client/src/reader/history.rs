//! Looks up the history of a mirrored copy: its gaps, its source, and where its copied records end.
//!
//! Unused offsets alone do not show a gap, because compaction leaves them too.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tidemark_system::Mutex;
use uuid::Uuid;

use super::{StoredLimits, StoredPlace};
use crate::{
    Client, ClientError, KafkaError, ReadError,
    admin::OffsetSpec,
    cluster::{Creation, TopicMetadata},
    error::Subject,
    mirror_link::version_served,
    wire::copy_history::{
        DescribeCopyHistoryRequest, DescribeCopyHistoryResponse, HistoryCollector, STATE_TOPIC, state_partition,
    },
};

/// The cache is emptied when it has this many topics.
const TOPICS_MAX: usize = 256;
const FETCH: StoredLimits = StoredLimits { bytes_max: 1 << 20, partition_bytes_max: 1 << 20, wait_max: Duration::ZERO };

/// The history of a topic, or `None` if its cluster is not a Tidemark and therefore has no copies.
pub(super) type History = Option<Arc<DescribeCopyHistoryResponse>>;

/// The histories that a client has looked up, by topic id.
#[derive(Debug, Default)]
pub(super) struct Histories(Mutex<HashMap<Uuid, Known>>);

#[derive(Debug, Default)]
struct Known {
    history: History,
    /// By partition: a leader epoch, and the offset below which the history has every gap. The log of another epoch may
    /// be shorter, and get a new gap below that offset.
    complete_below: HashMap<i32, (i32, i64)>,
}

impl Histories {
    /// Returns a history that is complete below the `needed` offsets. The mirror stores a gap before it appends
    /// anything after it, so a lookup is complete below all `high_watermarks` that were seen before it.
    pub async fn covering(
        &self,
        client: &Client,
        (leader, topic): (i32, &TopicMetadata),
        needed: &[(i32, i64)],
        high_watermarks: Vec<(i32, i64)>,
    ) -> Result<History, ReadError> {
        let Some(id) = topic.id else { return Ok(None) };
        let lock = || self.0.lock();
        let epoch = |partition| topic.partition(partition).map_or(-1, |it| it.leader_epoch);
        if let Some(known) = lock().get(&id) {
            let is_covered = |(partition, end): &(i32, i64)| {
                known
                    .complete_below
                    .get(partition)
                    .is_some_and(|(then, below)| *then == epoch(*partition) && below >= end)
            };
            if known.history.is_none() || needed.iter().all(is_covered) {
                return Ok(known.history.clone());
            }
        }
        let history = look_up(client, leader, topic).await?;
        let mut topics = lock();
        if topics.len() >= TOPICS_MAX && !topics.contains_key(&id) {
            topics.clear();
        }
        let known = topics.entry(id).or_default();
        // Lookups may overlap, so what an equal history covers is all that can be kept.
        if known.history != history {
            *known = Known { history: history.clone(), ..Known::default() };
        }
        known.complete_below.extend(high_watermarks.into_iter().map(|(at, below)| (at, (epoch(at), below))));
        Ok(history)
    }
}

/// Asks `broker`, which must know the topic, or the broker that it names. Nothing else is retried.
pub(super) async fn look_up(client: &Client, broker: i32, topic: &TopicMetadata) -> Result<History, ReadError> {
    let ask = async |broker| {
        let connection = client.cluster().broker(broker).await?;
        let version = version_served::<DescribeCopyHistoryRequest>(&connection).await?;
        connection.call_at(version, &DescribeCopyHistoryRequest { topic: topic.name.clone() }).await
    };
    let mut response = ask(broker).await;
    if let Ok(DescribeCopyHistoryResponse { error_code: KafkaError::NOT_LEADER_OR_FOLLOWER, leader_id, .. }) = response
    {
        response = ask(leader_id).await;
    }
    let response = match response {
        Err(ClientError::UnsupportedVersion { .. }) => return Box::pin(read_state(client, topic)).await,
        response => response?,
    };
    let is_other_topic = Some(response.topic_id) != topic.id;
    let other_topic = is_other_topic.then(|| KafkaError::new(KafkaError::UNKNOWN_TOPIC_ID));
    match KafkaError::from_code(response.error_code).or(other_topic) {
        Some(error) => Err(ClientError::kafka(Subject::Topic(topic.name.clone()), error).into()),
        None => Ok(Some(Arc::new(response))),
    }
}

/// Reads the mirror's state directly, for a broker that lacks the request.
async fn read_state(client: &Client, topic: &TopicMetadata) -> Result<History, ReadError> {
    let copies = match client.admin().describe_mirrors(&[&topic.name]).await {
        Err(ClientError::UnsupportedVersion { .. }) => return Ok(None),
        copies => copies?,
    };
    let Some(copy) = copies.into_iter().find(|copy| Some(copy.topic_id) == topic.id) else {
        return Ok(Some(Arc::default()));
    };
    let (cluster_id, source_id) = (&copy.source.cluster_id, copy.source.topic_id.unwrap_or_default());
    let mut collector = HistoryCollector::new(copy.topic_id, cluster_id, source_id);
    match collect(client, state_partition(cluster_id), &mut collector).await {
        Err(error) if error.retryable() => {
            client.cluster().invalidate(STATE_TOPIC);
            return Err(error);
        }
        Err(error) => tracing::warn!(
            topic = topic.name,
            %error,
            "the gaps of this copy cannot be reported; upgrade the brokers, or allow Read on {STATE_TOPIC}"
        ),
        Ok(()) => {}
    }
    Ok(Some(Arc::new(collector.finish())))
}

async fn collect(client: &Client, partition: i32, collector: &mut HistoryCollector) -> Result<(), ReadError> {
    let (leader, topic) = client.cluster().leader(STATE_TOPIC, partition, Creation::Never).await?;
    let mut offset = client.list_offset(STATE_TOPIC, partition, OffsetSpec::Earliest).await?.offset;
    let end = client.list_offset(STATE_TOPIC, partition, OffsetSpec::Latest).await?.offset;
    while let Some(at) = offset.filter(|_| offset < end) {
        let place = StoredPlace { topic: Arc::clone(&topic), partition, offset: at };
        let stored = client.fetch_stored(leader, &[place], &FETCH).await?.pop().transpose()?;
        offset = stored.and_then(|stored| collector.update(&stored.records));
    }
    Ok(())
}
