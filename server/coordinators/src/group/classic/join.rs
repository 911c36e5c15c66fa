//! Handles JoinGroup for new, rejoining and static members, and completes the join phase. `sync` handles the next
//! phase.

use super::{
    effects::{Step, Token},
    group::{Group, JoinDeadline},
    member::Member,
    protocols::bytes_of,
    stored::{StaticMember, StorePurpose},
};
use crate::group::{
    error::GroupError,
    message::{GroupState, JoinGroup, JoinResponse, JoinedMember},
};

/// The timeout for a new member. It cannot send heartbeats until the rebalance gives it an id, so a dead one stays
/// unnoticed for this long.
const NEW_MEMBER_JOIN_TIMEOUT_MS: u64 = 5 * 60 * 1000;
/// The maximum number of issued but unused member ids, in addition to the group's members.
const PENDING_JOINS_MAX: usize = 10_000;
/// The limit on the members' metadata for all protocols, as a multiple of the maximum record size. The metadata for the
/// selected protocol must fit into one record, or the group never becomes stable.
const METADATA_RECORDS_MAX: usize = 8;

impl Group {
    /// Handles JoinGroup. `new_id` generates the suffix of a new member id.
    pub fn join(&mut self, request: JoinGroup, token: Token, new_id: impl FnOnce() -> String, step: &mut Step<'_>) {
        if !self.accepts(&request.member_id, step) {
            self.remove(&request.member_id);
            return step.refuse_join(token, GroupError::GroupMaxSizeReached, "");
        }
        let refused = match self.state {
            _ if !self.metadata_fits(&request, step) => Some(GroupError::GroupMaxSizeReached),
            GroupState::Dead => Some(GroupError::CoordinatorNotAvailable),
            _ if !self.supports(&request.protocol_type, &request.protocols) => {
                Some(GroupError::InconsistentGroupProtocol)
            }
            _ => None,
        };
        if let Some(error) = refused {
            return step.refuse_join(token, error, &request.member_id);
        }
        if request.member_id.is_empty() {
            let name = request.group_instance_id.as_deref().unwrap_or(&request.client_id);
            let member_id = format!("{name}-{}", new_id());
            self.join_new(request, member_id, token, step);
        } else {
            self.join_known(request, token, step);
        }
    }

    /// Whether the group size limit allows this member. After the limit is lowered, the last members to rejoin are
    /// rejected.
    fn accepts(&self, member_id: &str, step: &Step<'_>) -> bool {
        let max = usize::try_from(step.config.group_size_max).unwrap_or(0);
        match self.state {
            GroupState::Empty => self.pending_joins.len() < PENDING_JOINS_MAX,
            GroupState::Dead => true,
            GroupState::PreparingRebalance => {
                self.members.get(member_id).is_some_and(|member| member.joining.is_some()) || self.joining < max
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                self.members.contains_key(member_id) || self.members.len() < max
            }
        }
    }

    /// Whether the group's protocol metadata stays within its limit with this member.
    fn metadata_fits(&self, request: &JoinGroup, step: &Step<'_>) -> bool {
        let known = request.group_instance_id.as_ref().and_then(|instance_id| self.statics.get(instance_id));
        let before = self.members.get(known.unwrap_or(&request.member_id));
        let before = before.map_or(0, |member| bytes_of(&member.protocols));
        let bytes = self.supported.bytes - before + bytes_of(&request.protocols);
        bytes <= METADATA_RECORDS_MAX * step.config.batch_bytes_max
    }

    fn join_new(&mut self, request: JoinGroup, member_id: String, token: Token, step: &mut Step<'_>) {
        let known = request.group_instance_id.as_ref().and_then(|instance_id| self.statics.get(instance_id).cloned());
        match known {
            Some(old_id) => self.replace_static_member(request, &old_id, member_id, token, step),
            None if request.group_instance_id.is_none() && request.requires_known_member_id => {
                if self.pending_joins.len() >= PENDING_JOINS_MAX {
                    return step.refuse_join(token, GroupError::GroupMaxSizeReached, "");
                }
                let at_ms = step.after(request.session_timeout_ms);
                self.pending_joins.insert(member_id.clone(), at_ms);
                self.wake_by(at_ms);
                step.refuse_join(token, GroupError::MemberIdRequired, &member_id);
            }
            None => self.enter(request, member_id, token, step),
        }
    }

