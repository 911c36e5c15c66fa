//! Describes and resets share groups (KIP-932), whose members acquire single records and may read the same partition.
//! `groups` determines the type of a group.

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
    alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition as ResetPartition, AlterShareGroupOffsetsRequestTopic as ResetTopic,
    },
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
    share_group_describe_response::{DescribedGroup, Member},
};

use super::{
    Admin, CommittedOffset, GroupDescription, GroupMember, PartitionOutcomes,
    admin::{left_out, outcome},
    by_topic,
    groups::group_id,
    topic_name,
};
use crate::{ClientError, coordinator::RetryPolicy, error::Subject};

/// The protocol type that brokers report for share groups.
pub(super) const PROTOCOL_TYPE: &str = "share";

impl Admin {
    /// Returns a share group's start offsets, sorted. All records below them have been processed.
    ///
    /// # Errors
    /// The request failed or the coordinator rejected it.
    pub async fn share_group_offsets(&self, group: &str) -> Result<Vec<CommittedOffset>, ClientError> {
        let build = |_| {
            let requested =
                DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group_id(group)).with_topics(None);
            DescribeShareGroupOffsetsRequest::default().with_groups(vec![requested])
        };
        let described = self.of_group(group, RetryPolicy::Always, build, |_, response| {
            let group = response.groups.into_iter().next().ok_or_else(left_out)?;
            outcome(group.error_code, group.error_message, ())?;
            let mut offsets = Vec::new();
            for topic in group.topics {
                for one in topic.partitions {
                    outcome(one.error_code, one.error_message, ())?;
                    offsets.push(CommittedOffset {
                        topic: topic.topic_name.to_string(),
                        partition: one.partition_index,
                        offset: one.start_offset,
                        leader_epoch: Some(one.leader_epoch).filter(|epoch| *epoch >= 0),
                        metadata: String::new(),
                    });
                }
            }
            Ok(offsets)
        });
        let mut offsets = described.await?;
        // A negative offset means that the group has not read the partition yet.
        offsets.retain(|known| known.offset >= 0);
        offsets.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
        Ok(offsets)
    }

    /// Sets start offsets of a share group without members, and creates the group if it is missing. All records from
    /// there on are delivered, also those that were finished.
    ///
    /// # Errors
    /// The request failed or the coordinator rejected it. Each partition also has its own result.
    pub async fn set_share_group_offsets(
        &self,
        group: &str,
        offsets: &[(&str, i32, i64)],
    ) -> Result<PartitionOutcomes<()>, ClientError> {
        let build = |_| {
            let partitions = offsets.iter().map(|(topic, index, offset)| {
                (*topic, ResetPartition::default().with_partition_index(*index).with_start_offset(*offset))
            });
            let topics = by_topic(partitions).into_iter().map(|(name, partitions)| {
                ResetTopic::default().with_topic_name(topic_name(name)).with_partitions(partitions)
            });
            AlterShareGroupOffsetsRequest::default().with_group_id(group_id(group)).with_topics(topics.collect())
        };
        let topics = self
            .of_group(group, RetryPolicy::Always, build, |_, response| {
                outcome(response.error_code, response.error_message, response.responses)
            })
            .await?;
        let result = |&(name, index, _): &(&str, i32, i64)| {
            let mut partitions =
                topics.iter().filter(|topic| topic.topic_name.as_str() == name).flat_map(|topic| &topic.partitions);
            let found = partitions.find(|one| one.partition_index == index).ok_or_else(left_out);
            let result = found.and_then(|one| outcome(one.error_code, one.error_message.clone(), ()));
            (
                name.to_owned(),
                index,
                result.map_err(|error| ClientError::kafka(Subject::Partition(name.to_owned(), index), error)),
            )
        };
        Ok(offsets.iter().map(result).collect())
    }

    /// A share group with its members.
    pub(super) async fn describe_share_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let build = |_| ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let described = self.of_group(group, RetryPolicy::Always, build, |coordinator, response| {
            let group = response.groups.into_iter().next().ok_or_else(left_out)?;
            outcome(group.error_code, group.error_message.clone(), describe(group, coordinator))
        });
        described.await
    }
}

fn describe(group: DescribedGroup, coordinator: i32) -> GroupDescription {
    let mut members: Vec<_> = group.members.into_iter().map(describe_member).collect();
    members.sort_by(|one, other| one.id.cmp(&other.id));
    GroupDescription {
        group: group.group_id.to_string(),
        state: group.group_state.to_string(),
        protocol_type: PROTOCOL_TYPE.to_owned(),
        protocol: group.assignor_name.to_string(),
        coordinator,
        members,
    }
}

fn describe_member(member: Member) -> GroupMember {
    let topics = member.assignment.topic_partitions.into_iter();
    let mut partitions: Vec<_> = topics
        .flat_map(|topic| topic.partitions.into_iter().map(move |partition| (topic.topic_name.to_string(), partition)))
        .collect();
    partitions.sort_unstable();
    GroupMember {
        id: member.member_id.to_string(),
        instance_id: None,
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions,
    }
}
