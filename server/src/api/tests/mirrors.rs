//! Tests of which clients may write to a mirrored topic, and at which offsets.

use kafka_protocol::{
    error::ResponseError::{self, *},
    messages::{
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
        *,
    },
};
use tidemark_wire::mirror::*;
use uuid::Uuid;

use super::{
    produce::{batch, name},
    *,
};
use crate::fixtures::edited;

const COPY: &str = "plant.sensors";

async fn alter(client: &Client, action: i8, mirror_epoch: i32) -> MirroredTopic {
    let topic = AlterMirror {
        topic: COPY.to_owned(),
        action,
        mirror_epoch,
        source_cluster_id: "edge".to_owned(),
        source_topic_id: Uuid::from_u128(5),
        source_topic: "sensors".to_owned(),
        partitions: 2,
        ..AlterMirror::default()
    };
    client.ask(0, AlterMirrorsRequest { topics: vec![topic], timeout_ms: 1000 }).await.topics.remove(0)
}

async fn append(
    client: &Client,
    topic_id: Uuid,
    (mirror_epoch, expected_end): (i32, i64),
    records: Bytes,
) -> (Option<ResponseError>, i64) {
    let partition = MirrorAppendPartition { topic_id, partition: 1, mirror_epoch, expected_end, records };
    let response = client.ask(0, MirrorAppendRequest { partitions: vec![partition] }).await.partitions.remove(0);
    assert_eq!((response.topic_id, response.partition), (topic_id, 1));
    assert_eq!(response.error_code == 0, response.error_message.is_none());
    (ResponseError::try_from_code(response.error_code), response.log_end_offset)
}

#[tokio::test]
async fn the_mirror_with_the_newest_epoch_writes_where_the_copy_ends() {
    let client = Client::new(ApiConfig::default()).await;
    let copy = alter(&client, CLAIM, -1).await;
    assert_eq!((copy.error_code, copy.mirror_epoch, copy.state, copy.partitions), (0, 1, MIRRORING, 2));
    let id = copy.topic_id;
    let at = |base| edited(&batch(3), |header| header.base_offset = base);
    assert_eq!(append(&client, id, (1, 0), at(40)).await, (None, 43));
    assert_eq!(append(&client, id, (1, 0), at(40)).await, (Some(OffsetOutOfRange), 43), "the request is a duplicate");
    assert_eq!(append(&client, id, (1, 0), Bytes::new()).await, (None, 43), "an empty append only queries the end");
    assert_eq!(append(&client, id, (1, 43), at(42)).await.0, Some(OffsetOutOfRange));
    assert_eq!(
        append(&client, id, (2, 43), at(43)).await,
        (Some(UnknownLeaderEpoch), -1),
        "the epoch is not known yet"
    );
    assert_eq!(append(&client, Uuid::nil(), (1, 43), at(43)).await, (Some(UnknownTopicId), -1));
    assert_eq!(alter(&client, CLAIM, -1).await.mirror_epoch, 2);
    assert_eq!(append(&client, id, (1, 43), at(43)).await, (Some(ProducerFenced), -1));
    assert_eq!(append(&client, id, (2, 43), at(43)).await, (None, 46));
    let known = client.ask(0, DescribeMirrorsRequest::default()).await.topics.remove(0);
    assert_eq!((known.topic.as_str(), known.source_topic.as_str(), known.mirror_epoch), (COPY, "sensors", 2));
    assert_eq!(alter(&client, STOP, 2).await.state, STOPPED);
    assert_eq!(append(&client, id, (2, 46), at(46)).await.0, Some(ProducerFenced));
}

#[tokio::test]
async fn only_the_mirror_writes_to_a_copy_before_promotion() {
    let client = Client::new(ApiConfig::default()).await;
    alter(&client, CLAIM, -1).await;
    let produce = async || {
        let data = PartitionProduceData::default().with_index(0).with_records(Some(batch(1)));
        let topic = TopicProduceData::default().with_name(name(COPY)).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
        client.ask(9, request).await.responses.remove(0).partition_responses.remove(0)
    };
    let refused = produce().await;
    let message = refused.error_message.unwrap();
    assert_eq!(ResponseError::try_from_code(refused.error_code), Some(PolicyViolation));
    assert!(
        message.contains("copy of topic sensors of cluster edge") && message.contains("mirror promote"),
        "{message}"
    );
    let topic = AddPartitionsToTxnTopic::default().with_name(name(COPY)).with_partitions(vec![0]);
    let add = AddPartitionsToTxnRequest::default().with_v3_and_below_topics(vec![topic]);
    let added = client.ask(3, add).await.results_by_topic_v3_and_below.remove(0).results_by_partition.remove(0);
    assert_eq!(ResponseError::try_from_code(added.partition_error_code), Some(PolicyViolation));
    let topic = WritableTxnMarkerTopic::default().with_name(name(COPY)).with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default().with_producer_id(1.into()).with_topics(vec![topic]);
    let written = client.ask(1, WriteTxnMarkersRequest::default().with_markers(vec![marker])).await;
    assert_eq!(written.markers[0].topics[0].partitions[0].error_code, PolicyViolation.code());
    let begun = alter(&client, PROMOTE, -1).await;
    assert_eq!((begun.state, produce().await.error_code), (PROMOTING, PolicyViolation.code()));
    assert_eq!(alter(&client, PROMOTED, begun.mirror_epoch).await.state, WRITABLE);
    assert_eq!(produce().await.error_code, 0);
}

#[tokio::test]
async fn mirror_apis_are_advertised_only_on_request() {
    let client = Client::new(ApiConfig::default()).await;
    let listed = client
        .ask(
            4,
            ApiVersionsRequest::default()
                .with_client_software_name("a".into())
                .with_client_software_version("1".into()),
        )
        .await;
    assert!(!listed.api_keys.is_empty() && listed.api_keys.iter().all(|api| api.api_key < 1000));
    let requested = DescribeClusterRequest::default().with_endpoint_type(1);
    assert!(client.ask(2, requested.clone()).await.unknown_tagged_fields.is_empty());
    let reported = client.ask(2, requested.with_unknown_tagged_field(TAG, Bytes::new())).await.unknown_tagged_fields;
    assert_eq!(
        decode(&reported[&TAG]),
        [
            &VERSIONS[..],
            &tidemark_wire::append::VERSIONS,
            &tidemark_wire::broker::VERSIONS,
            &tidemark_wire::copy_history::VERSIONS,
            &tidemark_wire::retries::VERSIONS,
            &tidemark_wire::route::VERSIONS,
            &tidemark_wire::edge::VERSIONS,
            &tidemark_wire::devices::VERSIONS,
            &tidemark_wire::mqtt::VERSIONS,
            &tidemark_wire::backup::VERSIONS,
            &tidemark_wire::queue::VERSIONS,
            &tidemark_wire::queue_links::VERSIONS,
            &tidemark_wire::queue_admin::VERSIONS,
            &tidemark_wire::health::VERSIONS,
            &tidemark_wire::tiering::VERSIONS,
            &tidemark_wire::undo::VERSIONS,
            &tidemark_messages::store_upkeep::VERSIONS,
            &tidemark_messages::repair::VERSIONS,
            &tidemark_messages::access::VERSIONS,
            &tidemark_messages::table::VERSIONS,
            &tidemark_messages::totals::VERSIONS,
            &tidemark_wire::continuation::VERSIONS,
            &tidemark_wire::progress::VERSIONS
        ]
        .concat()
    );
}
