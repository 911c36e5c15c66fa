//! One group: what its records say, and what follows from them. Not here: what is asked of it (`heartbeat`, `leave`,
//! `classic_member`).

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use uuid::Uuid;

use super::{
    deadlines::Deadlines,
    effects::{Changes, Step},
    tally::Tally,
};
use crate::group::{
    classic::Now,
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
    /// What members have.
    pub(super) current: HashMap<Arc<str>, CurrentAssignment>,
    /// What they shall have.
    pub(super) targets: HashMap<Arc<str>, Arc<Partitions>>,
    pub(super) regexes: BTreeMap<String, ResolvedRegex>,
    /// Kafka before 4.1 wrote what it knew of the topics.
    pub(super) has_partition_metadata: bool,

    /// Follows from the members.
    pub(super) tally: Tally,
    /// Static names and the members that have them.
    pub(super) statics: HashMap<String, Arc<str>>,
    /// Who has a partition, or has not given it back yet.
    pub(super) owners: HashMap<(Uuid, i32), Arc<str>>,

    /// Not in the records.
    pub(super) deadlines: Deadlines,
    /// Under which version of the topics the epoch was looked at last.
    pub(super) seen_topics: u64,
    /// The filter of the latest heartbeat. As in Kafka, one member's permissions decide what expressions match.
    pub(super) describable_topics: Option<TopicFilter>,
    /// It is being deleted.
    pub(super) is_dead: bool,
}

impl Group {
    /// A group without members.
    pub fn new(id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::default() }
    }

    /// Takes in a record, and gives the one that takes it back. Deadlines stay: whose member is gone means nothing.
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

    /// Changes the state, and has the change written.
    pub(super) fn put(&mut self, record: ConsumerGroupRecord, step: &mut Step<'_>) {
        match record.encode(&self.id) {
            Ok(bytes) => step.out.records.push(bytes),
            Err(error) => step.out.unwritable = Some(error),
        }
        let former = self.apply(record);
        step.out.former.push(former);
    }

    /// Takes a step back whose records were not written.
    pub fn revert(&mut self, changes: Changes, now: Now) {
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

    /// What a member has; nothing yet, if it is new.
    pub(super) fn current(&self, member_id: &str) -> &CurrentAssignment {
        static NEW: CurrentAssignment = CurrentAssignment::NEW;
        self.current.get(member_id).unwrap_or(&NEW)
    }

    /// Raises the epoch if there is a reason, or if the topics that are subscribed to are others than before.
    pub(super) fn renew_epoch(&mut self, has_reason: bool, step: &mut Step<'_>) {
        self.seen_topics = step.topics.version();
        let topics_hash = self.topics_hash(step.topics);
        if has_reason || topics_hash != self.epoch.map_or(0, |epoch| epoch.topics_hash) {
            let epoch = self.epoch().saturating_add(1);
            tracing::info!(group = self.id, epoch, "consumer group has a new epoch");
            self.put(ConsumerGroupRecord::Group(Some(GroupEpoch { epoch, topics_hash })), step);
        }
        if self.has_partition_metadata {
            self.put(ConsumerGroupRecord::PartitionMetadata(false), step);
        }
    }
}

impl CurrentAssignment {
    /// Of a member that has just come.
    const NEW: Self = Self {
        epoch: 0,
        previous_epoch: -1,
        state: MemberState::Stable,
        assigned: BTreeMap::new(),
        revoking: BTreeMap::new(),
    };

    /// What it has, or has not given back yet.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (Uuid, i32)> {
        let both = self.assigned.iter().chain(&self.revoking);
        both.flat_map(|(topic_id, partitions)| partitions.keys().map(|partition| (*topic_id, *partition)))
    }

    /// Whether it has all that this epoch gives it.
    pub(super) fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }
}

impl ConsumerMember {
    /// The regular expression that it reads by, if any.
    pub(super) fn regex(&self) -> Option<&str> {
        self.regex.as_deref().filter(|regex| !regex.is_empty())
    }
}
