//! `__transaction_state` as the transaction coordinator writes it: Kafka's tool reads every key and value of it.

use std::path::Path;

use harness::{
    Connection, apache, eventually,
    requests::{create, text},
    until,
    wait::TIMEOUT,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ProducerId, TopicName, TransactionalId,
    add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
};
use serde_json::json;

use crate::program;

fn id() -> TransactionalId {
    TransactionalId(text("x"))
}

fn await_state(connection: &mut Connection, state: &str) {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![id()]);
    until(state, || {
        let found = connection.ask(&request, 0).transaction_states.remove(0);
        &*found.transaction_state == state
    });
}

/// Runs one committed transaction and one without records.
fn live(connection: &mut Connection) {
    create(connection, "t", 2, &[]);
    let find = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text("x")]);
    assert_eq!(connection.ask(&find, 4).coordinators[0].error_code, 0);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id()))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let producer = eventually("the id is taken", TIMEOUT, || {
        let response = connection.ask(&init, 4);
        (response.error_code == 0).then_some(response)
    });
    let topic = AddPartitionsToTxnTopic::default().with_name(TopicName(text("t"))).with_partitions(vec![0, 1]);
    let added = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(id())
        .with_producer_id(producer.producer_id)
        .with_topics(vec![topic]);
    connection.ask(&AddPartitionsToTxnRequest::default().with_transactions(vec![added]), 5);
    for (epoch, committed, state) in [(0, true, "CompleteCommit"), (1, false, "CompleteAbort")] {
        let end = EndTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(epoch)
            .with_committed(committed);
        assert_eq!(connection.ask(&end, 5).error_code, 0);
        await_state(connection, state);
    }
}

#[test]
fn kafkas_tool_reads_what_the_transaction_coordinator_writes() {
    let mut broker = program::broker().start();
    live(&mut broker.connect());
    assert!(broker.terminate().success());
    // The partition of `x`, of eight.
    let segment = broker.data().join("__transaction_state-0").join("00000000000000000000.log");
    let arguments = ["kafka-dump-log", "--transaction-log-decoder", "--files", &segment.display().to_string()];
    let output = apache::tool(Path::new(env!("CARGO_MANIFEST_DIR")), &arguments);
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    let records = printed.lines().filter(|line| line.starts_with("| offset:"));
    let values = records.map(|line| {
        let (key, value) = line.split_once("key: ").unwrap().1.split_once(" payload: ").unwrap();
        assert_eq!(key, r#"{"type":"0","data":{"transactionalId":"x"}}"#);
        let mut value: serde_json::Value = serde_json::from_str(value).unwrap();
        assert_eq!(value["version"], "1");
        let value = value["data"].as_object_mut().unwrap();
        assert!(value.remove("transactionLastUpdateTimestampMs").unwrap().as_i64() > Some(0));
        assert_eq!(value.remove("transactionTimeoutMs").unwrap(), 60_000);
        let (now, before) = (value.remove("producerId").unwrap(), value.remove("previousProducerId"));
        assert_eq!(Some(now), before);
        let began = value.remove("transactionStartTimestampMs").unwrap().as_i64() > Some(0);
        (began, serde_json::Value::Object(std::mem::take(value)))
    });
    let partitions = json!([{"topic": "t", "partitionIds": [0, 1]}]);
    let state = |epoch: i32, status: &str, partitions: &serde_json::Value| {
        let fields = json!({"producerEpoch": epoch, "transactionStatus": status, "transactionPartitions": partitions});
        let mut fields = fields.as_object().unwrap().clone();
        if status != "Empty" {
            fields.insert("clientTransactionVersion".to_owned(), json!(2));
        }
        (status != "Empty", serde_json::Value::Object(fields))
    };
    let expected = [
        state(0, "Empty", &json!(null)),
        state(0, "Ongoing", &partitions),
        state(1, "PrepareCommit", &partitions),
        state(1, "CompleteCommit", &json!([])),
        state(2, "PrepareAbort", &json!([])),
        state(2, "CompleteAbort", &json!([])),
    ];
    assert_eq!(values.collect::<Vec<_>>(), expected);
}
