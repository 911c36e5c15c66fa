//! Makes the member that the metadata names the first leader of a new Raft group.
//!
//! That member campaigns repeatedly, because the other replicas may be created slightly later. It uses pre-votes, which
//! do not raise the term. The other members do not campaign during this time, unless a member's broker fails.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use super::{
    config::Vote,
    groups::{RaftGroup, RaftGroups},
    member::RaftMember,
    registration::Standing,
};
use crate::{
    raft::{replica::Replica, role::Role},
    tasks::{self, TaskKind},
};

/// After this time, the normal election timeouts apply.
const FIRST_FOR: Duration = Duration::from_secs(5);
/// The initial and maximum pause between two attempts. An election in progress gets more than the initial pause.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(400);

impl RaftGroups {
    /// Runs the first election of a newly started Raft group. This member campaigns if `is_named` is set.
    pub fn elect_first(&self, replica: &Arc<Replica>, is_named: bool) {
        let Some(group) = replica.group.load_full() else { return };
        if !group.trust.is_whole() {
            // The member takes part only after the others have confirmed its log.
            return;
        }
        if group.is_watched() {
            group.standing.lock().campaign_at = Instant::now() + if is_named { Duration::ZERO } else { FIRST_FOR };
            return group.stir();
        }
        group.allow_elections(false);
        tasks::spawn(TaskKind::Failover, elect(group, Arc::clone(replica), is_named));
    }
}

impl RaftGroup {
    /// Returns when a member of a new group must look at its state again. It waits for only one election timeout once a member's
    /// broker fails, because that may be the first leader's.
    pub(super) fn await_first_leader(&self, standing: &mut Standing, member: &RaftMember) -> Instant {
        let view = self.view();
        let mut nodes = member.newest_members().into_iter().flat_map(|members| members.nodes());
        if nodes.any(|(node, _)| view.peer(node.broker()).is_failing()) {
            standing.campaign_at = standing.campaign_at.min(Instant::now() + self.election_timeout());
            return standing.campaign_at;
        }
        standing.campaign_at.min(Instant::now() + self.timing.session_interval())
    }
}

impl Replica {
    /// Makes a first voter that has never voted act as if it had lost an election in `term`, so that the first leader gets
    /// a later one. Nobody asks for votes in that term, so this need not be stored. The Raft group must not run yet.
    pub(crate) fn begin_in_term(&self, term: i32) {
        if let Some(member) = self.write().member.as_mut() {
            member.vote.get_or_insert(Vote::new(term.unsigned_abs().into(), member.node));
        }
    }
}

fn is_led(role: Role) -> bool {
    role.leads() || matches!(role, Role::Follower { leader: Some(_), .. })
}

async fn elect(group: Arc<RaftGroup>, replica: Arc<Replica>, is_named: bool) {
    let (deadline, mut pause) = (Instant::now() + FIRST_FOR, PAUSE_MIN);
    let mut epoch = replica.role().epoch();
    while !is_led(replica.role()) && Instant::now() < deadline {
        let known = replica.role().epoch();
        // A new epoch means that an election is already in progress.
        if is_named
            && known == epoch
            && let Ok(raft) = group.raft().await
            && let Err(error) = raft.trigger().elect(true).await
        {
            tracing::debug!(%error, "skipped the first election because the Raft group has stopped");
            return;
        }
        epoch = known;
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
    group.allow_elections(true);
}