    /// Adds a new member to the group.
    fn enter(&mut self, request: JoinGroup, member_id: String, token: Token, step: &mut Step<'_>) {
        if let (GroupState::PreparingRebalance, Some(JoinDeadline::Initial { grew, .. })) =
            (self.state, &mut self.join_deadline)
        {
            *grew = true;
        }
        let (protocol_type, reason) = (request.protocol_type.clone(), reason(&request));
        let ends_ms = step.now.mono_ms + NEW_MEMBER_JOIN_TIMEOUT_MS;
        let mut member = Member::joining(request, member_id);
        member.session_ends_ms = Some(ends_ms);
        self.add(member, &protocol_type, Some(token));
        self.wake_by(ends_ms);
        self.rebalance_or_complete(&format!("a new member joined; {reason}"), step);
    }

    fn join_known(&mut self, request: JoinGroup, token: Token, step: &mut Step<'_>) {
        let member_id = request.member_id.clone();
        // Only dynamic members have pending ids.
        if request.group_instance_id.is_none() && self.pending_joins.contains_key(&member_id) {
            return self.enter(request, member_id, token, step);
        }
        if let Err(error) = self.check_member(&member_id, request.group_instance_id.as_deref()) {
            return step.refuse_join(token, error, &member_id);
        }
        let same = self.members.get(&member_id).is_some_and(|member| member.protocols == request.protocols);
        let leads = self.is_leader(&member_id);
        match self.state {
            // The member missed the response for this generation, so send it again.
            GroupState::CompletingRebalance if same => {
                let members = if leads { self.joined_members() } else { Vec::new() };
                let joined = self.joined(&member_id, members);
                step.join(token, Ok(joined));
            }
            GroupState::Stable if same && !leads => {
                let joined = self.joined(&member_id, Vec::new());
                step.join(token, Ok(joined));
            }
            // A rejoining leader triggers a rebalance, because the inputs of its assignment may have changed.
            GroupState::PreparingRebalance | GroupState::CompletingRebalance | GroupState::Stable => {
                let reason = format!("member {member_id} rejoined; {}", reason(&request));
                self.update(request, &member_id, token, step);
                self.rebalance_or_complete(&reason, step);
            }
            GroupState::Empty | GroupState::Dead => step.refuse_join(token, GroupError::UnknownMemberId, &member_id),
        }
    }

    /// Handles a static member that rejoins with a new id, and fences the requests of its old id.
    fn replace_static_member(
        &mut self,
        request: JoinGroup,
        old_id: &str,
        new_id: String,
        token: Token,
        step: &mut Step<'_>,
    ) {
        let leader_before = self.leader.clone().unwrap_or_default();
        let Some(former) = self.rename(old_id, &new_id, step) else { return };
        let reason = format!("static member {new_id} rejoined; {}", reason(&request));
        let supports_skipping = request.supports_skipping_assignment;
        self.update(request, &new_id, token, step);
        self.touch(&new_id, step);
        match self.state {
            GroupState::Stable if self.supported.choose(self.members.values()) == self.protocol_name => {
                let place = StaticMember { new_id, former: Box::new(former), leader_before, supports_skipping };
                let assignments = self.assignments();
                self.store(&assignments, StorePurpose::StaticMember(place), step);
            }
            // The leader may know only the old id and would assign partitions to that.
            GroupState::Stable | GroupState::CompletingRebalance => self.rebalance(&reason, step),
            _ => self.complete_if_joined(step),
        }
    }

