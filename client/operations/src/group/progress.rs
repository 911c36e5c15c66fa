//! The offsets, the lag and the members of a group.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidemark_client::{
    Admin,
    admin::{CommittedOffset, GroupDescription, GroupMember, OffsetSpec},
};

use super::SHARE;
use crate::{
    error::{Pending, Result},
    topic::reachable_offsets,
};

/// A consumer group and its progress.
pub struct GroupProgress {
    /// The state and the members.
    pub group: GroupDescription,
    /// The partitions that have an offset or a member.
    pub partitions: Vec<Progress>,
}

/// A group's progress in one partition.
pub struct Progress {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// `None` if no offset is committed.
    pub offset: Option<i64>,
    /// `None` if the partition has no reachable leader.
    pub end: Option<i64>,
    /// The index of the assigned member, if there is one.
    pub member: Option<usize>,
}

async fn group_progress(admin: &Admin, group: GroupDescription, only: Option<&str>) -> Result<GroupProgress> {
    let committed = match group.protocol_type.as_str() {
        SHARE => admin.share_group_offsets(&group.group).await?,
        _ => admin.group_offsets(&group.group).await?,
    };
    let committed: BTreeMap<_, _> = committed
        .iter()
        .map(|CommittedOffset { topic, partition, offset, .. }| ((topic, *partition), *offset))
        .collect();
    let assigned = |(index, member): (usize, &'_ GroupMember)| {
        member.partitions.iter().map(|(topic, partition)| ((topic.clone(), *partition), index)).collect::<Vec<_>>()
    };
    let readers: BTreeMap<(String, i32), usize> = group.members.iter().enumerate().flat_map(assigned).collect();
    let all: BTreeSet<(&str, i32)> = committed
        .keys()
        .map(|(topic, partition)| (topic.as_str(), *partition))
        .chain(readers.keys().map(|(topic, partition)| (topic.as_str(), *partition)))
        .filter(|(topic, _)| only.is_none_or(|only| only == *topic))
        .collect();
    let requested: Vec<_> = all.iter().map(|(topic, partition)| (*topic, *partition, OffsetSpec::Latest)).collect();
    let ends = reachable_offsets(admin, &requested).await;
    let named = all.iter().map(|(topic, partition)| ((*topic).to_owned(), *partition));
    let progress = named.zip(ends).map(|((topic, partition), end)| Progress {
        offset: committed.get(&(&topic, partition)).copied(),
        end,
        member: readers.get(&(topic.clone(), partition)).copied(),
        topic,
        partition,
    });
    let partitions = progress.collect();
    Ok(GroupProgress { group, partitions })
}

impl Progress {
    /// Returns the number of unread offsets, including those that were deleted.
    pub fn lag(&self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.offset?).max(0))
    }
}

impl GroupProgress {
    /// Reads the offsets of a group, and the ends of its partitions.
    pub fn query(admin: &Admin, group: GroupDescription) -> Pending<'_, Self> {
        Box::pin(group_progress(admin, group, None))
    }

    /// Does the same for one topic.
    pub fn in_topic<'a>(admin: &'a Admin, group: GroupDescription, topic: &'a str) -> Pending<'a, Self> {
        Box::pin(group_progress(admin, group, Some(topic)))
    }

    /// Returns the object that `group describe --json` documents.
    pub fn json(&self) -> Value {
        let member_id = |index: usize| self.group.members.get(index).map(|member| member.id.as_str());
        let partition = |progress: &Progress| {
            json!({
                "topic": progress.topic,
                "partition": progress.partition,
                "offset": progress.offset,
                "end": progress.end,
                "lag": progress.lag(),
                "member": progress.member.and_then(member_id),
            })
        };
        let member = |member: &GroupMember| {
            let partitions: Vec<_> = member
                .partitions
                .iter()
                .map(|(topic, partition)| json!({ "topic": topic, "partition": partition }))
                .collect();
            json!({
                "id": member.id,
                "instance_id": member.instance_id,
                "client_id": member.client_id,
                "host": member.host,
                "partitions": partitions,
            })
        };
        json!({
            "group": self.group.group,
            "state": self.group.state,
            "protocol_type": self.group.protocol_type,
            "protocol": self.group.protocol,
            "coordinator": self.group.coordinator,
            "members": self.group.members.iter().map(member).collect::<Vec<_>>(),
            "partitions": self.partitions.iter().map(partition).collect::<Vec<_>>(),
        })
    }
}
