//! The cases of the APIs for transactions. The producer id is wrong, so that an allowed request ends no transaction.

use kafka_protocol::messages::*;

use super::case::*;

const PRODUCER: ProducerId = ProducerId(990_001);

pub fn cases() -> Vec<Case> {
    let idempotent = || case::<InitProducerIdRequest>(|request, _| request.transactional_id = None);
    let mut cases = vec![
        idempotent().needs(IDEMPOTENT_WRITE, CLUSTER),
        idempotent().needs_or(WRITE, MISSING_TOPIC, Denial::Code(31)),
        write_marker().needs(CLUSTER_ACTION, CLUSTER),
        write_marker().needs(ALTER, CLUSTER),
        case::<AddPartitionsToTxnRequest>(|request, _| {
            let transaction = add(&mut request.transactions);
            (transaction.transactional_id, transaction.producer_id) = (text(TRANSACTION.1), PRODUCER);
            let topic = add(&mut transaction.topics);
            (topic.name, topic.partitions) = (text(TOPIC.1), vec![0]);
        })
        .since(4)
        .needs(CLUSTER_ACTION, CLUSTER),
        case::<DescribeTransactionsRequest>(|request, _| request.transactional_ids = vec![text(TRANSACTION.1)])
            .needs(DESCRIBE, TRANSACTION)
            .lists(TOPIC),
        case::<ListTransactionsRequest>(|_, _| {}).lists(TRANSACTION),
    ];
    cases.extend(of_a_producer().map(|case| case.needs(WRITE, TRANSACTION)));
    cases
}

fn of_a_producer() -> [Case; 6] {
    [
        case::<InitProducerIdRequest>(|request, _| request.transactional_id = Some(text(TRANSACTION.1))),
        add_partitions(PRODUCER, &[TOPIC, MISSING_TOPIC]).needs(WRITE, TOPIC).needs(WRITE, MISSING_TOPIC),
        case::<ProduceRequest>(|request, _| {
            (request.acks, request.transactional_id) = (-1, Some(text(TRANSACTION.1)));
            let topic = add(&mut request.topic_data);
            topic.name = text(TOPIC.1);
            add(&mut topic.partition_data).records = Some(harness::transactions::within(PRODUCER.0, 0, "value"));
        })
        .until(12)
        .needs(WRITE, TOPIC),
        case::<AddOffsetsToTxnRequest>(|request, _| {
            (request.transactional_id, request.producer_id) = (text(TRANSACTION.1), PRODUCER);
            request.group_id = text(GROUP.1);
        })
        .needs(READ, GROUP),
        case::<TxnOffsetCommitRequest>(|request, _| {
            (request.transactional_id, request.producer_id) = (text(TRANSACTION.1), PRODUCER);
            request.group_id = text(GROUP.1);
            let topic = add(&mut request.topics);
            topic.name = text(TOPIC.1);
            add(&mut topic.partitions);
        })
        .needs(READ, GROUP)
        .needs(READ, TOPIC),
        case::<EndTxnRequest>(|request, _| {
            (request.transactional_id, request.producer_id) = (text(TRANSACTION.1), PRODUCER)
        }),
    ]
}

pub fn add_partitions(producer: ProducerId, topics: &'static [Resource]) -> Case {
    case::<AddPartitionsToTxnRequest>(move |request, _| {
        (request.v3_and_below_transactional_id, request.v3_and_below_producer_id) = (text(TRANSACTION.1), producer);
        for (_, name) in topics {
            let topic = add(&mut request.v3_and_below_topics);
            (topic.name, topic.partitions) = (text(name), vec![0]);
        }
    })
    .until(3)
}

fn write_marker() -> Case {
    case::<WriteTxnMarkersRequest>(|request, _| {
        let marker = add(&mut request.markers);
        marker.producer_id = PRODUCER;
        let topic = add(&mut marker.topics);
        (topic.name, topic.partition_indexes) = (text(MISSING_TOPIC.1), vec![0]);
    })
}
