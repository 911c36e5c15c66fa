//! A member whose log may have lost its end votes and acknowledges nothing before the others have confirmed that end. Not here: who
//! is such a member (`recovery`), how far a leader's log goes on the wire (`message`).
//!
//! What a start cuts off the journal is a write that the power cut or kill -9 tore, which nobody relied on; or it is rot among the
//! records that were synced last, which others may rely on. Only a later record could tell the two apart, and there is none. So:
//!
//! * *Provable.* Nothing is cut where the last good record is followed by the zeros that were written with it: such a member votes at
//!   once. A record that was acknowledged and lies below another one's synced mark is never cut: if it is bad, that is damage, and
//!   its member is given up. A vote is synced before anything that follows from it is written, so the vote under which an entry was
//!   acknowledged is known wherever that entry may have been cut.
//! * *A leader confirms.* It is of no older term than this member's vote, so it was elected without what was cut here, and it has all
//!   that was committed. Once this log holds the last entry that the leader had when it was asked, it holds whatever this member
//!   may have acknowledged; from then on it is as good as before. Appends of that leader may be acknowledged as soon as it has
//!   answered: whoever acknowledges one holds all before it.
//! * *Without a leader* a majority must still be able to elect one, or a power cut of all would be the end. Once every voter has
//!   told where its log ends, this member votes for whoever has the longest of these logs, or a longer one. One copy of an entry may
//!   then be lost to rot and it is kept all the same: another voter has it. Voters that do not answer for [`PATIENCE`] are not
//!   waited for: a majority is enough then. What this gives up is an entry whose copies are with a voter that is away and, rotten,
//!   here: two faults at once, as many as a majority of three does not survive anyway. It is said aloud.
//! * *Not provable.* A vote that was cut, unless the whole header is there, is not known to have been given. It matters only to a
//!   candidate that still collects votes of that term after this member's restart.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use openraft::ServerState;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{
    carrier::Lane,
    config::LogId,
    groups::{RaftGroup, RaftGroups},
    member::log_id,
    message::{self, Account, Head, Kind},
    sole::voters,
    status::metrics,
};
use crate::{
    log::Log,
    raft::{
        node_id::NodeId,
        replica::{Durability, Replica},
        storage::directory::ReplicaKey,
    },
    tasks::{self, TaskKind},
};

/// Between two rounds of questions, at least and at most.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long voters that do not answer are waited for, while nobody leads.
const PATIENCE: Duration = Duration::from_secs(10);

/// What a member may promise.
#[derive(Debug)]
pub(super) struct Trust {
    whole: AtomicBool,
    doubt: Mutex<Doubt>,
    /// A leader called that was not asked yet.
    called: Notify,
    callers: Mutex<BTreeSet<NodeId>>,
}

/// How far its log is confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Doubt {
    /// Not at all.
    Cut,
    /// The leader of a term has an entry last that this log must hold.
    LeaderKnown { term: u64, last: Option<LogId> },
    /// Nobody leads, and no voter's log is longer than this.
    Compared { last: Option<LogId> },
}

impl Trust {
    pub fn new(whole: bool) -> Self {
        let (doubt, callers) = (Mutex::new(Doubt::Cut), Mutex::default());
        Self { whole: AtomicBool::new(whole), doubt, called: Notify::new(), callers }
    }

    /// Whether nothing is in doubt.
    pub fn is_whole(&self) -> bool {
        self.whole.load(Ordering::Acquire)
    }

    /// Whether what a leader of a term sends may be acknowledged. If not, it is asked.
    pub fn takes(&self, leader: NodeId, term: u64) -> bool {
        if self.is_whole() || matches!(*lock(&self.doubt), Doubt::LeaderKnown { term: known, .. } if term >= known) {
            return true;
        }
        lock(&self.callers).insert(leader);
        self.called.notify_one();
        false
    }

