//! The timeouts of a classic group: sessions, rebalances, syncs and writes.

use super::{
    effects::Step,
    group::{Group, JoinDeadline},
};
use crate::group::message::GroupState;

impl Group {
    /// The earliest possible deadline, or [`u64::MAX`] if there is none.
    pub fn wakes_ms(&self) -> u64 {
        self.wakes_ms
    }

    /// Handles the deadlines that have expired.
    pub fn tick(&mut self, step: &mut Step<'_>) {
        if self.wakes_ms <= step.now.mono_ms {
            self.expire_stores(step);
            self.end_rebalance(step);
            self.end_sync(step);
            self.end_sessions(step);
            self.wakes_ms = self.next_deadline();
        }
    }

    fn next_deadline(&self) -> u64 {
        let sessions = self.members.values().filter_map(|member| member.session_ends_ms);
        let pending = self.pending_joins.values().copied();
        let join = self.join_deadline.map(|deadline| match deadline {
            JoinDeadline::Initial { at_ms, .. } | JoinDeadline::Rejoin { at_ms } => at_ms,
        });
        let rest = join.into_iter().chain(self.sync_ends_ms).chain(self.next_store_deadline());
        sessions.chain(pending).chain(rest).min().unwrap_or(u64::MAX)
    }

    fn end_rebalance(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.mono_ms;
        match self.join_deadline {
            Some(JoinDeadline::Initial { at_ms, delay_ms, remaining_ms, grew: true })
                if at_ms <= now_ms && remaining_ms > 0 =>
            {
                let longest_ms = u64::try_from(step.config.initial_rebalance_delay_ms).unwrap_or(0);
                let next_ms = longest_ms.min(remaining_ms);
                self.join_deadline = Some(JoinDeadline::Initial {
                    at_ms: now_ms + next_ms,
                    delay_ms: next_ms,
                    remaining_ms: remaining_ms.saturating_sub(delay_ms),
                    grew: false,
                });
            }
            Some(JoinDeadline::Initial { at_ms, .. } | JoinDeadline::Rejoin { at_ms }) if at_ms <= now_ms => {
                self.join_deadline = None;
                self.complete_join(step);
            }
            _ => {}
        }
    }

    /// Removes the members that did not send SyncGroup in time.
    fn end_sync(&mut self, step: &mut Step<'_>) {
        if self.sync_ends_ms.is_none_or(|at_ms| at_ms > step.now.mono_ms) {
            return;
        }
        self.sync_ends_ms = None;
        let late: Vec<String> = self.pending_syncs.drain().collect();
        if late.is_empty() {
            return;
        }
        tracing::info!(group = self.id, members = late.len(), "members did not send SyncGroup in time");
        late.iter().for_each(|member_id| self.evict(member_id, step));
        self.rebalance_or_complete("members did not send SyncGroup in time", step);
    }

    fn end_sessions(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.mono_ms;
        let ended = self.pending_joins.iter().filter(|(_, at_ms)| **at_ms <= now_ms);
        let ended: Vec<String> = ended.map(|(member_id, _)| member_id.clone()).collect();
        for member_id in ended {
            self.remove(&member_id);
            self.complete_if_all_joined(step);
        }
        let ended = self.members.values().filter(|member| member.session_ends_ms.is_some_and(|at_ms| at_ms <= now_ms));
        let ended: Vec<String> = ended.map(|member| member.id.clone()).collect();
        for member_id in ended {
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            // An earlier iteration may have renewed this member's session.
            if member.session_ends_ms.is_none_or(|at_ms| at_ms > now_ms) {
                continue;
            }
            member.session_ends_ms = None;
            if member.is_awaiting_response() {
                continue;
            }
            tracing::info!(group = self.id, member = member_id, "removing a member whose session expired");
            self.evict(&member_id, step);
            match self.state {
                GroupState::Stable | GroupState::CompletingRebalance => {
                    self.rebalance("a member's session expired", step)
                }
                _ => self.complete_if_all_joined(step),
            }
        }
    }

    /// Completes the rebalance if all remaining members have joined. As in Kafka, this ends even the initial delay when
    /// a member expires.
    fn complete_if_all_joined(&mut self, step: &mut Step<'_>) {
        if self.state == GroupState::PreparingRebalance && self.all_joined() {
            self.complete_join(step);
        }
    }
}
