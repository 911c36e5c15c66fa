//! The first leader of a new group is the member that the metadata names. It asks for votes again and again, since the others' logs
//! may be made a little later than its own, and meanwhile none of them asks. What it asks for is a pre-vote, which costs nothing. Not
//! here: who is named.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use super::groups::{RaftGroup, RaftGroups};
use crate::{
    raft::{replica::Replica, role::Role},
    tasks::{self, TaskKind},
};

/// After so long, election timeouts decide who leads.
const FIRST_FOR: Duration = Duration::from_secs(5);
/// Between two requests, at first and at last. An election that is under way has more time than the first.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(400);

impl RaftGroups {
    /// Lets a new group, which was just started, elect its first leader: this member if it is the named one.
    pub fn elect_first(&self, replica: &Arc<Replica>, is_named: bool) {
        let Some(group) = replica.group.load_full() else { return };
        if !group.trust.is_whole() {
            // it has a say once the others have confirmed its log
            return;
        }
        group.raft.runtime_config().elect(false);
        tasks::spawn(TaskKind::Succession, elect(group, Arc::clone(replica), is_named));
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
        // with a new epoch votes are being counted
        if is_named
            && known == epoch
            && let Err(error) = group.raft.trigger().elect(true).await
        {
            tracing::debug!(%error, "no first election: the group stopped");
            return;
        }
        epoch = known;
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
    group.raft.runtime_config().elect(true);
}