    /// Whether a candidate, or this member itself, whose log ends with `last` may have its vote.
    pub fn votes_for(&self, last: Option<&LogId>) -> bool {
        self.is_whole() || matches!(*lock(&self.doubt), Doubt::Compared { last: longest } if last >= longest.as_ref())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What is known after one round of questions.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    LeaderKnown {
        term: u64,
        last: Option<LogId>,
    },
    Compared {
        last: Option<LogId>,
    },
    /// So many voters did not answer.
    Wait {
        missing: usize,
    },
}

/// This member.
#[derive(Debug, Clone, Copy)]
struct Own {
    node: NodeId,
    account: Account,
}

/// What the answers of others mean. `all`: every voter must have answered.
fn judge(own: Own, voters: &[Vec<NodeId>], accounts: &BTreeMap<NodeId, Account>, all: bool) -> Verdict {
    let leads = |account: &&Account| account.leads && account.term >= own.account.term;
    if let Some(leader) = accounts.values().filter(leads).max_by_key(|account| account.term) {
        return Verdict::LeaderKnown { term: leader.term, last: leader.last };
    }
    let heard = |node: &&NodeId| **node == own.node || accounts.contains_key(node);
    let enough = |voters: &Vec<NodeId>| {
        let count = voters.iter().filter(heard).count();
        if all { count == voters.len() } else { count > voters.len() / 2 }
    };
    if !voters.is_empty() && voters.iter().all(enough) {
        let last = accounts.values().map(|account| account.last).chain([own.account.last]).max().flatten();
        return Verdict::Compared { last };
    }
    let everyone: BTreeSet<&NodeId> = voters.iter().flatten().collect();
    Verdict::Wait { missing: everyone.into_iter().filter(|node| !heard(node)).count() }
}

/// Whether a log has an entry.
fn holds(log: &Log, purged: Option<LogId>, id: Option<LogId>) -> bool {
    let Some(id) = id.filter(|id| Some(*id) > purged) else { return true };
    let is_last = log.next_index() == id.index + 1 && log_id(log.last_leader_epoch(), id.index) == id;
    let header = || log.header_at(id.index).ok().flatten();
    is_last || header().is_some_and(|header| log_id(header.partition_leader_epoch, id.index) == id)
}

impl Replica {
    /// Whether its log may have lost its end.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.read().member.as_ref().is_some_and(|member| member.unconfirmed)
    }

    /// Where its log ends, for members that must know. `None`: it cannot be used.
    pub(super) fn account(&self, group: &RaftGroup) -> Option<Account> {
        // first: what it leads with may grow meanwhile, and is asked for as it was at least
        let leads = metrics(&group.raft).state == ServerState::Leader;
        let held = self.read();
        let (log, member) = (held.state.log().ok()?, held.member.as_ref()?);
        let last = log.next_index().checked_sub(1).filter(|_| log.last_leader_epoch() >= 0);
        let last = last.map(|index| log_id(log.last_leader_epoch(), index)).max(member.purged);
        let vote = member.vote.filter(|vote| vote.leader_id.voted_for == member.node);
        let term = member.vote.map_or(0, |vote| vote.leader_id.term);
        let whole = group.trust.is_whole() && log.quarantined().is_empty();
        Some(Account { leads: leads && vote.is_some(), whole, term, last })
    }

    fn holds(&self, id: Option<LogId>) -> bool {
        let held = self.read();
        let purged = held.member.as_ref().and_then(|member| member.purged);
        held.state.log().is_ok_and(|log| holds(log, purged, id))
    }
}

impl RaftGroups {
    /// Where the logs of other members end, of those that say so in time.
    pub(super) async fn accounts(&self, key: ReplicaKey, members: BTreeSet<NodeId>) -> BTreeMap<NodeId, Account> {
        let ask = |to: NodeId| {
            let body = message::ask(Head { key, kind: Kind::Account, to });
            let answer = timeout(self.timing().lease(), self.carrier().call(to, Lane::Append, body));
            async move { Some((to, message::read_account(answer.await.ok()?.ok()?).ok()?)) }
        };
        join_all(members.into_iter().map(ask)).await.into_iter().flatten().collect()
    }
}

