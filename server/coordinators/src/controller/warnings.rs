//! Logs a warning when a request makes a choice that Kafka accepts silently, but whose effect may surprise.

use crate::metadata::PartitionInfo;

/// Warns about the replication factor of a new topic.
pub(super) fn of_factor(topic: &str, factor: usize) {
    if factor == 2 {
        tracing::warn!(topic, "replication factor 2: writes stop while either broker is down; 3 survives one");
    }
}

/// Warns about a topic setting.
pub(super) fn of_setting(topic: &str, factor: usize, key: &str, value: &str) {
    match (key, value.trim()) {
        ("min.insync.replicas", text) if text.parse::<usize>().is_ok_and(|needed| needed > factor) => {
            tracing::warn!(
                topic,
                text,
                factor,
                "min.insync.replicas is above the replication factor, which is used instead: acks=all needs every replica in sync"
            );
        }
        ("unclean.leader.election.enable", text) if text.eq_ignore_ascii_case("true") => {
            tracing::warn!(
                topic,
                "unclean.leader.election.enable has no effect: a replica that may lack acknowledged records is never elected"
            );
        }
        _ => {}
    }
}

/// Returns the replication factor of a topic.
pub(super) fn factor(partitions: &[PartitionInfo]) -> usize {
    partitions.first().map_or(1, |first| first.wanted().len())
}
