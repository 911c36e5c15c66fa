//! The state of a consumer group: its records and the data derived from them. `heartbeat`, `leave` and `classic_member`
//! handle requests.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use uuid::Uuid;

use super::{
    deadlines::Deadlines,
    effects::{Changes, Step},
    tally::MemberCounts,
};
use crate::group::{
    classic::CurrentTime,
    record::{
        ConsumerGroupRecord, ConsumerMember, CurrentAssignment, GroupEpoch, MemberState, Partitions, ResolvedRegex,
        TargetEpoch,
    },
    topic_filter::TopicFilter,
};

/// A group's epoch, and that of its target, before anything is written.
const FIRST_EPOCH: i32 = 1;

/// A group and its members.
#[derive(Debug, Default)]
pub struct Group {
    pub(super) id: String,
    pub(super) epoch: Option<GroupEpoch>,
    pub(super) target_epoch: Option<TargetEpoch>,
    pub(super) members: BTreeMap<Arc<str>, Box<ConsumerMember>>,
    /// The current assignment of each member.
    pub(super) current: HashMap<Arc<str>, CurrentAssignment>,
    /// The target assignment of each member.
    pub(super) targets: HashMap<Arc<str>, Arc<Partitions>>,
    pub(super) regexes: BTreeMap<String, ResolvedRegex>,
    /// The log has a partition metadata record, which Kafka wrote before 4.1.
    pub(super) has_partition_metadata: bool,

    /// Counts derived from the members.
    pub(super) tally: MemberCounts,
    /// The member ids of static members, by instance id.
    pub(super) statics: HashMap<String, Arc<str>>,
    /// The owner of each partition, including partitions that are being revoked.
    pub(super) owners: HashMap<(Uuid, i32), Arc<str>>,

    /// The timers, which are not persisted.
    pub(super) deadlines: Deadlines,
    /// The version of the topic metadata at the last epoch check.
    pub(super) seen_topics: u64,
    /// The filter of the latest heartbeat. As in Kafka, one member's permissions decide what expressions match.
    pub(super) describable_topics: Option<TopicFilter>,
    /// The group is being deleted.
    pub(super) is_dead: bool,
}

