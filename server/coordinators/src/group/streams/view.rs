//! Describes a streams group, and validates its deletions, offset commits and offset fetches.

use tidemark_wire::streams::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology, EndpointPartitions, MemberTasks,
    PROTOCOL_TYPE, Subtopology, TaskIds, TopicPartitions,
    stored::{Member, Task},
};

use super::{
    assign,
    group::{Group, hash},
    reconcile::assigned,
};
use crate::group::{CommitOffsets, GroupError, ListedGroup};

/// `GroupKind` documents the methods that all types of groups have.
impl Group {
    fn state(&self) -> &'static str {
        match () {
            () if self.is_dead => "Dead",
            () if self.members.is_empty() => "Empty",
            () if self.layout.problem.is_some() => "NotReady",
            () if self.epochs.epoch > self.epochs.assignment_epoch => "Assigning",
            () if self.members.values().all(|member| self.is_reconciled(member)) => "Stable",
            () => "Reconciling",
        }
    }

    pub fn wakes_ms(&self) -> u64 {
        self.wakes_ms
    }

    pub fn is_unused(&self) -> bool {
        self.members.is_empty()
    }

    pub fn check_delete(&self) -> Result<(), GroupError> {
        if self.is_unused() { self.check_delete_offsets() } else { Err(GroupError::NonEmptyGroup) }
    }

    pub fn check_delete_offsets(&self) -> Result<(), GroupError> {
        if self.is_dead { Err(GroupError::GroupIdNotFound) } else { Ok(()) }
    }

    pub fn set_dead(&mut self, dead: bool) {
        self.is_dead = dead;
    }

    pub fn is_subscribed(&self, topic: &str) -> bool {
        !self.is_unused() && self.reader_of(topic).is_some()
    }

    pub fn listed(&self) -> ListedGroup {
        let (group_id, protocol_type) = (self.id.clone(), PROTOCOL_TYPE.to_owned());
        ListedGroup { group_id, protocol_type, state: self.state(), group_type: PROTOCOL_TYPE }
    }

    fn reader_of(&self, topic: &str) -> Option<u16> {
        self.topology.subtopologies.iter().position(|part| part.inputs().any(|name| name == topic))?.try_into().ok()
    }

    /// A member with an older epoch may commit for the tasks that it has run since then. This fences a stream thread that has
    /// lost its tasks, and lets the others commit during a rebalance.
    pub fn check_commit(&self, commit: &CommitOffsets) -> Result<(), GroupError> {
        let epoch = commit.generation_id;
        if self.is_dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if commit.needs_no_member(self.is_unused()) {
            return Ok(());
        }
        let member = self.members.get(&commit.member_id).ok_or(GroupError::UnknownMemberId)?;
        if commit.transaction.is_none() && !commit.supports_member_epochs {
            return Err(GroupError::UnsupportedVersion);
        }
        let has_run = |subtopology, partition| {
            let found =
                member.held.binary_search_by_key(&Task { subtopology, partition, is_standby: false }, |held| held.task);
            found.is_ok_and(|index| member.held[index].since_epoch <= epoch)
        };
        let has_run_all = || {
            commit.topics.iter().all(|topic| {
                self.reader_of(&topic.topic)
                    .is_some_and(|part| topic.partitions.iter().all(|one| has_run(part, one.partition)))
            })
        };
        if epoch == member.epoch || epoch < member.epoch && has_run_all() {
            Ok(())
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }

    /// Validates an offset fetch from a member or another client.
    pub fn check_fetch(&self, member_id: Option<&str>, member_epoch: i32) -> Result<(), GroupError> {
        match member_id.and_then(|id| self.members.get(id)) {
            None if member_id.is_none() && member_epoch < 0 => Ok(()),
            None => Err(GroupError::UnknownMemberId),
            Some(member) if member.epoch == member_epoch => Ok(()),
            Some(_) => Err(GroupError::StaleMemberEpoch),
        }
    }

    /// Groups the active or the standby tasks of a sorted list.
    fn by_subtopology(&self, tasks: impl Iterator<Item = Task>, is_standby: bool) -> Vec<(&Subtopology, Vec<i32>)> {
        let tasks: Vec<Task> = tasks.filter(|task| task.is_standby == is_standby).collect();
        let groups = tasks.chunk_by(|one, other| one.subtopology == other.subtopology).filter_map(|tasks| {
            let part = self.topology.subtopologies.get(usize::from(tasks[0].subtopology))?;
            Some((part, tasks.iter().map(|task| task.partition).collect()))
        });
        groups.collect()
    }

    pub(super) fn named_tasks(&self, tasks: impl Iterator<Item = Task> + Clone) -> MemberTasks {
        let [active, standby] = [(tasks.clone(), false), (tasks, true)].map(|(tasks, is_standby)| {
            let groups = self.by_subtopology(tasks, is_standby).into_iter();
            groups.map(|(part, partitions)| TaskIds { subtopology: part.id.clone(), partitions }).collect()
        });
        MemberTasks { active, standby, warmup: Vec::new() }
    }

    /// Returns the version of the endpoints, and the endpoints unless the member has that version. The version is a hash,
    /// because a counter would begin again with each coordinator.
    pub(super) fn endpoints_since(&mut self, known: i32) -> (i32, Option<Vec<EndpointPartitions>>) {
        let endpoints = self.endpoints.take().unwrap_or_else(|| {
            let all: Vec<_> = self.members.values().filter_map(|member| self.endpoint(member)).collect();
            (if all.is_empty() { 0 } else { (hash(&all) >> 33).max(1) as i32 }, all)
        });
        let (version, all) = self.endpoints.insert(endpoints);
        (*version, (*version != known).then(|| all.clone()))
    }

    fn endpoint(&self, member: &Member) -> Option<EndpointPartitions> {
        let endpoint = member.endpoint.clone()?;
        let [active, standby] = [false, true].map(|is_standby| {
            let mut topics = Vec::new();
            for (part, tasks) in self.by_subtopology(assigned(member), is_standby) {
                topics.extend(part.inputs().filter_map(|topic| {
                    let count = self.layout.partitions.get(topic)?;
                    let partitions: Vec<i32> = tasks.iter().copied().filter(|partition| partition < count).collect();
                    (!partitions.is_empty()).then(|| TopicPartitions { topic: topic.to_owned(), partitions })
                }));
            }
            topics
        });
        Some(EndpointPartitions { endpoint, active, standby })
    }

    pub(super) fn described(&self) -> DescribedGroup {
        let subtopologies = self.topology.subtopologies.iter().map(|part| DescribedSubtopology {
            id: part.id.clone(),
            source_topics: part.source_topics.clone(),
            repartition_sinks: part.repartition_sinks.clone(),
            changelogs: part.changelogs.iter().map(|topic| self.layout.sized(topic)).collect(),
            repartition_sources: part.repartition_sources.iter().map(|topic| self.layout.sized(topic)).collect(),
        });
        DescribedGroup {
            group_id: self.id.clone(),
            state: self.state().to_owned(),
            epoch: self.epochs.epoch,
            // An empty group has nothing to assign.
            assignment_epoch: if self.members.is_empty() { self.epochs.epoch } else { self.epochs.assignment_epoch },
            topology: Some(DescribedTopology {
                epoch: self.topology.epoch,
                subtopologies: Some(subtopologies.collect()),
            }),
            members: self.members.iter().map(|(id, member)| self.described_member(id, member.clone())).collect(),
            assignor: Some(assign::NAME.to_owned()),
            ..DescribedGroup::default()
        }
    }

    fn described_member(&self, id: &str, member: Member) -> DescribedMember {
        let offsets =
            self.sessions.get(id).map(|session| (session.task_offsets.clone(), session.task_end_offsets.clone()));
        let (task_offsets, task_end_offsets) = offsets.unwrap_or_default();
        DescribedMember {
            assigned: self.named_tasks(assigned(&member)),
            target: self.named_tasks(member.target.iter().copied()),
            member_id: id.to_owned(),
            member_epoch: member.epoch,
            instance_id: member.instance_id,
            rack_id: member.rack_id,
            client_id: member.client_id,
            client_host: member.client_host,
            topology_epoch: member.topology_epoch,
            process_id: member.process_id,
            endpoint: member.endpoint,
            client_tags: member.client_tags,
            task_offsets,
            task_end_offsets,
            is_classic: false,
        }
    }
}
