//! Writes transactional batches and markers without a coordinator, and fetches them with `read_committed`. As in Kafka,
//! this needs `transaction.partition.verification.enable=false`.

use bytes::Bytes;
use kafka_protocol::messages::{
    DescribeProducersRequest, TransactionalId, WriteTxnMarkersRequest,
    describe_producers_request::TopicRequest,
    fetch_response::PartitionData,
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use tidemark_record::BatchBuilder;

use crate::{
    connection::Connection,
    requests::{LATEST, fetch_request, fetched, from, lookup_request, name, produce_request, produced, text},
};

/// The broker setting that these functions require.
pub const UNVERIFIED: (&str, &str) = ("transaction.partition.verification.enable", "false");

/// One record of a producer.
pub fn batch(producer_id: i64, epoch: i16, sequence: i32, value: &str) -> BatchBuilder {
    let mut builder = BatchBuilder::new().producer(producer_id, epoch, sequence);
    builder.append_plain(1_700_000_000_000, None, Some(value.as_bytes()));
    builder
}

/// One record of a producer's transaction.
pub fn within(producer_id: i64, sequence: i32, value: &str) -> Bytes {
    batch(producer_id, 0, sequence, value).transactional().build().unwrap()
}

/// Produces a transactional batch, and returns the error code and offset.
pub fn produce(connection: &mut Connection, topic: &str, batch: Bytes) -> (i16, i64) {
    let request = produce_request(topic, 0, batch).with_transactional_id(Some(TransactionalId(text("id"))));
    let response = produced(connection, &request);
    (response.error_code, response.base_offset)
}

/// Writes a transaction marker and returns the partition's error code.
pub fn end(
    connection: &mut Connection,
    topic: &str,
    (producer_id, epoch): (i64, i16),
    commit: bool,
    coordinator_epoch: i32,
) -> i16 {
    let topic = WritableTxnMarkerTopic::default().with_name(name(topic)).with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer_id.into())
        .with_producer_epoch(epoch)
        .with_transaction_result(commit)
        .with_coordinator_epoch(coordinator_epoch)
        .with_topics(vec![topic]);
    let response = connection.ask(&WriteTxnMarkersRequest::default().with_markers(vec![marker]), 1);
    assert_eq!(response.markers[0].producer_id.0, producer_id);
    response.markers[0].topics[0].partitions[0].error_code
}

/// Fetches from an offset.
pub fn fetch(
    connection: &mut Connection,
    topic: &str,
    offset: i64,
    committed: bool,
    (min_bytes, wait): (i32, i32),
) -> PartitionData {
    let request = fetch_request(topic, vec![from(offset)]).with_isolation_level(i8::from(committed));
    fetched(connection, &request.with_min_bytes(min_bytes).with_max_wait_ms(wait))
}

/// Aborted transactions as (producer, first offset).
pub fn aborted(data: &PartitionData) -> Option<Vec<(i64, i64)>> {
    let aborted = data.aborted_transactions.as_ref()?;
    Some(aborted.iter().map(|aborted| (aborted.producer_id.0, aborted.first_offset)).collect())
}

/// The latest offset at the given isolation level.
pub fn latest(connection: &mut Connection, topic: &str, committed: bool) -> i64 {
    let request = lookup_request(topic, LATEST).with_isolation_level(i8::from(committed));
    connection.ask(&request, 7).topics[0].partitions[0].offset
}

/// (producer, epoch, sequence, coordinator epoch, start of its transaction).
pub fn producers(connection: &mut Connection, topic: &str) -> Vec<(i64, i32, i32, i32, i64)> {
    let topic = TopicRequest::default().with_name(name(topic)).with_partition_indexes(vec![0]);
    let response = connection.ask(&DescribeProducersRequest::default().with_topics(vec![topic]), 0);
    let known = response.topics[0].partitions[0].active_producers.iter();
    let of = |known: &kafka_protocol::messages::describe_producers_response::ProducerState| {
        let (id, epoch, sequence) = (known.producer_id.0, known.producer_epoch, known.last_sequence);
        (id, epoch, sequence, known.coordinator_epoch, known.current_txn_start_offset)
    };
    known.map(of).collect()
}
