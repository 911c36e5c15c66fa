//! Reads, commits and deletes the offsets of consumer groups, both for `Admin` and for group members.

use std::collections::BTreeMap;

use kafka_protocol::{
    messages::{
        OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetFetchResponse,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_commit_response::OffsetCommitResponsePartition,
        offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        offset_delete_response::OffsetDeleteResponsePartition,
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
    },
    protocol::StrBytes,
};

use super::{
    Admin, PartitionOutcomes,
    admin::{left_out, outcome, text, topic_name},
    groups::group_id,
};
use crate::{
    ClientError, KafkaError,
    coordinator::{Coordinator, RetryPolicy},
    error::Subject,
};

/// The first version of OffsetFetch that takes a list of groups.
const GROUPS_SINCE: i16 = 8;
/// First version of OffsetFetch that can wait for open transactions.
const STABLE_SINCE: i16 = 7;

/// An offset that a group committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record read, if the consumer committed it.
    pub leader_epoch: Option<i32>,
    /// The consumer's metadata string.
    pub metadata: String,
}

impl CommittedOffset {
    /// Creates an offset without a leader epoch and without metadata.
    pub fn new(topic: impl Into<String>, partition: i32, offset: i64) -> Self {
        Self { topic: topic.into(), partition, offset, leader_epoch: None, metadata: String::new() }
    }
}

/// The identity under which offsets are committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Committer {
    pub(crate) generation: i32,
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
}

impl Committer {
    /// A client that is not a member of the group.
    pub(crate) const OUTSIDE: Self = Self { generation: -1, member_id: String::new(), instance_id: None };
}

impl Admin {
    /// Returns all committed offsets of a group, sorted by topic and partition. An unknown group has none.
    ///
    /// # Errors
    /// The request failed or the coordinator rejected it.
    pub async fn group_offsets(&self, group: &str) -> Result<Vec<CommittedOffset>, ClientError> {
        committed_offsets(&Coordinator::of_group(self.cluster(), group), group, None, false).await
    }

    /// Returns a group's committed offset in one partition.
    ///
    /// # Errors
    /// As [`Self::group_offsets`].
    pub async fn group_offset(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Result<Option<CommittedOffset>, ClientError> {
        let wanted = [(topic.to_owned(), partition)];
        Ok(committed_offsets(&Coordinator::of_group(self.cluster(), group), group, Some(&wanted), false).await?.pop())
    }

    /// Commits offsets for a group. If the group has members, each partition fails with UNKNOWN_MEMBER_ID (25).
    ///
    /// # Errors
    /// The request failed. Each partition also has its own result.
    pub async fn set_group_offsets(
        &self,
        group: &str,
        offsets: &[(&str, i32, i64)],
    ) -> Result<PartitionOutcomes<()>, ClientError> {
        let offsets: Vec<_> =
            offsets.iter().map(|&(topic, partition, offset)| CommittedOffset::new(topic, partition, offset)).collect();
        self.commit_group_offsets(group, &offsets).await
    }

    /// Like [`Self::set_group_offsets`], with the leader epoch and the metadata of each offset.
    ///
    /// # Errors
    /// The same.
    pub async fn commit_group_offsets(
        &self,
        group: &str,
        offsets: &[CommittedOffset],
    ) -> Result<PartitionOutcomes<()>, ClientError> {
        commit_offsets(&Coordinator::of_group(self.cluster(), group), group, &Committer::OUTSIDE, offsets).await
    }

    /// Deletes committed offsets. No member of the group may be subscribed to their topics.
    ///
    /// # Errors
    /// The request failed or the coordinator rejected it. Each partition also has its own result.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &[(&str, i32)],
    ) -> Result<PartitionOutcomes<()>, ClientError> {
        let build = |_| {
            let topics = by_topic(partitions.iter().copied()).into_iter().map(|(topic, partitions)| {
                let partition = |partition| OffsetDeleteRequestPartition::default().with_partition_index(partition);
                OffsetDeleteRequestTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(partitions.into_iter().map(partition).collect())
            });
            OffsetDeleteRequest::default().with_group_id(group_id(group)).with_topics(topics.collect())
        };
        let responses = self.of_group(group, RetryPolicy::Always, build, |_, response| {
            outcome(response.error_code, None, ())?;
            let topics = response.topics.iter().flat_map(|topic| {
                let code = |one: &OffsetDeleteResponsePartition| {
                    ((topic.name.to_string(), one.partition_index), one.error_code)
                };
                topic.partitions.iter().map(code).collect::<Vec<_>>()
            });
            unless_moving(topics.collect())
        });
        Ok(in_order(partitions.iter().copied(), &responses.await?))
    }
}

