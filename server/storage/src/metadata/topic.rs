//! Topics and partitions, with their current replicas, their target replicas and their leader's last report.
//!
//! Each partition's Raft group elects its own leader. The metadata only records what that leader reported.

use std::collections::BTreeMap;

use tidemark_wire::continuation::{Break, Continuation, OffsetMap};
use uuid::Uuid;

use super::topic_mirror::TopicMirror;

/// The broker id that stands for no broker.
pub const NO_BROKER: i32 = -1;

/// One replica of a partition. A broker that lost its log, or was removed and added again, gets a new incarnation,
/// because Raft must not mistake it for a member that remembers its votes and entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Replica {
    /// The broker that holds the replica.
    pub broker_id: i32,
    /// Distinguishes the replicas of this partition that the broker has had over time.
    pub incarnation: u32,
}

impl Replica {
    /// The replica of this broker and incarnation.
    pub const fn new(broker_id: i32, incarnation: u32) -> Self {
        Self { broker_id, incarnation }
    }
}

/// The first incarnation of a replica on each of these brokers.
pub fn first_replicas(broker_ids: &[i32]) -> Vec<Replica> {
    broker_ids.iter().map(|id| Replica::new(*id, 0)).collect()
}

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionInfo {
    /// The members of the Raft group, starting with the preferred leader.
    pub replicas: Vec<Replica>,
    /// The wanted members, while they differ from the current ones.
    pub target: Option<Vec<Replica>>,
    /// The members of earlier targets that are no longer wanted. The Raft group may already have added them, so their
    /// logs are kept until the leader reports a membership without them.
    pub dropped: Vec<Replica>,
    /// The members whose logs are lost. They stay lost even if the target that replaced them changes.
    pub lost: Vec<Replica>,
    /// The broker id of the reported leader. Before the first report, this is the intended first leader or -1.
    pub leader: i32,
    /// The leader epoch, or -1 before the first report.
    pub leader_epoch: i32,
    /// The broker ids of the in-sync replicas, as the leader reported them.
    pub isr: Vec<i32>,
    /// The highest incarnation that any replica of this partition has had.
    pub last_incarnation: u32,
}

impl PartitionInfo {
    /// Creates the state of a new partition.
    pub fn new(replicas: Vec<Replica>) -> Self {
        let isr = replicas.iter().map(|replica| replica.broker_id).collect();
        let last_incarnation = highest(&replicas);
        Self {
            replicas,
            target: None,
            dropped: Vec::new(),
            lost: Vec::new(),
            leader: NO_BROKER,
            leader_epoch: -1,
            isr,
            last_incarnation,
        }
    }

    /// Whether a leader is known. A single replica leads from the start, and a Raft group's leader must report first.
    pub fn has_leader(&self) -> bool {
        self.replicas.len() == 1 || self.leader_epoch >= 0
    }

    /// The target replicas, or the current ones if there is no target.
    pub fn wanted(&self) -> &[Replica] {
        self.target.as_deref().unwrap_or(&self.replicas)
    }

    /// The replica that a broker should hold. The broker creates its log if it is missing.
    pub fn wanted_on(&self, broker_id: i32) -> Option<Replica> {
        self.wanted().iter().find(|replica| replica.broker_id == broker_id).copied()
    }

    /// The replica that a broker should hold, or an unwanted one that it may still hold. The log of an unwanted replica
    /// is kept but never created. Lost replicas are not returned.
    pub fn replica_on(&self, broker_id: i32) -> Option<Replica> {
        let mut left = self.replicas.iter().filter(|replica| !self.lost.contains(replica)).chain(&self.dropped);
        self.wanted_on(broker_id).or_else(|| left.find(|replica| replica.broker_id == broker_id).copied())
    }

    /// Whether a replica has been removed permanently. A replica that is newer than this image does not count as
    /// removed.
    pub fn is_gone(&self, replica: Replica) -> bool {
        replica.incarnation <= self.last_incarnation && self.replica_on(replica.broker_id) != Some(replica)
    }

    /// The broker ids in Kafka's order: first the wanted replicas, then those being removed.
    pub fn broker_ids(&self) -> Vec<i32> {
        let wanted = self.wanted().iter().map(|replica| replica.broker_id);
        wanted.chain(self.removing()).collect()
    }

    /// The brokers that a reassignment adds.
    pub fn adding(&self) -> Vec<i32> {
        outside(self.wanted(), &self.replicas)
    }

    /// The brokers that a reassignment removes.
    pub fn removing(&self) -> Vec<i32> {
        outside(&self.replicas, self.wanted())
    }

    /// Whether replicas are moving between brokers. Replacing a log on the same broker does not count, because Kafka's
    /// APIs cannot express it.
    pub fn is_reassigning(&self) -> bool {
        self.target.is_some() && !(self.adding().is_empty() && self.removing().is_empty())
    }

