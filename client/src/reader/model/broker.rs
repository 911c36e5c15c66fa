//! Three brokers that serve the model's topic by Kafka's rules, and let it change before every request.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        ApiVersionsRequest, ApiVersionsResponse, BrokerId, DescribeClusterRequest, DescribeClusterResponse,
        FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
        RequestHeader,
        api_versions_response::ApiVersion,
        fetch_request::FetchPartition,
        fetch_response::{AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData},
        list_offsets_request::ListOffsetsPartition,
        list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
        metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
    },
    protocol::{Decodable, Request, StrBytes},
};
use tidemark_system::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::{Instant, sleep},
};

use super::{log::Log, world::World};
use crate::{
    ClientConfig, Connector,
    fake_broker::{Reaction, TOPIC, encoded},
    tasks,
    wire::{
        copy_history::{self, DeclaredGap, DescribeCopyHistoryRequest, DescribeCopyHistoryResponse},
        mirror,
    },
};

/// The key and the version of each request. All of them have the flexible header.
const VERSIONS: [(i16, i16); 5] = [(1, 13), (2, 7), (3, 12), (18, 4), (60, 1)];

pub fn config(world: &Arc<Mutex<World>>) -> ClientConfig {
    let world = Arc::clone(world);
    let connector = Connector::new(move |address: String| {
        let (ours, theirs) = tokio::io::duplex(256 * 1024);
        tasks::spawn(serve(Arc::clone(&world), address.rsplit(':').next().unwrap().parse().unwrap(), theirs));
        async move { Ok(ours) }
    });
    ClientConfig { connector, ..ClientConfig::new(["broker:1"]) }
}

async fn serve(world: Arc<Mutex<World>>, id: i32, mut stream: DuplexStream) -> Option<()> {
    loop {
        let mut frame = vec![0; stream.read_u32().await.ok()? as usize];
        stream.read_exact(&mut frame).await.ok()?;
        let mut frame = Bytes::from(frame);
        let RequestHeader { request_api_key, request_api_version: version, correlation_id, .. } =
            RequestHeader::decode(&mut frame, 2).unwrap();
        let delay = world.lock().random.pick(&[0, 0, 0, 1, 40]);
        sleep(Duration::from_millis(delay)).await;
        world.lock().stir();
        if request_api_key != ApiVersionsRequest::KEY && std::mem::take(&mut world.lock().is_cut) {
            return None;
        }
        let reaction = if request_api_key == FetchRequest::KEY {
            let response = wait(&world, id, &FetchRequest::decode(&mut frame, version).unwrap()).await;
            encoded::<FetchRequest>(correlation_id, version, &response)
        } else {
            respond(&world.lock(), id, (request_api_key, version, correlation_id), frame)
        };
        let Reaction::Answer(response) = reaction else { return None };
        stream.write_all(&response).await.ok()?;
    }
}

fn respond(world: &World, id: i32, (key, version, correlation_id): (i16, i16, i32), mut body: Bytes) -> Reaction {
    match key {
        ApiVersionsRequest::KEY => {
            let api = |(key, last)| ApiVersion::default().with_api_key(key).with_max_version(last);
            let response = ApiVersionsResponse::default().with_api_keys(VERSIONS.map(api).to_vec());
            encoded::<ApiVersionsRequest>(correlation_id, version, &response)
        }
        MetadataRequest::KEY => encoded::<MetadataRequest>(correlation_id, version, &metadata(world)),
        ListOffsetsRequest::KEY => {
            let request = ListOffsetsRequest::decode(&mut body, version).unwrap();
            let list = |wanted| list_offset(world, id, wanted, request.isolation_level == 1);
            let topic = ListOffsetsTopicResponse::default()
                .with_name(request.topics[0].name.clone())
                .with_partitions(request.topics[0].partitions.iter().map(list).collect());
            encoded::<ListOffsetsRequest>(
                correlation_id,
                version,
                &ListOffsetsResponse::default().with_topics(vec![topic]),
            )
        }
        DescribeClusterRequest::KEY => {
            let served = mirror::encode(&copy_history::VERSIONS).into();
            let response = DescribeClusterResponse::default().with_unknown_tagged_field(mirror::TAG, served);
            encoded::<DescribeClusterRequest>(correlation_id, version, &response)
        }
        _ => {
            let gaps = (0..).zip(world.logs()).flat_map(|(partition, log)| {
                log.gaps.iter().map(move |gap| DeclaredGap { partition, first_offset: gap.start, next_offset: gap.end })
            });
            // Broker 2 has the mirror's state.
            let history = match id {
                2 => DescribeCopyHistoryResponse { topic_id: world.id(), gaps: gaps.collect(), ..Default::default() },
                _ => DescribeCopyHistoryResponse { error_code: 6, leader_id: 2, ..Default::default() },
            };
            encoded::<DescribeCopyHistoryRequest>(correlation_id, version, &history)
        }
    }
}