/// Returns a group's committed offsets in some or all partitions, sorted. With `stable`, it waits for pending
/// transactional commits.
pub(crate) async fn committed_offsets(
    coordinator: &Coordinator,
    group: &str,
    partitions: Option<&[(String, i32)]>,
    stable: bool,
) -> Result<Vec<CommittedOffset>, ClientError> {
    let build = |version| {
        let request = OffsetFetchRequest::default().with_require_stable(stable && version >= STABLE_SINCE);
        let topics =
            partitions.map(|all| by_topic(all.iter().map(|(topic, index)| (topic.as_str(), *index))).into_iter());
        match version {
            GROUPS_SINCE.. => {
                let topic = |(name, indexes)| {
                    OffsetFetchRequestTopics::default().with_name(topic_name(name)).with_partition_indexes(indexes)
                };
                let requested = OffsetFetchRequestGroup::default().with_group_id(group_id(group));
                request.with_groups(vec![requested.with_topics(topics.map(|all| all.map(topic).collect()))])
            }
            _ => {
                let topic = |(name, indexes)| {
                    OffsetFetchRequestTopic::default().with_name(topic_name(name)).with_partition_indexes(indexes)
                };
                request.with_group_id(group_id(group)).with_topics(topics.map(|all| all.map(topic).collect()))
            }
        }
    };
    let mut offsets = coordinator.ask(RetryPolicy::Always, build, |_, response| committed(response)).await?;
    offsets.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Ok(offsets)
}

/// Commits offsets as a member or as a non-member.
pub(crate) async fn commit_offsets(
    coordinator: &Coordinator,
    group: &str,
    committer: &Committer,
    offsets: &[CommittedOffset],
) -> Result<PartitionOutcomes<()>, ClientError> {
    let build = |_| {
        let topics = by_topic(offsets.iter().map(|offset| (offset.topic.as_str(), offset)));
        let topics = topics.into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().map(|offset| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(offset.partition)
                    .with_committed_offset(offset.offset)
                    .with_committed_leader_epoch(offset.leader_epoch.unwrap_or(-1))
                    .with_committed_metadata(Some(text(&offset.metadata)))
            });
            OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions.collect())
        });
        OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(committer.generation)
            .with_member_id(text(&committer.member_id))
            .with_group_instance_id(committer.instance_id.as_deref().map(text))
            .with_topics(topics.collect())
    };
    let responses = coordinator.ask(RetryPolicy::Always, build, |_, response| {
        let topics = response.topics.iter().flat_map(|topic| {
            let code =
                |one: &OffsetCommitResponsePartition| ((topic.name.to_string(), one.partition_index), one.error_code);
            topic.partitions.iter().map(code).collect::<Vec<_>>()
        });
        unless_moving(topics.collect())
    });
    Ok(in_order(offsets.iter().map(|offset| (offset.topic.as_str(), offset.partition)), &responses.await?))
}

/// Error codes by topic and partition.
type Codes = BTreeMap<(String, i32), i16>;

/// Coordinator errors are reported per partition. Turning them into one error triggers a new lookup.
fn unless_moving(codes: Codes) -> Result<Codes, KafkaError> {
    const COORDINATOR_MOVES: [i16; 3] = [14, 15, 16];
    match codes.values().find(|code| COORDINATOR_MOVES.contains(code)) {
        Some(code) => Err(KafkaError::new(*code)),
        None => Ok(codes),
    }
}

fn in_order<'a>(requested: impl Iterator<Item = (&'a str, i32)>, codes: &Codes) -> PartitionOutcomes<()> {
    let result = |(topic, partition): (&str, i32)| {
        let reported = codes.get(&(topic.to_owned(), partition));
        let result = reported.map_or_else(|| Err(left_out()), |code| outcome(*code, None, ()));
        let subject = || Subject::Partition(topic.to_owned(), partition);
        (topic.to_owned(), partition, result.map_err(|error| ClientError::kafka(subject(), error)))
    };
    requested.map(result).collect()
}

pub(crate) fn by_topic<'a, T>(partitions: impl Iterator<Item = (&'a str, T)>) -> BTreeMap<&'a str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    partitions.for_each(|(topic, partition)| topics.entry(topic).or_default().push(partition));
    topics
}

fn committed(response: OffsetFetchResponse) -> Result<Vec<CommittedOffset>, KafkaError> {
    outcome(response.error_code, None, ())?;
    let mut offsets = Vec::new();
    let mut take = |topic: &str, partition: i32, offset: i64, epoch: i32, metadata: Option<StrBytes>| {
        offsets.push(CommittedOffset {
            topic: topic.to_owned(),
            partition,
            offset,
            leader_epoch: Some(epoch).filter(|epoch| *epoch >= 0),
            metadata: metadata.unwrap_or_default().to_string(),
        });
    };
    for topic in response.topics {
        for one in topic.partitions {
            outcome(one.error_code, None, ())?;
            take(&topic.name, one.partition_index, one.committed_offset, one.committed_leader_epoch, one.metadata);
        }
    }
    for group in response.groups {
        outcome(group.error_code, None, ())?;
        for topic in group.topics {
            for one in topic.partitions {
                outcome(one.error_code, None, ())?;
                take(&topic.name, one.partition_index, one.committed_offset, one.committed_leader_epoch, one.metadata);
            }
        }
    }
    offsets.retain(|committed| committed.offset >= 0);
    Ok(offsets)
}