    /// Changes a member's id, keeping its state and leadership. Returns the previous member.
    pub(super) fn rename(&mut self, old_id: &str, new_id: &str, step: &mut Step<'_>) -> Option<Member> {
        let mut member = self.members.remove(old_id)?;
        let (joining, syncing) = (member.joining.take(), member.syncing.take());
        self.joining -= usize::from(joining.is_some());
        if let Some(token) = joining {
            step.refuse_join(token, GroupError::FencedInstanceId, old_id);
        }
        if let Some(token) = syncing {
            step.sync(token, Err(GroupError::FencedInstanceId));
        }
        if self.is_leader(old_id) {
            self.leader = Some(new_id.to_owned());
        }
        if self.pending_syncs.remove(old_id) {
            self.pending_syncs.insert(new_id.to_owned());
        }
        if let Some(instance_id) = &member.instance_id {
            self.statics.insert(instance_id.clone(), new_id.to_owned());
        }
        let former = member.clone();
        member.id = new_id.to_owned();
        self.members.insert(new_id.to_owned(), member);
        Some(former)
    }

    /// Completes the join phase: removes the dynamic members that did not rejoin, and starts the next generation.
    pub(super) fn complete_join(&mut self, step: &mut Step<'_>) {
        self.join_deadline = None;
        let late = self.members.values().filter(|member| member.joining.is_none() && member.instance_id.is_none());
        let late: Vec<String> = late.map(|member| member.id.clone()).collect();
        late.iter().for_each(|member_id| self.evict(member_id, step));
        if !self.members.is_empty() && !self.elect_joined_leader() {
            // No member has rejoined and only static ones remain. Wait until their sessions expire.
            return self.await_rejoins(step);
        }
        self.generation_id = self.generation_id.saturating_add(1);
        self.pending_syncs.clear();
        if self.members.is_empty() {
            self.protocol_name = None;
            self.note_subscriptions();
            self.transition(GroupState::Empty, step.now);
            tracing::info!(group = self.id, generation = self.generation_id, "the group is now empty");
            return self.store(&std::collections::HashMap::new(), StorePurpose::Empty, step);
        }
        self.protocol_name = self.supported.choose(self.members.values());
        self.note_subscriptions();
        self.transition(GroupState::CompletingRebalance, step.now);
        self.announce(step);
    }

    /// Sends the JoinGroup responses for the new generation. Each member must then send SyncGroup.
    fn announce(&mut self, step: &mut Step<'_>) {
        let (generation, members) = (self.generation_id, self.members.len());
        tracing::info!(group = self.id, generation, members, "the group has a new generation");
        let mut for_leader = self.joined_members();
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for member_id in ids {
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            member.is_new = false;
            if let Some(token) = member.joining.take() {
                let all = if self.is_leader(&member_id) { std::mem::take(&mut for_leader) } else { Vec::new() };
                let joined = self.joined(&member_id, all);
                step.join(token, Ok(joined));
            }
            self.touch(&member_id, step);
            self.pending_syncs.insert(member_id);
        }
        self.joining = 0;
        let at_ms = step.after(self.rebalance_timeout_ms());
        self.sync_ends_ms = Some(at_ms);
        self.wake_by(at_ms);
    }

    /// Keeps the leader if it has rejoined, and otherwise picks the first member that has. Returns false if none has.
    fn elect_joined_leader(&mut self) -> bool {
        let has_come = |id: &String| self.members.get(id).is_some_and(|member| member.joining.is_some());
        if self.leader.as_ref().is_some_and(has_come) {
            return true;
        }
        let mut come = self.members.values().filter(|member| member.joining.is_some());
        match come.next().map(|member| member.id.clone()) {
            Some(member_id) => {
                tracing::info!(
                    group = self.id,
                    leader = member_id,
                    "the group leader did not rejoin in time; elected another member"
                );
                self.leader = Some(member_id);
                true
            }
            None => false,
        }
    }

    pub(super) fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol_name.as_deref().unwrap_or_default();
        self.members.values().map(|member| member.as_joined(protocol)).collect()
    }

    pub(super) fn joined(&self, member_id: &str, members: Vec<JoinedMember>) -> JoinResponse {
        JoinResponse {
            generation_id: self.generation_id,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            member_id: member_id.to_owned(),
            members,
        }
    }
}

fn reason(request: &JoinGroup) -> String {
    format!("client reason: {}", request.reason.as_deref().unwrap_or("not provided"))
}
