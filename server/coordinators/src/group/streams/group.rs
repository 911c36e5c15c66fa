//! The state of a streams group, its epochs and targets, and the removal of members.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    sync::Arc,
};

use tidemark_wire::streams::{
    EndpointPartitions, TaskOffset, Topology,
    stored::{Epochs, Member, Task},
};

use super::{
    assign::{Candidate, assign},
    layout::Layout,
    settings::StreamsSettings,
};
use crate::group::consumer::Topics;

/// Member epoch 0 means joining, so the epochs begin here.
const FIRST_EPOCH: i32 = 1;

/// The context of a change.
pub(super) struct Step<'a> {
    /// The monotonic time.
    pub now_ms: u64,
    pub settings: &'a StreamsSettings,
    pub group_size_max: i32,
    pub topics: &'a Topics,
}

impl Step<'_> {
    pub fn after(&self, ms: i32) -> u64 {
        self.now_ms + u64::try_from(ms).unwrap_or(0)
    }
}

/// What only the current coordinator knows about a member.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Session {
    pub ends_ms: u64,
    /// The member is removed if it still has revoked tasks at this time.
    pub revoked_by_ms: Option<u64>,
    pub task_offsets: Vec<TaskOffset>,
    pub task_end_offsets: Vec<TaskOffset>,
}

/// A group and its members.
#[derive(Debug, Default)]
pub struct Group {
    pub(super) id: String,
    pub(super) epochs: Epochs,
    pub(super) topology: Arc<Topology>,
    pub(super) members: BTreeMap<String, Member>,
    /// The previous values of the members that this step has changed.
    pub(super) former: BTreeMap<String, Option<Member>>,

    pub(super) sessions: BTreeMap<String, Session>,
    pub(super) layout: Layout,
    /// The version of the topics and the settings from which the layout and the epoch follow.
    pub(super) checked: Option<(u64, StreamsSettings)>,
    /// The endpoints with their version, unless a member has changed since.
    pub(super) endpoints: Option<(i32, Vec<EndpointPartitions>)>,
    /// The earliest time of the next assignment.
    pub(super) assigns_ms: u64,
    pub(super) wakes_ms: u64,
    /// The group is being deleted.
    pub(super) is_dead: bool,
}

