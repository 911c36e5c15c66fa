//! What an unconfirmed member may have lost, and the members that wait for absent voters because of it. `confirm` asks
//! the other voters.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
    time::Duration,
};

use tidemark_system::Mutex;

use super::{RaftGroups, config::LogId};
use crate::raft::ReplicaKey;

/// The most that a member may have lost after others relied on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Doubt {
    Nothing,
    /// Entries up to this one, but no vote.
    UpTo {
        term: u64,
        index: u64,
    },
    /// Any entry or vote.
    #[default]
    Anything,
}

impl Doubt {
    /// Returns the greatest doubt that a log with this last entry removes.
    pub(super) fn up_to(last: Option<LogId>) -> Self {
        last.map_or(Self::Nothing, |last| Self::UpTo { term: last.leader_id.term, index: last.index })
    }
}

/// Partitions, each with the brokers of its absent voters.
#[doc(hidden)]
pub type AbsentVoters = BTreeMap<ReplicaKey, BTreeSet<i32>>;

/// The members of one broker whose doubts only an absent voter can remove.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// After this time, a member continues in spite of its doubt.
    pub timeout: OnceLock<Duration>,
    pub waiting: Mutex<AbsentVoters>,
    /// The members that an operator or the timeout has released.
    pub released: Mutex<AbsentVoters>,
}

impl RaftGroups {
    /// Releases members that have waited for this long.
    #[doc(hidden)]
    pub fn release_after(&self, timeout: Duration) {
        self.waits().timeout.get_or_init(|| timeout);
    }

    /// Returns the members that wait for absent voters.
    #[doc(hidden)]
    pub fn waiting(&self) -> AbsentVoters {
        self.waits().waiting.lock().clone()
    }

    /// Returns the members that have continued without them.
    #[doc(hidden)]
    pub fn released(&self) -> AbsentVoters {
        self.waits().released.lock().clone()
    }

    /// Lets a member continue as if it had lost nothing. Returns whether it was waiting.
    #[doc(hidden)]
    pub fn release(&self, key: ReplicaKey) -> bool {
        let absent = self.waits().waiting.lock().remove(&key);
        let Some((absent, (group, replica))) = absent.zip(self.group(&key)) else { return false };
        tracing::warn!(
            log = replica.with_log(|log| log.dir().display().to_string()).ok(),
            brokers = ?absent,
            "this replica continues without the voters that are not responding; only they may have the last \
             acknowledged records, so copy their data directories before they start"
        );
        self.waits().released.lock().insert(key, absent);
        replica.limit_doubt(Doubt::Nothing);
        group.trust.end_patience();
        true
    }
}
