//! The state of a classic group and its transitions. `join`, `sync` and `leave` handle requests, and `deadlines`
//! handles timeouts.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;

use super::{
    effects::{CurrentTime, Step, StoreId, Token, UNASSIGNED},
    member::{Member, distinct},
    protocols::{CONSUMER, ProtocolSupport, subscribed},
    stored::PendingStore,
};
use crate::group::{
    error::GroupError,
    message::{GroupState, JoinGroup},
};

/// A group and its members.
#[derive(Debug)]
pub struct Group {
    pub(super) id: String,
    pub(super) state: GroupState,
    /// The group was empty before this rebalance, so the initial rebalance delay applies.
    pub(super) was_empty: bool,
    /// The time of the last state change, in milliseconds since 1970.
    pub(super) state_since_ms: Option<i64>,
    pub(super) protocol_type: Option<String>,
    pub(super) protocol_name: Option<String>,
    pub(super) generation_id: i32,
    pub(super) leader: Option<String>,
    pub(super) members: BTreeMap<String, Member>,
    /// The member ids of static members, by instance id.
    pub(super) statics: HashMap<String, String>,
    /// The member ids that were issued but have not joined yet, with their expiry times.
    pub(super) pending_joins: BTreeMap<String, u64>,
    /// The members of this generation that have not sent SyncGroup yet.
    pub(super) pending_syncs: HashSet<String>,
    /// The number of members that are waiting for a JoinGroup response.
    pub(super) joining: usize,
    pub(super) supported: ProtocolSupport,
    /// The topics that the consumers subscribe to, if known.
    pub(super) subscribed: Option<HashSet<String>>,
    pub(super) join_deadline: Option<JoinDeadline>,
    /// The deadline for members to send SyncGroup.
    pub(super) sync_ends_ms: Option<u64>,
    pub(super) storing: Vec<PendingStore>,
    pub(super) next_store: u64,
    /// The earliest possible deadline.
    pub(super) wakes_ms: u64,
}

/// When a rebalance completes even if members are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinDeadline {
    /// The initial delay of an empty group, which is extended while new members arrive.
    Initial {
        at_ms: u64,
        /// The length of the current delay.
        delay_ms: u64,
        /// By how much the delay may still be extended.
        remaining_ms: u64,
        /// Another member joined during the current delay.
        grew: bool,
    },
    /// The deadline for the previous generation's members to rejoin.
    Rejoin { at_ms: u64 },
}

impl Group {
    /// A group without members.
    pub fn new(id: &str, now: CurrentTime) -> Self {
        Self {
            id: id.to_owned(),
            state: GroupState::Empty,
            was_empty: false,
            state_since_ms: Some(now.wall_ms),
            protocol_type: None,
            protocol_name: None,
            generation_id: 0,
            leader: None,
            members: BTreeMap::new(),
            statics: HashMap::new(),
            pending_joins: BTreeMap::new(),
            pending_syncs: HashSet::new(),
            joining: 0,
            supported: ProtocolSupport::default(),
            subscribed: None,
            join_deadline: None,
            sync_ends_ms: None,
            storing: Vec::new(),
            next_store: 0,
            wakes_ms: u64::MAX,
        }
    }

    pub(super) fn transition(&mut self, state: GroupState, now: CurrentTime) {
        self.was_empty = self.state == GroupState::Empty;
        self.state = state;
        self.state_since_ms = Some(now.wall_ms);
    }

    pub(super) fn wake_by(&mut self, at_ms: u64) {
        self.wakes_ms = self.wakes_ms.min(at_ms);
    }

    pub(super) fn next_store_id(&mut self) -> StoreId {
        self.next_store += 1;
        StoreId(self.next_store)
    }

    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(super) fn all_joined(&self) -> bool {
        self.members.len() == self.joining && self.pending_joins.is_empty()
    }