fn metadata(world: &World) -> MetadataResponse {
    let broker =
        |id| MetadataResponseBroker::default().with_node_id(BrokerId(id)).with_host("broker".into()).with_port(id);
    let partitions = (0..).zip(world.logs()).map(|(index, log)| {
        let partition = MetadataResponsePartition::default().with_partition_index(index);
        partition.with_leader_id(BrokerId(log.leader)).with_leader_epoch(log.epoch())
    });
    let topic = MetadataResponseTopic::default().with_name(Some(StrBytes::from_static_str(TOPIC).into()));
    let topic = topic.with_topic_id(world.id()).with_partitions(partitions.collect());
    MetadataResponse::default().with_brokers([1, 2, 3].map(broker).to_vec()).with_topics(vec![topic])
}

fn list_offset(
    world: &World,
    id: i32,
    wanted: &ListOffsetsPartition,
    is_committed: bool,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default().with_partition_index(wanted.partition_index);
    let Some(log) = world.logs().get(wanted.partition_index as usize).filter(|log| log.leader == id) else {
        return response.with_error_code(6);
    };
    let end = log.visible_end(is_committed);
    let mut stored = log.batches.iter().flat_map(|batch| &batch.records).map(|index| &log.ledger[*index]);
    let offset = match wanted.timestamp {
        -1 => return response.with_offset(end).with_leader_epoch(log.epoch()),
        -2 => Some(log.start),
        time => stored.find(|it| it.timestamp_ms >= time && (log.start..end).contains(&it.offset)).map(|it| it.offset),
    };
    let epoch = log.epochs.iter().rfind(|(_, first)| Some(*first) <= offset).map_or(-1, |(epoch, _)| *epoch);
    response.with_offset(offset.unwrap_or(-1)).with_leader_epoch(epoch)
}

async fn wait(world: &Mutex<World>, id: i32, request: &FetchRequest) -> FetchResponse {
    let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms as u64);
    loop {
        let (topic, mut used) = (&request.topics[0], 0);
        let read = |wanted: &FetchPartition| {
            let world = world.lock();
            let data = match world.logs().get(wanted.partition as usize) {
                Some(log) if topic.topic_id == world.id() => fetch(log, id, (request, wanted), &mut used),
                _ => PartitionData::default().with_error_code(100),
            };
            data.with_partition_index(wanted.partition)
        };
        let partitions: Vec<_> = topic.partitions.iter().map(read).collect();
        let is_urgent = |data: &PartitionData| data.error_code != 0 || data.diverging_epoch.end_offset >= 0;
        if used > 0 || partitions.iter().any(is_urgent) || Instant::now() >= deadline {
            let topic = FetchableTopicResponse::default().with_topic_id(topic.topic_id).with_partitions(partitions);
            return FetchResponse::default().with_responses(vec![topic]);
        }
        sleep(Duration::from_millis(700).min(deadline - Instant::now())).await;
    }
}

fn fetch(log: &Log, id: i32, (request, wanted): (&FetchRequest, &FetchPartition), used: &mut usize) -> PartitionData {
    let (offset, data) = (wanted.fetch_offset, PartitionData::default());
    let (epoch, epoch_end) = log.end_of_epoch(wanted.last_fetched_epoch);
    if log.leader != id || wanted.current_leader_epoch != log.epoch() {
        return data.with_error_code(if log.leader == id { 74 } else { 6 });
    }
    if wanted.last_fetched_epoch >= 0 && (epoch < wanted.last_fetched_epoch || epoch_end < offset) {
        return data.with_diverging_epoch(EpochEndOffset::default().with_epoch(epoch).with_end_offset(epoch_end));
    }
    if !(log.start..=log.end).contains(&offset) {
        return data.with_error_code(1);
    }
    let end = log.visible_end(request.isolation_level == 1);
    let mut room = (wanted.partition_max_bytes as usize).min((request.max_bytes as usize).saturating_sub(*used));
    let mut records = Vec::new();
    let wanted = log.batches.iter().filter(|it| it.header.next_offset() > offset && it.header.base_offset < end);
    for batch in wanted.filter(|_| offset < end) {
        // Only the first batch of a response may exceed the limits, and the last one of a partition may be cut off.
        if records.is_empty() && batch.bytes.len() > room {
            room = if *used == 0 { batch.bytes.len() } else { 0 };
        }
        records.extend_from_slice(&batch.bytes[..batch.bytes.len().min(room - records.len())]);
        if records.len() == room {
            break;
        }
    }
    *used += records.len();
    let aborted = log.aborted.iter().filter(|(_, offsets)| offsets.end > offset).map(|(producer, offsets)| {
        AbortedTransaction::default().with_producer_id((*producer).into()).with_first_offset(offsets.start)
    });
    data.with_high_watermark(log.end)
        .with_last_stable_offset(log.visible_end(true))
        .with_log_start_offset(log.start)
        .with_aborted_transactions(Some(aborted.collect()))
        .with_records(Some(records.into()))
}
