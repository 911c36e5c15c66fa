//! The timers of a consumer group, which expire members and refresh regular expressions.

use std::{collections::HashMap, sync::Arc};

use super::{effects::Step, group::Group};
use crate::group::{classic::CurrentTime, record::MemberState};

/// The delay before retrying after a rejected write.
const TRY_AGAIN_MS: u64 = 1000;

/// The group's deadlines, in milliseconds on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    members: HashMap<Arc<str>, MemberDeadlines>,
    /// When regular expressions are to be matched.
    regexes_ms: Option<u64>,
    /// The earliest possible deadline, if any.
    wakes_ms: Option<u64>,
}

/// A member's deadlines. It is removed when any of them expires.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct MemberDeadlines {
    /// The end of the session.
    pub session_ms: Option<u64>,
    /// The deadline for revoking partitions, which applies while the member is still in this epoch.
    pub revoke_ms: Option<(u64, i32)>,
    /// The deadline for a classic member to rejoin.
    pub join_ms: Option<u64>,
    /// The deadline for a classic member to send SyncGroup.
    pub sync_ms: Option<u64>,
}

impl MemberDeadlines {
    fn first_ms(&self) -> Option<u64> {
        let revoke_ms = self.revoke_ms.map(|(at_ms, _)| at_ms);
        [self.session_ms, revoke_ms, self.join_ms, self.sync_ms].into_iter().flatten().min()
    }
}

impl Deadlines {
    /// Updates a member's deadlines.
    pub fn set(&mut self, member_id: &Arc<str>, set: impl FnOnce(&mut MemberDeadlines)) {
        let deadlines = self.members.entry(member_id.clone()).or_default();
        set(deadlines);
        if let Some(at_ms) = deadlines.first_ms() {
            self.wake_by(at_ms);
        }
    }

    /// Schedules the regular expressions to be matched no later than `at_ms`.
    pub fn match_regexes_by(&mut self, at_ms: u64) {
        self.regexes_ms = Some(self.regexes_ms.map_or(at_ms, |before_ms| before_ms.min(at_ms)));
        self.wake_by(at_ms);
    }

    fn wake_by(&mut self, at_ms: u64) {
        self.wakes_ms = Some(self.wakes_ms.map_or(at_ms, |before_ms| before_ms.min(at_ms)));
    }

    /// Postpones the expired deadlines for a retry.
    pub fn try_again(&mut self, now: CurrentTime) {
        self.wakes_ms = Some(now.mono_ms + TRY_AGAIN_MS);
    }
}

impl Group {
    /// The earliest possible deadline, or [`u64::MAX`] if there is none.
    pub fn wakes_ms(&self) -> u64 {
        self.deadlines.wakes_ms.unwrap_or(u64::MAX)
    }

    /// Activates a loaded group and renews all sessions.
    pub fn begin(&mut self, step: &mut Step<'_>) {
        self.repair(step);
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            self.touch(&id, step);
            self.watch_revocation(&id, step);
        }
        self.deadlines.match_regexes_by(step.now.mono_ms);
    }

    /// Renews a member's session.
    pub(super) fn touch(&mut self, member_id: &Arc<str>, step: &Step<'_>) {
        let Some(member) = self.members.get(member_id) else { return };
        let classic = member.classic.as_ref();
        let timeout_ms = classic.map_or(step.times.session_timeout_ms, |classic| classic.session_timeout_ms);
        let at_ms = step.after(timeout_ms);
        self.deadlines.set(member_id, |deadlines| deadlines.session_ms = Some(at_ms));
    }

    /// Gives a member its rebalance timeout to revoke partitions. Classic members have other deadlines.
    pub(super) fn watch_revocation(&mut self, member_id: &Arc<str>, step: &Step<'_>) {
        let Some(member) = self.members.get(member_id).filter(|member| member.classic.is_none()) else { return };
        let (current, at_ms) = (self.current(member_id), step.after(member.rebalance_timeout_ms));
        let revoke_ms = (current.state == MemberState::UnrevokedPartitions).then_some((at_ms, current.epoch));
        self.deadlines.set(member_id, |deadlines| deadlines.revoke_ms = revoke_ms);
    }

    /// Handles the deadlines that have expired.
    pub fn tick(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.mono_ms;
        if self.wakes_ms() > now_ms {
            return;
        }
        let is_due = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        let mut members = std::mem::take(&mut self.deadlines.members);
        members.retain(|id, _| self.members.contains_key(id));
        let (mut late, mut wakes_ms) = (Vec::new(), None);
        for (id, deadlines) in &mut members {
            // A member that has moved to another epoch has completed its revocation.
            deadlines.revoke_ms = deadlines.revoke_ms.filter(|(_, epoch)| self.current(id).epoch == *epoch);
            let reason = match deadlines {
                _ if is_due(deadlines.session_ms) => "its session expired",
                _ if is_due(deadlines.revoke_ms.map(|(at_ms, _)| at_ms)) => "it did not revoke its partitions in time",
                _ if is_due(deadlines.join_ms) => "it did not rejoin in time",
                _ if is_due(deadlines.sync_ms) => "it did not send SyncGroup in time",
                _ => {
                    wakes_ms = wakes_ms.into_iter().chain(deadlines.first_ms()).min();
                    continue;
                }
            };
            tracing::info!(group = self.id, member = %id, reason, "removing a member from the consumer group");
            late.push(id.clone());
        }
        (self.deadlines.members, self.deadlines.wakes_ms) = (members, wakes_ms);
        self.fence(&late, step);
        if is_due(self.deadlines.regexes_ms) {
            self.deadlines.regexes_ms = None;
            self.match_regexes(step);
        } else if let Some(at_ms) = self.deadlines.regexes_ms {
            self.deadlines.wake_by(at_ms);
        }
    }
}
