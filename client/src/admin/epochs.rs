//! Looks up where leader epochs end in a log (KIP-320), which reveals whether records were truncated.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    BrokerId, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
    offset_for_leader_epoch_response::EpochEndOffset,
};

use super::{
    Admin, PartitionOutcomes,
    admin::{outcome, topic_name},
    offsets::{PartitionQueries, from_leaders},
};

/// The end of an epoch in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch that the log has at or below the one that was asked for.
    pub epoch: i32,
    /// The offset after the last record of the epoch.
    pub end_offset: i64,
}

impl Admin {
    /// Asks each partition's leader for the end of an epoch. The result is `None` for an epoch outside its log.
    pub async fn end_offsets_of_epochs(&self, epochs: &[(&str, i32, i32)]) -> PartitionOutcomes<Option<EpochEnd>> {
        let topic = |name: &str, requested: &BTreeMap<i32, i32>| {
            let partition = |(&partition, &epoch): (&i32, &i32)| {
                OffsetForLeaderPartition::default().with_partition(partition).with_leader_epoch(epoch)
            };
            let partitions = requested.iter().map(partition).collect();
            OffsetForLeaderTopic::default().with_topic(topic_name(name)).with_partitions(partitions)
        };
        let build = |requested: &PartitionQueries<'_, i32>| {
            // Replica id -1 identifies a consumer.
            OffsetForLeaderEpochRequest::default()
                .with_replica_id(BrokerId(-1))
                .with_topics(requested.iter().map(|(name, requested)| topic(name, requested)).collect())
        };
        let read = |response: OffsetForLeaderEpochResponse| {
            let results = response.topics.into_iter().flat_map(|topic| {
                let name = topic.topic.to_string();
                topic.partitions.into_iter().map(move |partition| {
                    (name.clone(), (partition.partition, outcome(partition.error_code, None, end(&partition))))
                })
            });
            results.collect()
        };
        from_leaders(self.cluster(), epochs, build, read).await
    }
}

fn end(partition: &EpochEndOffset) -> Option<EpochEnd> {
    let EpochEndOffset { leader_epoch: epoch, end_offset, .. } = *partition;
    (end_offset >= 0).then_some(EpochEnd { epoch, end_offset })
}
