//! Queries on a consumer group, and the validation of deletions, offset commits and offset fetches.

use uuid::Uuid;

use super::{
    assign::Assignor,
    embedded::CONSUMER,
    group::Group,
    message::{ConsumerGroupDescription, ConsumerGroupState, ConsumerMemberDescription, NamedPartitions},
    topics::Topics,
};
use crate::group::{
    config::GroupConfig,
    error::GroupError,
    message::{CommitOffsets, ListedGroup},
    record::{ConsumerMember, Partitions},
};

/// The type of these groups, as Kafka names it.
const TYPE: &str = "consumer";

impl Group {
    /// The current state of the group.
    pub fn state(&self) -> ConsumerGroupState {
        let epoch = self.assignment_epoch();
        match () {
            () if self.is_dead => ConsumerGroupState::Dead,
            () if self.members.is_empty() => ConsumerGroupState::Empty,
            () if self.epoch() > epoch => ConsumerGroupState::Assigning,
            () if self.members.keys().all(|id| self.current(id).is_reconciled_to(epoch)) => ConsumerGroupState::Stable,
            () => ConsumerGroupState::Reconciling,
        }
    }

    /// Whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether all records of the group have been deleted.
    pub fn is_nothing(&self) -> bool {
        self.epoch.is_none()
            && self.target_epoch.is_none()
            && !self.has_partition_metadata
            && (self.members.is_empty() && self.current.is_empty())
            && (self.targets.is_empty() && self.regexes.is_empty())
    }

    /// Whether the group can be dropped without losing members.
    pub fn is_unused(&self) -> bool {
        self.is_empty()
    }

    /// Checks that the group can be deleted.
    ///
    /// # Errors
    /// Fails if it has members or is already deleted.
    pub fn check_delete(&self) -> Result<(), GroupError> {
        match self.state() {
            ConsumerGroupState::Empty => Ok(()),
            ConsumerGroupState::Dead => Err(GroupError::GroupIdNotFound),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }

    /// Checks that offsets of the group can be deleted.
    ///
    /// # Errors
    /// Fails if the group is already deleted.
    pub fn check_delete_offsets(&self) -> Result<(), GroupError> {
        if self.is_dead { Err(GroupError::GroupIdNotFound) } else { Ok(()) }
    }

    /// Marks the group as dead while its deletion is uncommitted. `false` reverts that.
    pub fn set_dead(&mut self, dead: bool) {
        self.is_dead = dead;
    }

    /// The description that ConsumerGroupDescribe returns.
    pub fn described(&self, config: &GroupConfig, topics: &Topics) -> ConsumerGroupDescription {
        let preferred = self.tally.preferred_assignor().and_then(Assignor::of_name);
        let assignor = preferred.or(config.consumer.assignors.first().copied()).unwrap_or(Assignor::Uniform);
        ConsumerGroupDescription {
            group_id: self.id.clone(),
            state: self.state(),
            epoch: self.epoch(),
            // An empty group has nothing to assign.
            assignment_epoch: if self.members.is_empty() { self.epoch() } else { self.assignment_epoch() },
            assignor: assignor.name(),
            members: self.members.iter().map(|(id, member)| self.described_member(id, member, topics)).collect(),
        }
    }

    fn described_member(&self, id: &str, member: &ConsumerMember, topics: &Topics) -> ConsumerMemberDescription {
        let current = self.current(id);
        let mut assigned = Partitions::new();
        for (topic_id, partition) in current.partitions() {
            assigned.entry(topic_id).or_default().insert(partition);
        }
        ConsumerMemberDescription {
            member_id: id.to_owned(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            epoch: current.epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topics: member.topics.iter().cloned().collect(),
            regex: member.regex.clone(),
            assigned: named(&assigned, topics),
            target: self.targets.get(id).map(|target| named(target, topics)).unwrap_or_default(),
            is_classic: member.classic.is_some(),
        }
    }

    /// The description that ListGroups returns.
    pub fn listed(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: CONSUMER.to_owned(),
            state: self.state().name(),
            group_type: TYPE,
        }
    }

    /// Whether a member reads a topic.
    pub fn is_subscribed(&self, topic: &str) -> bool {
        self.tally.topics.contains_key(topic) || self.regexes.values().any(|regex| regex.topics.contains(topic))
    }

    /// Validates an offset commit from a member or a standalone consumer. A member with a stale epoch may commit
    /// partitions that it already owned in that epoch. A transactional commit need not name a member. Offsets with
    /// oversized metadata are skipped here and rejected individually.
    ///
    /// # Errors
    /// Returns the reason why the commit is not allowed.
    pub fn check_commit(&self, commit: &CommitOffsets, metadata_max: usize) -> Result<(), GroupError> {
        let epoch = commit.generation_id;
        if self.is_dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if commit.needs_no_member(self.members.is_empty()) {
            return Ok(());
        }
        let member = self.members.get(commit.member_id.as_str()).ok_or(GroupError::UnknownMemberId)?;
        let current = self.current(&commit.member_id);
        if commit.transaction.is_none() && member.classic.is_none() && !commit.supports_member_epochs {
            return Err(GroupError::UnsupportedVersion);
        }
        let since = |topic_id: Uuid, partition: i32| {
            let mut in_either = [&current.assigned, &current.revoking].into_iter();
            in_either.find_map(|owned| owned.get(&topic_id)?.get(&partition))
        };
        let mut partitions = commit.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter().filter(|commit| !commit.exceeds(metadata_max));
            partitions.map(|commit| (topic.topic_id, commit.partition))
        });
        let may = epoch == current.epoch
            || epoch < current.epoch
                && partitions
                    .all(|(topic_id, partition)| since(topic_id, partition).is_some_and(|since| epoch >= *since));
        if may { Ok(()) } else { Err(stale(member)) }
    }

    /// Validates an offset fetch from a member or another client.
    ///
    /// # Errors
    /// Returns the reason why the fetch is not allowed.
    pub fn check_fetch(&self, member_id: Option<&str>, member_epoch: i32) -> Result<(), GroupError> {
        let Some(member_id) = member_id else {
            return if member_epoch < 0 { Ok(()) } else { Err(GroupError::UnknownMemberId) };
        };
        let member = self.members.get(member_id).ok_or(GroupError::UnknownMemberId)?;
        if member_epoch == self.current(member_id).epoch { Ok(()) } else { Err(stale(member)) }
    }
}

fn stale(member: &ConsumerMember) -> GroupError {
    if member.classic.is_some() { GroupError::IllegalGeneration } else { GroupError::StaleMemberEpoch }
}

/// Adds the topic names, omitting deleted topics.
fn named(partitions: &Partitions, topics: &Topics) -> Vec<NamedPartitions> {
    let named = |(topic_id, partitions): (&Uuid, &std::collections::BTreeSet<i32>)| {
        let name = topics.name_of(*topic_id)?.to_owned();
        Some((*topic_id, name, partitions.iter().copied().collect()))
    };
    partitions.iter().filter_map(named).collect()
}