    pub(super) fn is_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// The largest rebalance timeout of any member.
    pub(super) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0)
    }

    pub(super) fn supports(&self, protocol_type: &str, protocols: &[(String, Bytes)]) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type) && self.supported.any_common(protocols, self.members.len())
    }

    /// Validates a member id and its instance id.
    pub(super) fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), GroupError> {
        if let Some(instance_id) = instance_id {
            match self.statics.get(instance_id) {
                None => return Err(GroupError::UnknownMemberId),
                Some(known) if known != member_id => return Err(GroupError::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) { Ok(()) } else { Err(GroupError::UnknownMemberId) }
    }

    /// Adds a member. With a token, it waits for the next generation.
    pub(super) fn add(&mut self, mut member: Member, protocol_type: &str, token: Option<Token>) {
        if let Some(instance_id) = &member.instance_id {
            self.statics.insert(instance_id.clone(), member.id.clone());
        }
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.to_owned());
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.supported.add(&member.protocols);
        self.joining += usize::from(token.is_some());
        member.joining = token;
        self.pending_joins.remove(&member.id);
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member or a pending member id. Its waiting requests must already be answered.
    pub(super) fn remove(&mut self, member_id: &str) {
        if let Some(member) = self.members.remove(member_id) {
            self.supported.remove(&member.protocols);
            self.joining -= usize::from(member.joining.is_some());
            if let Some(instance_id) = &member.instance_id {
                self.statics.remove(instance_id);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_joins.remove(member_id);
        self.pending_syncs.remove(member_id);
    }

    /// Fails a member's waiting requests and removes it. The client may not know its id yet, so it is told to join as a
    /// new member.
    pub(super) fn evict(&mut self, member_id: &str, step: &mut Step<'_>) {
        if let Some(member) = self.members.get_mut(member_id) {
            let (joining, syncing) = (member.joining.take(), member.syncing.take());
            self.joining -= usize::from(joining.is_some());
            if let Some(token) = joining {
                step.refuse_join(token, GroupError::UnknownMemberId, "");
            }
            if let Some(token) = syncing {
                step.sync(token, Err(GroupError::UnknownMemberId));
            }
        }
        self.remove(member_id);
    }

    /// Updates a rejoining member, which then waits for the next generation.
    pub(super) fn update(&mut self, request: JoinGroup, member_id: &str, token: Token, step: &mut Step<'_>) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        self.supported.remove(&member.protocols);
        member.protocols = distinct(request.protocols);
        self.supported.add(&member.protocols);
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        member.session_timeout_ms = request.session_timeout_ms;
        match member.joining.replace(token) {
            // The client has retried, and is probably no longer waiting for the first response.
            Some(before) => step.refuse_join(before, GroupError::RebalanceInProgress, member_id),
            None => self.joining += 1,
        }
    }

    /// Renews a member's session.
    pub(super) fn touch(&mut self, member_id: &str, step: &Step<'_>) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        let ends_ms = step.after(member.session_timeout_ms);
        member.session_ends_ms = Some(ends_ms);
        self.wake_by(ends_ms);
    }

    /// Starts a rebalance, or completes the current one if all members have joined.
    pub(super) fn rebalance_or_complete(&mut self, reason: &str, step: &mut Step<'_>) {
        match self.state {
            GroupState::Empty | GroupState::CompletingRebalance | GroupState::Stable => self.rebalance(reason, step),
            GroupState::PreparingRebalance => self.complete_if_joined(step),
            GroupState::Dead => {}
        }
    }

    pub(super) fn rebalance(&mut self, reason: &str, step: &mut Step<'_>) {
        if self.state == GroupState::CompletingRebalance {
            self.withdraw(GroupError::RebalanceInProgress, step);
        }
        self.pending_syncs.clear();
        self.sync_ends_ms = None;
        tracing::info!(group = self.id, generation = self.generation_id, reason, "the group is rebalancing");
        let is_initial = self.state == GroupState::Empty;
        self.transition(GroupState::PreparingRebalance, step.now);
        if is_initial {
            let delay_ms = u64::try_from(step.config.initial_rebalance_delay_ms).unwrap_or(0);
            let longest_ms = u64::try_from(self.rebalance_timeout_ms()).unwrap_or(0);
            let (at_ms, remaining_ms) = (step.now.mono_ms + delay_ms, longest_ms.saturating_sub(delay_ms));
            self.join_deadline = Some(JoinDeadline::Initial { at_ms, delay_ms, remaining_ms, grew: false });
            self.wake_by(at_ms);
        } else if self.all_joined() {
            self.complete_join(step);
        } else {
            self.await_rejoins(step);
        }
    }

    pub(super) fn await_rejoins(&mut self, step: &Step<'_>) {
        let at_ms = step.after(self.rebalance_timeout_ms());
        self.join_deadline = Some(JoinDeadline::Rejoin { at_ms });
        self.wake_by(at_ms);
    }

    /// Completes the rebalance if all members have joined. The initial rebalance still waits for its delay.
    pub(super) fn complete_if_joined(&mut self, step: &mut Step<'_>) {
        if self.state == GroupState::PreparingRebalance && !self.was_empty && self.all_joined() {
            self.complete_join(step);
        }
    }

    /// Discards undelivered assignments and fails the waiting SyncGroup requests.
    pub(super) fn withdraw(&mut self, error: GroupError, step: &mut Step<'_>) {
        let mut notified = Vec::new();
        for member in self.members.values_mut() {
            member.assignment = UNASSIGNED;
            if let Some(token) = member.syncing.take() {
                step.sync(token, Err(error));
                notified.push(member.id.clone());
            }
        }
        notified.iter().for_each(|member_id| self.touch(member_id, step));
    }

    pub(super) fn note_subscriptions(&mut self) {
        self.subscribed = match (&self.protocol_name, self.is_consumers()) {
            (_, false) => None,
            (_, true) if self.members.is_empty() => Some(HashSet::new()),
            (Some(protocol), true) => subscribed(self.members.values(), protocol),
            (None, true) => None,
        };
    }
}
