//! Handles StreamsGroupHeartbeat, with which a member joins, stays and leaves.

use std::{collections::BTreeSet, sync::Arc};

use tidemark_wire::streams::{
    Status, StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response, Topology,
    stored::{Member, Task},
};

use super::{
    error::StreamsError,
    group::{Group, Step},
    reconcile::assigned,
};
use crate::group::{GroupError, LEAVES, LEAVES_FOR_NOW};

/// These are the values of Kafka, which has no public settings for them.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
const RECOVERY_LAG: i64 = 10_000;

/// A heartbeat whose fields fit its epoch.
#[derive(Debug, Clone, Default)]
#[doc(hidden)]
pub struct StreamsHeartbeat {
    pub request: Request,
    pub client_id: String,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub client_host: String,
}

impl Group {
    /// After an error, the caller must revert the changes.
    pub(super) fn heartbeat(
        &mut self,
        heartbeat: &StreamsHeartbeat,
        step: &Step<'_>,
    ) -> Result<Response, StreamsError> {
        let (request, id) = (&heartbeat.request, &heartbeat.request.member_id);
        if self.is_dead {
            return Err(GroupError::CoordinatorNotAvailable.into());
        }
        let member = match &request.topology {
            Some(topology) => self.admit(request, topology, step)?,
            None => self.known(request)?.clone(),
        };
        if request.shuts_down {
            self.epochs.shutdown_by.get_or_insert_with(|| id.clone());
        }
        if matches!(request.member_epoch, LEAVES | LEAVES_FOR_NOW) {
            return Ok(self.leave(request, member, step));
        }
        let (owned, before) = (self.owned(request)?, assigned(&member).collect::<BTreeSet<Task>>());
        // The previous epoch is valid too, because the last response may have been lost.
        let has_missed_response = request.member_epoch == member.previous_epoch
            && request.member_epoch < member.epoch
            && owned.as_ref().is_some_and(|owned| owned.is_subset(&member.held.iter().map(|held| held.task).collect()));
        if ![0, member.epoch].contains(&request.member_epoch) && !has_missed_response {
            return Err(GroupError::FencedMemberEpoch.into());
        }
        self.put(id, Some(updated(member, heartbeat)));
        let session = self.sessions.entry(id.clone()).or_default();
        request.task_offsets.iter().for_each(|offsets| session.task_offsets.clone_from(offsets));
        request.task_end_offsets.iter().for_each(|offsets| session.task_end_offsets.clone_from(offsets));
        self.renew_epoch(step);
        self.assign_if_due(step);
        // A member learns its epoch before it gets another, so that a second lost response does not fence it.
        if !has_missed_response || request.member_epoch == 0 {
            self.reconcile(id, owned.as_ref());
        }
        self.touch(id, step);

        let (endpoints_epoch, endpoints) = self.endpoints_since(request.endpoints_epoch);
        let member = self.members.get(id).ok_or(GroupError::UnknownMemberId)?;
        // A member reports its tasks after each failed heartbeat, so this also repeats an assignment that was lost.
        let differs = |tasks: &BTreeSet<Task>| assigned(member).ne(tasks.iter().copied());
        let tasks = (request.member_epoch == 0 || differs(&before) || owned.as_ref().is_some_and(differs))
            .then(|| self.named_tasks(assigned(member)));
        let (active_tasks, standby_tasks) = tasks.map(|tasks| (tasks.active, tasks.standby)).unzip();
        Ok(Response {
            member_id: id.clone(),
            member_epoch: member.epoch,
            heartbeat_interval_ms: step.settings.times.heartbeat_interval_ms,
            task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
            recovery_lag: RECOVERY_LAG,
            status: Some(self.status(member, step)),
            warmup_tasks: active_tasks.is_some().then(Vec::new),
            active_tasks,
            standby_tasks,
            endpoints_epoch,
            endpoints,
            ..Response::default()
        })
    }

    /// Returns the state with which a member joins. A static member takes over that of its previous id.
    fn admit(&mut self, request: &Request, topology: &Topology, step: &Step<'_>) -> Result<Member, StreamsError> {
        if self.members.is_empty() {
            self.assigns_ms = step.after(step.settings.initial_delay_ms);
            if *self.topology != *topology {
                (self.topology, self.checked) = (Arc::new(topology.clone()), None);
            }
        } else if topology.epoch >= self.topology.epoch && *self.topology != *topology {
            return Err(StreamsError::InvalidRequest(
                "The other members of the group run another topology. Stop them, wait until the group is empty, and start again.",
            ));
        }
        let known = match self.static_member(request).map(|(id, member)| (id.clone(), member.clone())) {
            Some((id, member)) if member.epoch == LEAVES_FOR_NOW => {
                self.put(&id, None);
                Some(Member { epoch: 0, ..member })
            }
            Some((id, _)) if id != request.member_id => return Err(GroupError::UnreleasedInstanceId.into()),
            _ => self.members.get(&request.member_id).cloned(),
        };
        if known.is_none() && self.members.len() as i64 >= i64::from(step.group_size_max) {
            return Err(GroupError::GroupMaxSizeReached.into());
        }
        tracing::info!(group = self.id, member = request.member_id, "a member joins the streams group");
        let instance_id = request.instance_id.clone();
        Ok(Member { instance_id, topology_epoch: topology.epoch, endpoint: None, ..known.unwrap_or_default() })
    }

