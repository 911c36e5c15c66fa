//! The cases of the APIs that write, read and locate records.

use kafka_protocol::messages::*;
use tidemark_record::BatchBuilder;
use uuid::Uuid;

use super::case::*;

pub fn cases(id: Uuid) -> Vec<Case> {
    let mut cases = vec![
        produce(TOPIC, id),
        produce(MISSING_TOPIC, id).until(12),
        fetch(TOPIC, id, -1).needs(READ, TOPIC),
        fetch(MISSING_TOPIC, id, -1).until(12).needs(READ, MISSING_TOPIC),
        fetch(MISSING_TOPIC, id, 7).until(12).needs_or(CLUSTER_ACTION, CLUSTER, Denial::Code(29)),
        epoch_end(TOPIC).needs_or(CLUSTER_ACTION, CLUSTER, Denial::Code(29)),
        case::<MetadataRequest>(|request, _| request.topics = None).since(1).lists(TOPIC),
        case::<MetadataRequest>(move |request, _| {
            let topic = add(request.topics.get_or_insert_default());
            (topic.name, topic.topic_id) = (None, id);
        })
        .since(12)
        .needs(DESCRIBE, TOPIC),
        case::<MetadataRequest>(|request, _| {
            add(request.topics.get_or_insert_default()).name = Some(text("automatic"))
        })
        .since(13)
        .needs(DESCRIBE, (2, "automatic"))
        .needs(CREATE, (2, "automatic")),
        case::<DescribeTopicPartitionsRequest>(|_, _| {}).lists(TOPIC),
    ];
    cases.extend([TOPIC, MISSING_TOPIC].into_iter().flat_map(by_name));
    cases
}

/// A denial must be the same whether the topic exists or not.
fn by_name(resource: Resource) -> Vec<Case> {
    vec![
        epoch_end(resource).needs(DESCRIBE, resource),
        case::<ListOffsetsRequest>(move |request, _| {
            request.replica_id = BrokerId(-1);
            let topic = add(&mut request.topics);
            topic.name = text(resource.1);
            add(&mut topic.partitions).timestamp = -1;
        })
        .needs(DESCRIBE, resource),
        case::<MetadataRequest>(move |request, version| {
            add(request.topics.get_or_insert_default()).name = Some(text(resource.1));
            request.allow_auto_topic_creation = version < 4;
            request.include_topic_authorized_operations = version >= 8;
            request.include_cluster_authorized_operations = (8..=10).contains(&version);
        })
        .since(if resource == TOPIC { 0 } else { 4 })
        .needs(DESCRIBE, resource),
        case::<DescribeTopicPartitionsRequest>(move |request, _| add(&mut request.topics).name = text(resource.1))
            .needs(DESCRIBE, resource),
        case::<DeleteRecordsRequest>(move |request, _| {
            request.timeout_ms = 30_000;
            let topic = add(&mut request.topics);
            topic.name = text(resource.1);
            add(&mut topic.partitions);
        })
        .needs(DELETE, resource),
        case::<DescribeProducersRequest>(move |request, _| {
            let topic = add(&mut request.topics);
            (topic.name, topic.partition_indexes) = (text(resource.1), vec![0]);
        })
        .needs(READ, resource),
    ]
}

pub fn produce(resource: Resource, id: Uuid) -> Case {
    case::<ProduceRequest>(move |request, _| {
        (request.acks, request.timeout_ms) = (-1, 30_000);
        let topic = add(&mut request.topic_data);
        (topic.name, topic.topic_id) = (text(resource.1), id);
        let mut batch = BatchBuilder::new();
        batch.append_plain(1_700_000_000_000, None, Some(b"value"));
        add(&mut topic.partition_data).records = Some(batch.build().unwrap());
    })
    .needs(WRITE, resource)
}

fn fetch(resource: Resource, id: Uuid, replica_id: i32) -> Case {
    case::<FetchRequest>(move |request, _| {
        request.replica_id = BrokerId(replica_id);
        let topic = add(&mut request.topics);
        (topic.topic, topic.topic_id) = (text(resource.1), id);
        add(&mut topic.partitions).partition_max_bytes = 1 << 20;
    })
}

fn epoch_end(resource: Resource) -> Case {
    case::<OffsetForLeaderEpochRequest>(move |request, _| {
        let topic = add(&mut request.topics);
        topic.topic = text(resource.1);
        add(&mut topic.partitions).leader_epoch = 99;
    })
}
