//! Runs the command line against Apache Kafka's quotas and share groups.

use std::path::Path;

use harness::{Apache, requests::text, until};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, GroupId, ShareGroupHeartbeatRequest, TopicName,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
};

use crate::hanging::tidemark;

/// Short quota windows, so that throttling starts and ends quickly.
const WINDOWS: &[(&str, &str)] = &[("quota.window.num", "2"), ("controller.quota.window.num", "2")];

/// Limits everything that the command line does.
fn limit(kafka: &Apache, quotas: &[(&str, f64)]) {
    let entity = EntityData::default().with_entity_type(text("client-id")).with_entity_name(Some(text("tidemark-cli")));
    let ops = quotas.iter().map(|(key, value)| OpData::default().with_key(text(key)).with_value(*value));
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(ops.collect());
    let response = kafka.connect().ask(&AlterClientQuotasRequest::default().with_entries(vec![entry]), 1);
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
}

#[test]
fn work_above_a_quota_takes_longer_and_is_done() {
    let kafka = Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), WINDOWS);
    // A batch has up to 256 KiB. Kafka may withhold a batch for ever if it exceeds one window of the consumer's quota.
    let quotas =
        [("producer_byte_rate", 100_000.0), ("consumer_byte_rate", 300_000.0), ("controller_mutation_rate", 5.0)];
    limit(&kafka, &quotas);
    // Each takes more than a window's worth.
    for topic in ["t", "u", "v"] {
        let created = tidemark(&kafka, &["topic", "create", topic, "--partitions", "10"]).0;
        assert_eq!(created, format!("topic {topic} created: partitions 10, replication factor 1\n"));
    }
    let dir = tempfile::tempdir().unwrap();
    let lines: String = (0..500).map(|line| format!("{line:>1000}\n")).collect();
    let file = dir.path().join("lines");
    std::fs::write(&file, &lines).unwrap();
    let file = file.to_str().unwrap();
    tidemark(&kafka, &["produce", "t", "--partition", "0", "--compression", "none", "--file", file]);
    assert!(tidemark(&kafka, &["consume", "t", "--partition", "0"]).0 == lines);
}

#[test]
fn a_share_group_is_described_like_any_other() {
    let kafka = Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), &[]);
    tidemark(&kafka, &["topic", "create", "t", "--partitions", "2"]);
    // Kafka has no coordinator before the first group that commits something.
    tidemark(&kafka, &["group", "reset", "other", "--to", "earliest", "--topic", "t", "--yes"]);
    let mut connection = kafka.connect();
    let joins = |epoch| {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("sharers")))
            .with_member_id(text("7y5Oug7oTRCCPU1uvrHEXA"))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(vec![TopicName(text("t"))]))
    };
    until("the member has joined", || connection.ask(&joins(0), 1).error_code == 0);
    assert!(tidemark(&kafka, &["group", "list"]).0.contains("sharers"));
    let output = tidemark(&kafka, &["group", "describe", "sharers"]).0;
    assert!(output.starts_with("share group sharers: Stable, ") && output.contains("members 1"), "{output}");
    let output = tidemark(&kafka, &["group", "describe", "sharers", "--json"]).0;
    assert!(output.contains("\"protocol_type\":\"share\"") && output.contains("7y5Oug7oTRCCPU1uvrHEXA"), "{output}");
}