    fn static_member(&self, request: &Request) -> Option<(&String, &Member)> {
        request.instance_id.as_ref()?;
        let mut own_first = self.members.get_key_value(&request.member_id).into_iter().chain(&self.members);
        own_first.find(|(_, member)| member.instance_id == request.instance_id)
    }

    fn known(&self, request: &Request) -> Result<&Member, GroupError> {
        match self.static_member(request) {
            Some((id, _)) if *id != request.member_id => Err(GroupError::FencedInstanceId),
            None if request.instance_id.is_some() => Err(GroupError::UnknownMemberId),
            _ => self.members.get(&request.member_id).ok_or(GroupError::UnknownMemberId),
        }
    }

    /// A static member that will return keeps its tasks until its session expires.
    fn leave(&mut self, request: &Request, mut member: Member, step: &Step<'_>) -> Response {
        let (member_id, member_epoch) = (request.member_id.clone(), request.member_epoch);
        if member_epoch == LEAVES_FOR_NOW {
            member.held.retain(|held| !held.is_revoked);
            self.put(&member_id, Some(Member { epoch: LEAVES_FOR_NOW, ..member }));
            self.touch(&member_id, step);
            self.epochs.shutdown_by.take_if(|_| self.members.values().all(|member| member.epoch == LEAVES_FOR_NOW));
        } else {
            self.remove(&member_id, "it has stopped");
            self.renew_epoch(step);
        }
        Response { member_id, member_epoch, recovery_lag: -1, status: Some(Vec::new()), ..Response::default() }
    }

    /// Returns the tasks that the member reports, if it reports any.
    fn owned(&self, request: &Request) -> Result<Option<BTreeSet<Task>>, StreamsError> {
        let (Some(active), Some(standby)) = (&request.active_tasks, &request.standby_tasks) else { return Ok(None) };
        let (indexes, mut owned) = (self.subtopology_indexes(), BTreeSet::new());
        for (ids, is_standby) in active.iter().map(|ids| (ids, false)).chain(standby.iter().map(|ids| (ids, true))) {
            let unknown = StreamsError::InvalidRequest("The member has a task of a subtopology that the group lacks.");
            let subtopology = *indexes.get(ids.subtopology.as_str()).ok_or(unknown)?;
            owned.extend(ids.partitions.iter().map(|&partition| Task { subtopology, partition, is_standby }));
        }
        Ok(Some(owned))
    }

    fn status(&self, member: &Member, step: &Step<'_>) -> Vec<Status> {
        let status = |code, detail: String| Status { code, detail };
        let stale = (member.topology_epoch < self.topology.epoch)
            .then(|| status(Status::STALE_TOPOLOGY, "The group has a newer topology than this member.".into()));
        let delayed = (self.epochs.assignment_epoch < self.epochs.epoch).then(|| {
            status(Status::ASSIGNMENT_DELAYED, "The group waits for more members before it assigns tasks.".into())
        });
        let shutdown = self.epochs.shutdown_by.as_ref().map(|id| {
            status(Status::SHUTDOWN_APPLICATION, format!("Member {id} has failed, and has asked all members to stop."))
        });
        let untagged =
            step.settings.tags().find(|key| member.client_tags.iter().all(|tag| tag.key != *key)).map(|key| {
                status(
                    Status::MISSING_CLIENT_TAGS,
                    format!("The group spreads its standby tasks by a tag. Set client.tag.{key}."),
                )
            });
        [stale, delayed, self.layout.problem.clone(), untagged, shutdown].into_iter().flatten().collect()
    }
}

fn updated(member: Member, StreamsHeartbeat { request, client_id, client_host }: &StreamsHeartbeat) -> Member {
    Member {
        rack_id: request.rack_id.clone().or(member.rack_id),
        client_id: client_id.clone(),
        client_host: client_host.clone(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms)
            .filter(|ms| *ms != -1)
            .unwrap_or(member.rebalance_timeout_ms),
        process_id: request.process_id.clone().unwrap_or(member.process_id),
        endpoint: request.endpoint.clone().or(member.endpoint),
        client_tags: request.client_tags.clone().unwrap_or(member.client_tags),
        ..member
    }
}