impl Group {
    /// A group without members.
    pub fn new(id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::default() }
    }

    /// Applies a record and returns the record that reverts it. Deadlines are kept, since those of removed members are
    /// ignored.
    pub fn apply(&mut self, record: ConsumerGroupRecord) -> ConsumerGroupRecord {
        use ConsumerGroupRecord as Record;
        match record {
            Record::Group(new) => Record::Group(std::mem::replace(&mut self.epoch, new)),
            Record::TargetEpoch(new) => Record::TargetEpoch(std::mem::replace(&mut self.target_epoch, new)),
            Record::PartitionMetadata(new) => {
                Record::PartitionMetadata(std::mem::replace(&mut self.has_partition_metadata, new))
            }
            Record::Member(id, new) => {
                let former = self.set_member(&id, new);
                Record::Member(id, former)
            }
            Record::Current(id, new) => {
                let former = self.set_current(&id, new);
                Record::Current(id, former)
            }
            Record::Target(id, new) => {
                let former = match new {
                    Some(new) => self.targets.insert(id.clone(), new),
                    None => self.targets.remove(&id),
                };
                Record::Target(id, former)
            }
            Record::Regex(regex, new) => {
                let former = match new {
                    Some(new) => self.regexes.insert(regex.clone(), new),
                    None => self.regexes.remove(&regex),
                };
                Record::Regex(regex, former)
            }
        }
    }

    fn set_member(&mut self, id: &Arc<str>, new: Option<Box<ConsumerMember>>) -> Option<Box<ConsumerMember>> {
        let former = match new {
            Some(new) => {
                self.tally.add(&new);
                self.members.insert(id.clone(), new)
            }
            None => self.members.remove(id),
        };
        if let Some(former) = &former {
            self.tally.remove(former);
            if let Some(instance_id) = former.instance_id.as_ref().filter(|name| self.statics.get(*name) == Some(id)) {
                self.statics.remove(instance_id);
            }
        }
        if let Some(instance_id) = self.members.get(id).and_then(|member| member.instance_id.clone()) {
            self.statics.insert(instance_id, id.clone());
        }
        former
    }

    fn set_current(&mut self, id: &Arc<str>, new: Option<CurrentAssignment>) -> Option<CurrentAssignment> {
        let former = self.current.remove(id);
        for partition in former.iter().flat_map(CurrentAssignment::partitions) {
            if self.owners.get(&partition) == Some(id) {
                self.owners.remove(&partition);
            }
        }
        if let Some(new) = new {
            new.partitions().for_each(|partition| drop(self.owners.insert(partition, id.clone())));
            self.current.insert(id.clone(), new);
        }
        former
    }

    /// Applies a record and adds it to the step's output.
    pub(super) fn put(&mut self, record: ConsumerGroupRecord, step: &mut Step<'_>) {
        match record.encode(&self.id) {
            Ok(bytes) => step.out.records.push(bytes),
            Err(error) => step.out.unwritable = Some(error),
        }
        let former = self.apply(record);
        step.out.former.push(former);
    }

    /// Reverts a step whose records were not written.
    pub fn revert(&mut self, changes: Changes, now: CurrentTime) {
        changes.former.into_iter().rev().for_each(|record| drop(self.apply(record)));
        self.seen_topics = 0;
        self.deadlines.try_again(now);
    }

    /// The group's epoch.
    pub(super) fn epoch(&self) -> i32 {
        self.epoch.map_or(FIRST_EPOCH, |epoch| epoch.epoch)
    }

    /// The epoch that the targets are for.
    pub(super) fn assignment_epoch(&self) -> i32 {
        self.target_epoch.map_or(FIRST_EPOCH, |target| target.epoch)
    }

    /// A member's current assignment, which is empty for a new member.
    pub(super) fn current(&self, member_id: &str) -> &CurrentAssignment {
        static NEW: CurrentAssignment = CurrentAssignment::NEW;
        self.current.get(member_id).unwrap_or(&NEW)
    }

    /// Bumps the group epoch if `has_reason` is set or the subscribed topics have changed.
    pub(super) fn renew_epoch(&mut self, has_reason: bool, step: &mut Step<'_>) {
        self.seen_topics = step.topics.version();
        let topics_hash = self.topics_hash(step.topics);
        if has_reason || topics_hash != self.epoch.map_or(0, |epoch| epoch.topics_hash) {
            let epoch = self.epoch().saturating_add(1);
            tracing::info!(group = self.id, epoch, "the consumer group has a new epoch");
            self.put(ConsumerGroupRecord::Group(Some(GroupEpoch { epoch, topics_hash })), step);
        }
        if self.has_partition_metadata {
            self.put(ConsumerGroupRecord::PartitionMetadata(false), step);
        }
    }
}

impl CurrentAssignment {
    /// The assignment of a member that has just joined.
    const NEW: Self = Self {
        epoch: 0,
        previous_epoch: -1,
        state: MemberState::Stable,
        assigned: BTreeMap::new(),
        revoking: BTreeMap::new(),
    };

    /// The assigned partitions and those that are being revoked.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (Uuid, i32)> {
        let both = self.assigned.iter().chain(&self.revoking);
        both.flat_map(|(topic_id, partitions)| partitions.keys().map(|partition| (*topic_id, *partition)))
    }

    /// Whether the member has reached its target for this epoch.
    pub(super) fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }
}

impl ConsumerMember {
    /// The member's subscribed regular expression, if any.
    pub(super) fn regex(&self) -> Option<&str> {
        self.regex.as_deref().filter(|regex| !regex.is_empty())
    }
}