/// The hasher has fixed keys. If its algorithm ever changes, each group gets one more epoch.
pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl Group {
    /// Creates a group without members.
    pub fn new(id: &str) -> Self {
        let epochs = Epochs { epoch: FIRST_EPOCH, assignment_epoch: FIRST_EPOCH, ..Epochs::default() };
        Self { id: id.to_owned(), epochs, ..Self::default() }
    }

    /// Stores or removes a member.
    pub(super) fn put(&mut self, id: &str, member: Option<Member>) {
        let known = self.members.get(id);
        if known == member.as_ref() {
            return;
        }
        if known.map(|known| identity(id, known)) != member.as_ref().map(|member| identity(id, member)) {
            self.checked = None;
        }
        let former = match member {
            Some(member) => self.members.insert(id.to_owned(), member),
            None => self.members.remove(id),
        };
        self.former.entry(id.to_owned()).or_insert(former);
        self.endpoints = None;
    }

    /// Begins a new epoch if the members, the topics or the settings call for another assignment.
    pub(super) fn renew_epoch(&mut self, step: &Step<'_>) {
        let seen = Some((step.topics.version(), step.settings.clone()));
        if self.checked == seen {
            return;
        }
        (self.checked, self.endpoints) = (seen, None);
        self.layout = Layout::of(&self.topology, |name| Some(step.topics.get(name)?.partitions));
        let members = self.members.iter().fold(0_u64, |sum, (id, member)| sum.wrapping_add(identity(id, member)));
        let inputs_hash = hash((members, &self.layout.tasks, step.settings.standbys, &step.settings.tags)) as i64;
        if inputs_hash != self.epochs.inputs_hash {
            (self.epochs.epoch, self.epochs.inputs_hash) = (self.epochs.epoch.saturating_add(1), inputs_hash);
            let problem = self.layout.problem.as_ref().map(|status| &status.detail);
            tracing::info!(group = self.id, epoch = self.epochs.epoch, problem, "the streams group has a new epoch");
        }
    }

    /// Computes the targets for a new epoch, unless a delay holds them back.
    pub(super) fn assign_if_due(&mut self, step: &Step<'_>) {
        if self.epochs.assignment_epoch >= self.epochs.epoch || step.now_ms < self.assigns_ms {
            return;
        }
        let (mut stateful, mut stateless) = (Vec::new(), Vec::new());
        for ((subtopology, part), count) in (0..=u16::MAX).zip(&self.topology.subtopologies).zip(&self.layout.tasks) {
            let tasks = if part.changelogs.is_empty() { &mut stateless } else { &mut stateful };
            tasks.extend((0..*count).map(|partition| Task { subtopology, partition, is_standby: false }));
        }
        let indexes = self.subtopology_indexes();
        let candidates = self.members.iter().map(|(id, member)| {
            let tag = |key: &str| member.client_tags.iter().find(|tag| tag.key == key).map(|tag| tag.value.as_str());
            let offsets =
                self.sessions.get(id).into_iter().flat_map(|session| &session.task_offsets).filter_map(|one| {
                    let subtopology = *indexes.get(one.subtopology.as_str())?;
                    Some((Task { subtopology, partition: one.partition, is_standby: false }, one.offset))
                });
            let tags = step.settings.tags().map(tag).collect();
            Candidate { process: &member.process_id, tags, target: &member.target, offsets: offsets.collect() }
        });
        let standbys = usize::try_from(step.settings.standbys).unwrap_or(0);
        let targets = assign(&candidates.collect::<Vec<_>>(), stateful, stateless, standbys);
        let changed = self.members.iter().zip(targets).filter(|((_, member), target)| member.target != *target);
        let changed: Vec<_> =
            changed.map(|((id, member), target)| (id.clone(), Member { target, ..member.clone() })).collect();
        changed.into_iter().for_each(|(id, member)| self.put(&id, Some(member)));
        self.epochs.assignment_epoch = self.epochs.epoch;
        self.assigns_ms = step.after(step.settings.times.assignment_interval_ms);
    }

    pub(super) fn subtopology_indexes(&self) -> BTreeMap<&str, u16> {
        self.topology.subtopologies.iter().map(|part| part.id.as_str()).zip(0..=u16::MAX).collect()
    }

    /// Renews a member's session, and limits the time for which it may keep revoked tasks.
    pub(super) fn touch(&mut self, id: &str, step: &Step<'_>) {
        let Some(member) = self.members.get(id) else { return };
        let session = self.sessions.entry(id.to_owned()).or_default();
        session.ends_ms = step.after(step.settings.times.session_timeout_ms);
        let revoked_by_ms = session.revoked_by_ms.unwrap_or(step.after(member.rebalance_timeout_ms));
        session.revoked_by_ms = member.held.iter().any(|held| held.is_revoked).then_some(revoked_by_ms);
        self.wakes_ms = self.wakes_ms.min(session.deadline_ms());
    }

    /// Removes the members that are late. Those that were loaded from the log get a new session.
    pub(super) fn tick(&mut self, step: &Step<'_>) {
        self.sessions.retain(|id, _| self.members.contains_key(id));
        self.wakes_ms = u64::MAX;
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            match self.sessions.get(&id) {
                None => self.touch(&id, step),
                Some(session) if session.ends_ms <= step.now_ms => self.remove(&id, "its session expired"),
                Some(session) if session.deadline_ms() <= step.now_ms => {
                    self.remove(&id, "it did not give up its tasks in time")
                }
                Some(session) => self.wakes_ms = self.wakes_ms.min(session.deadline_ms()),
            }
        }
        if !self.is_dead {
            self.renew_epoch(step);
        }
    }

    pub(super) fn remove(&mut self, id: &str, reason: &str) {
        tracing::info!(group = self.id, member = id, reason, "a member leaves the streams group");
        self.put(id, None);
        self.epochs.shutdown_by.take_if(|_| self.members.is_empty());
    }
}

impl Session {
    fn deadline_ms(&self) -> u64 {
        self.ends_ms.min(self.revoked_by_ms.unwrap_or(u64::MAX))
    }
}

/// Hashes what the assignment depends on. A static member stays the same under a new member id.
fn identity(id: &str, member: &Member) -> u64 {
    hash((member.instance_id.as_deref().unwrap_or(id), &member.process_id, &member.client_tags))
}
