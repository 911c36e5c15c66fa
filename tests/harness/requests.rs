//! Builds and sends the requests that many tests need raw, such as CreateTopics, Produce and Fetch.

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        BrokerId, CreateTopicsRequest, DeleteRecordsRequest, FetchRequest, IncrementalAlterConfigsRequest,
        ListOffsetsRequest, MetadataRequest, ProduceRequest, TopicName,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        fetch_request::{FetchPartition, FetchTopic},
        fetch_response::PartitionData,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        metadata_request::MetadataRequestTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
        produce_response::PartitionProduceResponse,
    },
    protocol::StrBytes,
};
use tidemark_record::{BatchHeader, HEADER_LEN, Records};

use crate::Connection;

/// Earliest offset, as a timestamp of ListOffsets.
pub const EARLIEST: i64 = -2;
/// Latest offset.
pub const LATEST: i64 = -1;

/// The name of a topic in the protocol.
pub fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

/// A string of the protocol.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// A request that creates one topic.
pub fn create_request(topic: &str, partitions: i32, replicas: i16, configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let configs = configs
        .iter()
        .map(|(key, value)| CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value))));
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(configs.collect());
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000)
}

/// Creates a topic with one replica.
pub fn create(connection: &mut Connection, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
    let response = connection.ask(&create_request(topic, partitions, 1, configs), 7);
    assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
}

/// A request for the metadata of one topic, which does not create it.
pub fn metadata_request(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(name(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false)
}

/// A request that writes to one partition with `acks=all`.
pub fn produce_request(topic: &str, partition: i32, records: impl Into<Option<Bytes>>) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(records.into());
    let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

/// Sends such a request, and returns the partition's response.
pub fn produced(connection: &mut Connection, request: &ProduceRequest) -> PartitionProduceResponse {
    connection.ask(request, 9).responses[0].partition_responses[0].clone()
}

/// Writes one batch to partition 0.
pub fn produce(connection: &mut Connection, topic: &str, acks: i16, batch: Bytes) -> PartitionProduceResponse {
    produced(connection, &produce_request(topic, 0, batch).with_acks(acks))
}

/// What to fetch of partition 0.
pub fn from(offset: i64) -> FetchPartition {
    FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20)
}

/// A request for partitions of one topic that does not wait.
pub fn fetch_request(topic: &str, partitions: Vec<FetchPartition>) -> FetchRequest {
    let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(partitions);
    FetchRequest::default().with_topics(vec![topic])
}

/// Sends such a request, and returns the first partition's response.
pub fn fetched(connection: &mut Connection, request: &FetchRequest) -> PartitionData {
    connection.ask(request, 11).responses[0].partitions[0].clone()
}

/// Reads partition 0 from an offset, without waiting.
pub fn fetch(connection: &mut Connection, topic: &str, offset: i64) -> PartitionData {
    fetched(connection, &fetch_request(topic, vec![from(offset).with_partition_max_bytes(64 << 20)]))
}

/// A request for one timestamp of partition 0.
pub fn lookup_request(topic: &str, timestamp: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic])
}

/// Offset and timestamp that ListOffsets finds in partition 0.
pub fn lookup(connection: &mut Connection, topic: &str, timestamp: i64) -> (i64, i64) {
    let found = connection.ask(&lookup_request(topic, timestamp), 7).topics[0].partitions[0].clone();
    assert_eq!(found.error_code, 0);
    (found.offset, found.timestamp)
}

/// A request that sets or deletes one setting of the resource with this type and name.
pub fn alter_request((kind, name): (i8, &str), key: &str, value: Option<&str>) -> IncrementalAlterConfigsRequest {
    let config = AlterableConfig::default().with_name(text(key)).with_config_operation(value.is_none().into());
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let resource = resource.with_configs(vec![config.with_value(value.map(text))]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// Deletes the records of partition 0 below an offset, and returns the low watermark.
pub fn delete_records(connection: &mut Connection, topic: &str, offset: i64) -> i64 {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]);
    let deleted = connection.ask(&request, 2).topics[0].partitions[0].clone();
    assert_eq!(deleted.error_code, 0);
    deleted.low_watermark
}

/// The batches of a response.
pub fn batches(mut records: &[u8]) -> Vec<(BatchHeader, Bytes)> {
    let mut out = Vec::new();
    while !records.is_empty() {
        let size = BatchHeader::parse(records).expect("a batch").size_in_bytes();
        let header = tidemark_record::batch::verify(&records[..size]).expect("a complete batch with a valid checksum");
        out.push((header, Bytes::copy_from_slice(&records[..size])));
        records = &records[size..];
    }
    out
}

/// Offset and value of each record, inflated where need be.
pub fn values(records: &[u8]) -> Vec<(i64, String)> {
    let mut out = Vec::new();
    for (header, whole) in batches(records) {
        let codec = header.compression().expect("a codec of Kafka's");
        let payload = codec.decompress(&whole[HEADER_LEN..], 64 << 20).expect("whole data");
        for record in Records::new(&payload, header.records_count) {
            let record = record.expect("a record");
            let value = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
            out.push((header.base_offset + i64::from(record.offset_delta), value));
        }
    }
    out
}

/// Changes bytes in a batch header and recomputes the checksum.
pub fn changed(batch: &Bytes, edits: &[(usize, &[u8])]) -> Bytes {
    let mut out = batch.to_vec();
    for (at, bytes) in edits {
        out[*at..*at + bytes.len()].copy_from_slice(bytes);
    }
    let crc = tidemark_record::batch::checksum(&out);
    out[17..21].copy_from_slice(&crc.to_be_bytes());
    out.into()
}