    /// Whether a broker lost its log and the replacement is not a member yet.
    pub fn is_refilled_on(&self, broker_id: i32) -> bool {
        let had = self.replicas.iter().find(|replica| replica.broker_id == broker_id);
        had.is_some_and(|had| self.wanted_on(broker_id).is_some_and(|wanted| wanted != *had))
    }

    /// The broker that should lead.
    pub fn preferred_leader(&self) -> i32 {
        self.wanted().first().map_or(NO_BROKER, |replica| replica.broker_id)
    }

    /// Records a new membership of the Raft group.
    pub(super) fn set_replicas(&mut self, replicas: &[Replica], last_incarnation: u32) {
        self.replicas = replicas.to_vec();
        self.dropped.clear();
        self.note_lost();
        self.record_incarnations(replicas);
        self.last_incarnation = self.last_incarnation.max(last_incarnation);
    }

    /// Sets or clears the target.
    pub(super) fn set_target(&mut self, target: Option<&[Replica]>) {
        let before = std::mem::replace(&mut self.target, target.map(<[Replica]>::to_vec));
        self.dropped.extend(before.unwrap_or_default());
        // If its broker should hold a replica, then this one is either that replica or lost, but not dropped.
        let kept = |replica: &Replica| !self.replicas.contains(replica) && self.wanted_on(replica.broker_id).is_none();
        self.dropped = self.dropped.iter().copied().filter(|replica| target.is_some() && kept(replica)).collect();
        self.note_lost();
        self.record_incarnations(target.unwrap_or_default());
    }

    /// Marks a member as lost once another incarnation is wanted on its broker.
    fn note_lost(&mut self) {
        let wanted = self.target.as_deref().unwrap_or_default();
        let other = |member: &Replica| {
            let mut existing = wanted.iter().filter(|replica| replica.broker_id == member.broker_id);
            existing.any(|replica| replica.incarnation != member.incarnation)
        };
        let lost = self.replicas.iter().filter(|member| other(member) || self.lost.contains(member));
        self.lost = lost.copied().collect();
    }

    fn record_incarnations(&mut self, replicas: &[Replica]) {
        self.last_incarnation = self.last_incarnation.max(highest(replicas));
    }
}

fn highest(replicas: &[Replica]) -> u32 {
    replicas.iter().map(|replica| replica.incarnation).max().unwrap_or(0)
}

/// The brokers that have a replica in `these` but none in `those`.
fn outside(these: &[Replica], those: &[Replica]) -> Vec<i32> {
    let has = |id: i32| those.iter().any(|replica| replica.broker_id == id);
    these.iter().map(|replica| replica.broker_id).filter(|id| !has(*id)).collect()
}

/// A topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// The topic's id, which is never reused.
    pub id: Uuid,
    /// The topic name.
    pub name: String,
    /// The partitions by index.
    pub partitions: Vec<PartitionInfo>,
    /// Settings that differ from their defaults.
    pub configs: BTreeMap<String, String>,
    /// Where its records come from, if it is or was a copy of another cluster's topic.
    pub mirror: Option<TopicMirror>,
    /// For a topic that has a hold or goes to the core: the first offset that is not mirrored yet, by partition.
    pub mirrored_offsets: Vec<i64>,
    /// The offset up to which the records come from a backup, by partition.
    pub restored_ends: Vec<i64>,
    /// The leader epochs of a restored topic are above this one. It is 0 for other topics.
    pub restored_epoch: i32,
    /// For a copy: the latest breaks in the history of its source.
    pub breaks: Vec<Break>,
    /// For a copy: where its partitions have the source's records, unless that is at the same offsets.
    pub offset_maps: BTreeMap<i32, OffsetMap>,
    /// For one of Tidemark's own topics: whether an operator has reduced its replicas.
    pub keeps_fewer_replicas: bool,
    /// What a restore of its records needs to know.
    #[doc(hidden)]
    pub undo: super::TopicUndo,
    /// The slices that the store cannot serve.
    #[doc(hidden)]
    pub damaged_slices: super::DamagedSlices,
}

impl Topic {
    /// Returns the breaks and the offset maps of a copy.
    pub fn continuation(&self) -> Continuation {
        Continuation {
            topic: self.name.clone(),
            mirror_epoch: self.mirror.as_ref().map_or(0, |mirror| mirror.epoch),
            breaks: self.breaks.clone(),
            maps: self.offset_maps.values().cloned().collect(),
        }
    }
    /// Finds a partition by its index.
    pub fn partition(&self, index: i32) -> Option<&PartitionInfo> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// Whether only a mirror writes to it.
    pub fn is_read_only(&self) -> bool {
        self.mirror.as_ref().is_some_and(TopicMirror::is_read_only)
    }
}