/// Sees to it that a group's member here is confirmed, if it must be.
pub(super) fn begin(key: ReplicaKey, group: &Arc<RaftGroup>, replica: &Arc<Replica>) {
    if !group.trust.is_whole() {
        group.raft.runtime_config().elect(false);
        tasks::spawn(
            TaskKind::Confirm,
            Confirming { key, group: Arc::clone(group), replica: Arc::clone(replica) }.run(),
        );
    }
}

/// A member that is being confirmed.
struct Confirming {
    key: ReplicaKey,
    group: Arc<RaftGroup>,
    replica: Arc<Replica>,
}

impl Confirming {
    async fn run(self) {
        let (mut since, mut pause) = (Instant::now(), PAUSE_MIN);
        tracing::warn!(
            replica = self.replica.id.0,
            "the journal was torn: this member does not vote or acknowledge before its log is confirmed"
        );
        while let (Some(groups), true) = (self.group.groups(), self.is_current()) {
            let before = *lock(&self.group.trust.doubt);
            match self.round(&groups, since.elapsed() < PATIENCE).await {
                None => return,
                Some(Verdict::Wait { .. }) => {}
                Some(_) => since = Instant::now(),
            }
            if *lock(&self.group.trust.doubt) != before {
                pause = PAUSE_MIN;
            }
            // whether it was called or not, it asks again
            let _ = timeout(pause, self.group.trust.called.notified()).await;
            tokio::time::sleep(PAUSE_MIN).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    fn is_current(&self) -> bool {
        let current = self.replica.group.load();
        !self.replica.has_failed() && current.as_ref().is_some_and(|now| Arc::ptr_eq(now, &self.group))
    }

    /// Asks once. `None`: it is confirmed, or of no use any more.
    async fn round(&self, groups: &RaftGroups, patient: bool) -> Option<Verdict> {
        let voters = voters(&self.replica);
        let mut asked: BTreeSet<NodeId> = voters.iter().flatten().copied().collect();
        asked.append(&mut lock(&self.group.trust.callers));
        asked.remove(&self.group.node);
        let accounts = groups.accounts(self.key, asked).await;
        let own = Own { node: self.group.node, account: self.replica.account(&self.group)? };
        if own.account.leads {
            // elected by voters that compared its log
            self.confirm(own.node).await;
            return None;
        }
        let mut verdict = judge(own, &voters, &accounts, true);
        if let (Verdict::Wait { missing }, false) = (&verdict, patient) {
            let missing = *missing;
            verdict = judge(own, &voters, &accounts, false);
            if matches!(verdict, Verdict::Compared { .. }) {
                tracing::warn!(
                    replica = self.replica.id.0,
                    missing,
                    "voters do not answer: an election goes on without them"
                );
            }
        }
        match verdict {
            Verdict::LeaderKnown { term, last } => {
                self.follow(term, last);
                if let Some(leader) = accounts.iter().find(|(_, account)| account.leads && account.term == term)
                    && self.is_filled().await
                {
                    self.confirm(*leader.0).await;
                    return None;
                }
            }
            Verdict::Compared { last } => {
                *lock(&self.group.trust.doubt) = Doubt::Compared { last };
                self.group.raft.runtime_config().elect(own.account.last >= last);
            }
            Verdict::Wait { .. } => {}
        }
        Some(verdict)
    }

    /// A leader was found. What it had when it was first asked is enough.
    fn follow(&self, term: u64, last: Option<LogId>) {
        let mut doubt = lock(&self.group.trust.doubt);
        if !matches!(*doubt, Doubt::LeaderKnown { term: known, .. } if known == term) {
            *doubt = Doubt::LeaderKnown { term, last };
            self.group.raft.runtime_config().elect(false);
        }
    }

    /// Whether the log holds what the leader had, and that survives what it must.
    async fn is_filled(&self) -> bool {
        let Doubt::LeaderKnown { last, .. } = *lock(&self.group.trust.doubt) else { return false };
        if !self.replica.holds(last) {
            return false;
        }
        let caching = self.replica.durability() == Durability::WriteCaching;
        caching || self.replica.journal_synced().await.is_ok()
    }

    async fn confirm(&self, by: NodeId) {
        if let Some(member) = &mut self.replica.write().member {
            member.unconfirmed = false;
        }
        self.group.trust.whole.store(true, Ordering::Release);
        self.group.raft.runtime_config().elect(true);
        tracing::info!(replica = self.replica.id.0, %by, "this member's log is confirmed: it votes and acknowledges again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: [NodeId; 3] = [NodeId::new(1, 0), NodeId::new(2, 0), NodeId::new(3, 0)];

    fn account(leads: bool, term: u64, last: (u64, u64)) -> Account {
        Account { leads, whole: true, term, last: Some(LogId::new_term_index(last.0, last.1)) }
    }

    fn compared(last: (u64, u64)) -> Verdict {
        Verdict::Compared { last: Some(LogId::new_term_index(last.0, last.1)) }
    }

    #[test]
    fn all_voters_are_compared_before_a_majority_is() {
        let own = Own { node: VOTERS[0], account: account(false, 3, (2, 9)) };
        let voters = [VOTERS.to_vec()];
        let two = BTreeMap::from([(VOTERS[1], account(false, 3, (3, 4)))]);
        assert_eq!(judge(own, &voters, &two, true), Verdict::Wait { missing: 1 });
        assert_eq!(judge(own, &voters, &two, false), compared((3, 4)));
        let three = BTreeMap::from([(VOTERS[1], account(false, 3, (2, 4))), (VOTERS[2], account(false, 9, (2, 5)))]);
        assert_eq!(judge(own, &voters, &three, true), compared((2, 9)), "its own is the longest");
        assert_eq!(judge(own, &voters, &BTreeMap::new(), false), Verdict::Wait { missing: 2 }, "it is no majority");
        assert_eq!(judge(own, &[], &two, false), Verdict::Wait { missing: 0 }, "it knows no voter");
    }

    #[test]
    fn while_members_change_each_list_needs_its_own_answers() {
        let own = Own { node: VOTERS[0], account: account(false, 3, (2, 9)) };
        let other = NodeId::new(4, 0);
        let voters = [VOTERS.to_vec(), vec![VOTERS[0], other]];
        let two = BTreeMap::from([(VOTERS[1], account(false, 3, (2, 4)))]);
        assert_eq!(judge(own, &voters, &two, false), Verdict::Wait { missing: 2 });
        let three = BTreeMap::from([(VOTERS[1], account(false, 3, (2, 4))), (other, account(false, 3, (2, 4)))]);
        assert_eq!(judge(own, &voters, &three, false), compared((2, 9)));
    }

    #[test]
    fn a_leader_of_an_older_term_than_its_vote_confirms_nothing() {
        let own = Own { node: VOTERS[0], account: account(false, 3, (2, 9)) };
        let voters = [VOTERS.to_vec()];
        let led = |term| BTreeMap::from([(VOTERS[1], account(true, term, (2, 7)))]);
        let last = Some(LogId::new_term_index(2, 7));
        assert_eq!(judge(own, &voters, &led(3), true), Verdict::LeaderKnown { term: 3, last });
        assert_eq!(judge(own, &voters, &led(2), true), Verdict::Wait { missing: 1 });
    }

    #[test]
    fn what_is_in_doubt_is_neither_voted_nor_acknowledged_on() {
        let (trust, last) = (Trust::new(false), |index| Some(LogId::new_term_index(2, index)));
        assert!(!trust.takes(VOTERS[1], 9) && !trust.votes_for(last(9).as_ref()));
        assert!(lock(&trust.callers).contains(&VOTERS[1]), "who calls is asked");
        *lock(&trust.doubt) = Doubt::LeaderKnown { term: 4, last: last(9) };
        assert!(trust.takes(VOTERS[1], 4) && !trust.takes(VOTERS[1], 3) && !trust.votes_for(last(99).as_ref()));
        *lock(&trust.doubt) = Doubt::Compared { last: last(9) };
        assert!(trust.votes_for(last(9).as_ref()) && !trust.votes_for(last(8).as_ref()) && !trust.votes_for(None));
        assert!(!trust.takes(VOTERS[1], 9), "a leader that it voted for is asked too");
        assert!(Trust::new(true).takes(VOTERS[1], 0) && Trust::new(true).votes_for(None));
    }
}
