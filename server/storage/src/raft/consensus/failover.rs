//! Fast failover for Raft groups whose leader's broker is down.
//!
//! The members campaign one after another as soon as the old leader's lease has expired, which avoids waiting for
//! election timeouts that may collide. They start with a pre-vote, so nothing changes if the leader is still alive.
//! In a cluster with sessions, the end of the session starts the same turns, and `watch` runs them.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::groups::{RaftGroup, RaftGroups};
use crate::raft::{replica::Replica, role::Role, storage::directory::ReplicaKey};

/// The delay between the attempts of two members. It is longer than most elections.
const TURN: Duration = Duration::from_millis(150);
/// The elections of different Raft groups are spread over this time, so that they do not slow each other down.
const SPREAD_MS: u64 = 50;
/// The pause before all members try again.
const ROUND: Duration = Duration::from_millis(400);
/// After this many rounds, the normal election timeouts apply.
const ROUNDS: u32 = 5;

/// A member of a group that lost its leader.
struct Candidate {
    group: Arc<RaftGroup>,
    replica: Arc<Replica>,
    /// How long this member waits for its turn.
    wait: Duration,
    /// The epoch of the lost leader.
    epoch: i32,
}

impl RaftGroups {
    /// Elects new leaders for the Raft groups led by a broker whose connections have broken. Resolves when they have
    /// leaders or this broker has used up its attempts.
    pub async fn elect_successors(&self, broker: i32) {
        self.end_session(broker, None);
        self.campaign_against(broker).await;
    }

    /// Like [`Self::elect_successors`], for the groups that have no sessions.
    #[doc(hidden)]
    pub async fn campaign_against(&self, broker: i32) {
        let mut candidates: Vec<Candidate> = self.candidates(broker);
        candidates.sort_by_key(|candidate| candidate.wait);
        let heard = candidates.iter().filter_map(|candidate| candidate.group.standing.lock().heard.take()).max();
        let now = Instant::now();
        let mut begin = now.max(heard.unwrap_or(now) + self.timing().lease());
        for _ in 0..ROUNDS {
            if candidates.is_empty() {
                return;
            }
            for candidate in &candidates {
                sleep_until(begin + candidate.wait).await;
                candidate.try_to_lead(broker).await;
            }
            begin += self.timing().stretch(ROUND);
            sleep_until(begin).await;
            candidates.retain_mut(|candidate| candidate.is_still_needed(broker));
        }
    }

    fn candidates(&self, broker: i32) -> Vec<Candidate> {
        let affected = self
            .all_running()
            .into_iter()
            .filter(|(_, (group, replica))| !group.is_watched() && follows(replica.role(), broker));
        let candidate = |(_, (group, replica)): (ReplicaKey, (Arc<RaftGroup>, Arc<Replica>))| {
            let (wait, epoch) = (wait(&group, &replica, broker)?, replica.role().epoch());
            Some(Candidate { group, replica, wait, epoch })
        };
        affected.filter_map(candidate).collect()
    }
}

fn follows(role: Role, broker: i32) -> bool {
    matches!(role, Role::Follower { leader: Some(leader), .. } if leader.broker() == broker)
}

fn is_leaderless(role: Role, gone: i32) -> bool {
    follows(role, gone) || matches!(role, Role::Follower { leader: None, .. })
}

/// The delay before this member's turn, or `None` if it is not a voter. The order varies by partition, so that one
/// broker does not win all elections.
fn wait(group: &RaftGroup, replica: &Replica, gone: i32) -> Option<Duration> {
    let others: Vec<_> = replica.members().0.into_iter().filter(|voter| voter.broker() != gone).collect();
    let place = others.iter().position(|voter| *voter == group.node)?;
    let (topic_id, partition) = group.key;
    let number = topic_id.as_u64_pair().1.wrapping_add(u64::from(partition.unsigned_abs()));
    let first = usize::try_from(number % others.len() as u64).unwrap_or(0);
    let turn = (place + others.len() - first) % others.len();
    let spread = Duration::from_millis(number.wrapping_mul(7) % SPREAD_MS);
    Some(group.timing.stretch(TURN) * u32::try_from(turn).unwrap_or(u32::MAX) + spread)
}

impl RaftGroup {
    /// How long this member leaves the election to others after the leader on a broker is lost.
    pub(super) fn turn(&self, replica: &Replica, gone: i32) -> Duration {
        wait(self, replica, gone).unwrap_or_default()
    }
}

impl Candidate {
    fn is_still_needed(&mut self, gone: i32) -> bool {
        let role = self.replica.role();
        self.epoch = role.epoch();
        is_leaderless(role, gone)
    }

    /// Begins a pre-vote, unless an election is under way.
    async fn try_to_lead(&self, gone: i32) {
        let role = self.replica.role();
        let own = self.replica.account(&self.group);
        let may_lead = own.is_some_and(|own| self.group.trust.votes_for(own.last.as_ref()));
        if role.epoch() == self.epoch
            && may_lead
            && is_leaderless(role, gone)
            && let Some(raft) = self.group.loaded()
            && let Err(error) = raft.trigger().elect(true).await
        {
            tracing::debug!(%error, "skipped an election because the Raft group has stopped");
        }
    }
}
