//! Keeps a member whose log may have lost its tail from voting or acknowledging until other members have confirmed the
//! end of its log. `storage::recovery` decides which members are affected.
//!
//! Recovery truncates a bad tail of the journal. The tail is either a write torn by a power cut or `kill -9`, which no
//! member relied on, or corruption of the last synced records, which other members may rely on. Only a later record
//! could distinguish the two, and none exists. These rules apply:
//!
//! * *Cases that are decided locally.* If the last good record is followed by the zeros that were written with it,
//!   nothing is truncated and the member votes at once. A record below another record's sync mark is never truncated:
//!   if it is bad, the journal is damaged and the member is given up. A vote is synced before anything that depends on
//!   it is written, so the vote under which a truncated entry was acknowledged is always known.
//! * *With a leader.* A leader whose term is at least that of this member's vote has all committed entries. The member is
//!   confirmed once it holds the last entry that the leader had when it was asked, because it then holds everything it
//!   may have acknowledged. It may acknowledge that leader's appends before that, since acknowledging an entry implies
//!   holding all earlier ones. But the truncated data may be a vote that has elected a successor, whose entries would
//!   later replace what this leader commits. Therefore every voter must have reported first, and no log may end in a
//!   later term.
//! * *Without a leader.* A majority must still be able to elect one, or the group would never recover from a power cut
//!   on all brokers. Once every voter has reported the end of its log, the member votes for any candidate whose log is
//!   at least as long as the longest one reported. An entry therefore survives the corruption of one copy. The member
//!   first abstains in the highest term that was reported, because its lost vote may have been cast there.
//! * *With absent voters.* After [`ABSENT_VOTER_WAIT`], the reports of a leader or a majority suffice if they remove the
//!   member's [`Doubt`]. A leader does unless a vote may be lost. A log does if it reaches the last entry that may be
//!   lost, which is Raft's own rule for a vote. A majority of confirmed voters always does. Otherwise the member waits
//!   until it is released.
//! * *Remaining risk.* A vote is forgotten if damage has made its header unreadable. This matters only if the candidate
//!   is still collecting votes after a leader has confirmed this member.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use openraft::raft::VoteRequest;
use tidemark_system::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{
    config::{LogId, Vote},
    doubt::Doubt,
    groups::{RaftGroup, RaftGroups},
    member::log_id,
    message::{self, Head, Kind, LogEndReport},
    sole_voter::voters,
    transport::Lane,
};
use crate::{
    log::Log,
    os::cached::when_cached,
    raft::{
        node_id::NodeId,
        replica::{Durability, Replica},
        storage::directory::ReplicaKey,
    },
    tasks::{self, TaskKind},
};

/// The minimum and maximum pause between two rounds of queries.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long even a member without a doubt waits for all voters. That covers a disk that has dropped a synced write.
const ABSENT_VOTER_WAIT: Duration = Duration::from_secs(10);

/// Tracks whether a member may vote and acknowledge entries.
#[derive(Debug)]
pub(super) struct Confirmation {
    whole: AtomicBool,
    is_released: AtomicBool,
    state: Mutex<ConfirmationState>,
    /// Signalled when a request arrives from a leader that has not been queried yet.
    called: Notify,
    callers: Mutex<BTreeSet<NodeId>>,
}

/// How far the confirmation of the log has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConfirmationState {
    /// Nothing is confirmed yet.
    Cut,
    /// The log must reach `last`, the last entry of the leader of `term`.
    LeaderKnown { term: u64, last: Option<LogId> },
    /// There is no leader, and no voter's log extends beyond `last`.
    Compared { last: Option<LogId> },
}

impl Confirmation {
    pub fn new(whole: bool) -> Self {
        let (state, callers) = (Mutex::new(ConfirmationState::Cut), Mutex::default());
        Self {
            whole: AtomicBool::new(whole),
            is_released: AtomicBool::new(false),
            state,
            called: Notify::new(),
            callers,
        }
    }

    /// Ends the wait for all voters.
    pub fn end_patience(&self) {
        self.is_released.store(true, Ordering::Release);
        self.called.notify_one();
    }

    /// Whether the log is known to be complete.
    pub fn is_whole(&self) -> bool {
        self.whole.load(Ordering::Acquire)
    }

    /// Whether appends from this leader may be acknowledged. If not, the leader is queried in the next round.
    pub fn takes(&self, leader: NodeId, term: u64) -> bool {
        if self.is_whole()
            || matches!(*self.state.lock(), ConfirmationState::LeaderKnown { term: known, .. } if term >= known)
        {
            return true;
        }
        self.callers.lock().insert(leader);
        self.called.notify_one();
        false
    }

    /// Whether this member may vote for a candidate, possibly itself, whose log ends with `last`.
    pub fn votes_for(&self, last: Option<&LogId>) -> bool {
        self.is_whole()
            || matches!(*self.state.lock(), ConfirmationState::Compared { last: longest } if last >= longest.as_ref())
    }
}

/// The result of one round of queries.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    LeaderKnown {
        term: u64,
        last: Option<LogId>,
    },
    Compared {
        last: Option<LogId>,
    },
    /// `missing` voters did not respond.
    Wait {
        missing: usize,
    },
}

/// The local member and the end of its log.
#[derive(Debug, Clone, Copy)]
struct LocalMember {
    node: NodeId,
    account: LogEndReport,
    /// Whether an earlier round has had a result, so that the member has heard from all voters or has waited for them.
    has_waited: bool,
}

/// Evaluates the reports of the other members. With `all`, every voter must have responded.
fn evaluate(own: LocalMember, voters: &[Vec<NodeId>], accounts: &BTreeMap<NodeId, LogEndReport>, all: bool) -> Verdict {
    let has_reported = |node: &&NodeId| **node == own.node || accounts.contains_key(node);
    let enough = |voters: &Vec<NodeId>| {
        let count = voters.iter().filter(has_reported).count();
        if all { count == voters.len() } else { count > voters.len() / 2 }
    };
    let ends = accounts.values().filter_map(|account| account.last);
    let term_min = ends.map(|last| last.leader_id.term).fold(own.account.term, u64::max);
    let leaders = accounts.values().filter(|account| account.leads && account.term >= term_min);
    if let Some(leader) = leaders.max_by_key(|account| account.term)
        && (own.has_waited || !all || voters.iter().all(enough))
    {
        return Verdict::LeaderKnown { term: leader.term, last: leader.last };
    }
    if !voters.is_empty() && voters.iter().all(enough) {
        let last = accounts.values().map(|account| account.last).chain([own.account.last]).max().flatten();
        return Verdict::Compared { last };
    }
    let everyone: BTreeSet<&NodeId> = voters.iter().flatten().collect();
    Verdict::Wait { missing: everyone.into_iter().filter(|node| !has_reported(node)).count() }
}

/// Whether a verdict is safe although some voters have not reported.
fn is_proven(
    verdict: &Verdict,
    doubt: Doubt,
    voters: &[Vec<NodeId>],
    accounts: &BTreeMap<NodeId, LogEndReport>,
) -> bool {
    // Every election and every commit has included one of these.
    let has_confirmed_majority = |term_max: u64| {
        let is_confirmed =
            |node: &&NodeId| accounts.get(node).is_some_and(|account| account.whole && account.term <= term_max);
        !voters.is_empty() && voters.iter().all(|voters| voters.iter().filter(is_confirmed).count() * 2 >= voters.len())
    };
    match *verdict {
        Verdict::LeaderKnown { term, .. } => doubt < Doubt::Anything || has_confirmed_majority(term),
        Verdict::Compared { last } => doubt <= Doubt::up_to(last) || has_confirmed_majority(u64::MAX),
        Verdict::Wait { .. } => true,
    }
}

/// Whether a log has an entry.
fn holds(log: &Log, purged: Option<LogId>, id: Option<LogId>) -> bool {
    let Some(id) = id.filter(|id| Some(*id) > purged) else { return true };
    let is_last = log.next_index() == id.index + 1 && log_id(log.last_leader_epoch(), id.index) == id;
    let header = || log.header_at(id.index).ok().flatten();
    is_last || header().is_some_and(|header| log_id(header.partition_leader_epoch, id.index) == id)
}

impl Replica {
    /// Whether the log may have lost its tail.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.read().member.as_ref().is_some_and(|member| member.unconfirmed)
    }

    fn doubt(&self) -> Doubt {
        self.read().member.as_ref().map_or(Doubt::Anything, |member| member.doubt)
    }

    pub(super) fn limit_doubt(&self, most: Doubt) {
        self.write().member.iter_mut().for_each(|member| member.doubt = member.doubt.min(most));
    }

    /// Reports the end of the log to another member. Returns `None` if the log is unusable.
    pub(super) fn account(&self, group: &RaftGroup) -> Option<LogEndReport> {
        // Read the role first. The log may grow meanwhile, and the report must cover at least what it held as the
        // leader.
        let leads = self.role().leads();
        let held = self.read();
        let (log, member) = (held.state.log().ok()?, held.member.as_ref()?);
        let last = log.next_index().checked_sub(1).filter(|_| log.last_leader_epoch() >= 0);
        let last = last.map(|index| log_id(log.last_leader_epoch(), index)).max(member.purged);
        let vote = member.vote.filter(|vote| vote.leader_id.voted_for == member.node);
        let term = member.vote.map_or(0, |vote| vote.leader_id.term);
        let whole = group.trust.is_whole() && log.quarantined().is_empty();
        Some(LogEndReport { leads: leads && vote.is_some(), whole, term, last })
    }

    fn holds(&self, id: Option<LogId>) -> bool {
        let held = self.read();
        let purged = held.member.as_ref().and_then(|member| member.purged);
        held.state.log().is_ok_and(|log| holds(log, purged, id))
    }
}

impl RaftGroups {
    /// Asks other members where their logs end, and returns the responses that arrive in time.
    pub(super) async fn accounts(&self, key: ReplicaKey, members: BTreeSet<NodeId>) -> BTreeMap<NodeId, LogEndReport> {
        let ask = |to: NodeId| {
            let body = message::ask(Head { key, kind: Kind::LogEndReport, to });
            let response = timeout(self.timing().lease(), self.transport().call(to, Lane::Append, body));
            async move { Some((to, message::read_account(&response.await.ok()?.ok()?).ok()?)) }
        };
        join_all(members.into_iter().map(ask)).await.into_iter().flatten().collect()
    }
}

/// Starts confirming the local member if its log is unconfirmed.
pub(super) fn begin(key: ReplicaKey, group: &Arc<RaftGroup>, replica: &Arc<Replica>) {
    if !group.trust.is_whole() {
        tasks::spawn(
            TaskKind::Confirm,
            ConfirmationTask { key, group: Arc::clone(group), replica: Arc::clone(replica) }.run(),
        );
    }
}

/// A member that is being confirmed.
struct ConfirmationTask {
    key: ReplicaKey,
    group: Arc<RaftGroup>,
    replica: Arc<Replica>,
}

impl ConfirmationTask {
    async fn run(self) {
        let has_doubt = self.replica.doubt() > Doubt::Nothing;
        self.query_until_confirmed().await;
        self.group.groups().inspect(|groups| drop(groups.waits().waiting.lock().remove(&self.key)));
        if has_doubt {
            // Only a checkpoint records the confirmation, and the next start would have the same doubt without it.
            self.replica.shared.scheduler.request();
        }
    }

    async fn query_until_confirmed(&self) {
        let (mut since, mut pause) = (Instant::now(), PAUSE_MIN);
        tracing::warn!(
            replica = self.replica.id.0,
            "the journal has a torn tail; this replica will not vote or acknowledge until other members confirm \
                 its log"
        );
        while let (Some(groups), true) = (self.group.groups(), self.is_current()) {
            let before = *self.group.trust.state.lock();
            match self.round(&groups, since.elapsed()).await {
                None => return,
                Some(Verdict::Wait { .. }) => {}
                Some(_) => since = Instant::now(),
            }
            if *self.group.trust.state.lock() != before {
                pause = PAUSE_MIN;
            }
            // Query again after the pause, or earlier if a leader makes contact.
            let _ = timeout(pause, self.group.trust.called.notified()).await;
            tokio::time::sleep(PAUSE_MIN).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    fn is_current(&self) -> bool {
        !self.replica.has_failed() && self.replica.is_run_by(&self.group)
    }

    /// Runs one round of queries. Returns `None` once the member is confirmed or has become unusable.
    async fn round(&self, groups: &RaftGroups, waited: Duration) -> Option<Verdict> {
        let voters = voters(&self.replica);
        let mut requested: BTreeSet<NodeId> = voters.iter().flatten().copied().collect();
        requested.append(&mut self.group.trust.callers.lock());
        requested.remove(&self.group.node);
        let accounts = groups.accounts(self.key, requested).await;
        let has_waited = *self.group.trust.state.lock() != ConfirmationState::Cut;
        let own = LocalMember { node: self.group.node, account: self.replica.account(&self.group)?, has_waited };
        if own.account.leads {
            // The voters compared this log with their own when they elected it.
            self.confirm(own.node).await;
            return None;
        }
        let mut verdict = evaluate(own, &voters, &accounts, true);
        let mut awaited = BTreeSet::new();
        if matches!(verdict, Verdict::Wait { .. }) {
            let of_some = evaluate(own, &voters, &accounts, false);
            if !is_proven(&of_some, self.replica.doubt(), &voters, &accounts) {
                let absent = voters.iter().flatten().filter(|node| **node != own.node && !accounts.contains_key(node));
                awaited.extend(absent.map(|node| node.broker()));
            } else if waited >= ABSENT_VOTER_WAIT || self.group.trust.is_released.load(Ordering::Acquire) {
                if !has_waited && !matches!(of_some, Verdict::Wait { .. }) {
                    tracing::info!(
                        replica = self.replica.id.0,
                        "some voters are not responding, and this replica continues without them"
                    );
                }
                verdict = of_some;
            }
        }
        self.wait_for(groups, &awaited, waited);
        match verdict {
            Verdict::LeaderKnown { term, last } => {
                self.replica.limit_doubt(Doubt::up_to(last));
                self.follow(term, last);
                if let Some(leader) = accounts.iter().find(|(_, account)| account.leads && account.term == term)
                    && self.is_filled().await
                {
                    self.confirm(*leader.0).await;
                    return None;
                }
            }
            Verdict::Compared { last } => {
                let is_first = !matches!(*self.group.trust.state.lock(), ConfirmationState::Compared { .. });
                let term = accounts.values().map(|account| account.term).max().unwrap_or(0);
                if is_first && term > own.account.term && !self.abstain(term, last).await {
                    return Some(Verdict::Wait { missing: 0 });
                }
                *self.group.trust.state.lock() = ConfirmationState::Compared { last };
                self.replica.limit_doubt(Doubt::up_to(last));
                self.group.allow_elections(own.account.last >= last);
            }
            Verdict::Wait { .. } => {}
        }
        Some(verdict)
    }

    /// Publishes the brokers without which this member cannot continue.
    fn wait_for(&self, groups: &RaftGroups, brokers: &BTreeSet<i32>, waited: Duration) {
        if brokers.is_empty() {
            return drop(groups.waits().waiting.lock().remove(&self.key));
        }
        if groups.waits().waiting.lock().insert(self.key, brokers.clone()).is_none() {
            let way_out = match groups.sessions().config.ticking == Some(self.key) {
                true => "start this broker once with tidemark.recovery.wait.ms=10000",
                false => "run `tidemark partition release`",
            };
            tracing::warn!(
                log = self.replica.with_log(|log| log.dir().display().to_string()).ok(),
                ?brokers,
                "this replica waits for brokers that may have the only copy of acknowledged records; start them, or if \
             their data are lost, {way_out}"
            );
        }
        if groups.waits().timeout.get().is_some_and(|timeout| waited >= *timeout) {
            groups.release(self.key);
        }
    }

    /// Uses up this member's vote in `term` by giving it to nobody. Returns whether that is durable.
    async fn abstain(&self, term: u64, last: Option<LogId>) -> bool {
        let Ok(raft) = self.group.raft().await else { return false };
        let mut request = VoteRequest::new(Vote::new(term, NodeId::UNKNOWN), last);
        // A former leader's lease must not delay this.
        request.leadership_transfer_from = self.replica.read().member.as_ref().and_then(|member| member.vote);
        raft.vote(request).await.is_ok_and(|response| response.vote_granted)
    }

    /// Records a leader. Only the entries that it had at the first query are required.
    fn follow(&self, term: u64, last: Option<LogId>) {
        let mut state = self.group.trust.state.lock();
        if !matches!(*state, ConfirmationState::LeaderKnown { term: known, .. } if known == term) {
            *state = ConfirmationState::LeaderKnown { term, last };
            self.group.allow_elections(false);
        }
    }

    /// Whether the log durably holds the leader's last reported entry.
    async fn is_filled(&self) -> bool {
        let ConfirmationState::LeaderKnown { last, .. } = *self.group.trust.state.lock() else { return false };
        if !when_cached(|| self.replica.holds(last)).await {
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
        self.group.allow_elections(true);
        tracing::info!(replica = self.replica.id.0, %by, "this replica's log is confirmed; it votes and acknowledges again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: [NodeId; 3] = [NodeId::new(1, 0), NodeId::new(2, 0), NodeId::new(3, 0)];

    fn account(leads: bool, term: u64, last: (u64, u64)) -> LogEndReport {
        LogEndReport { leads, whole: true, term, last: Some(LogId::new_term_index(last.0, last.1)) }
    }

    fn compared(last: (u64, u64)) -> Verdict {
        Verdict::Compared { last: Some(LogId::new_term_index(last.0, last.1)) }
    }

    #[test]
    fn all_voters_are_compared_before_a_majority_is() {
        let own = LocalMember { node: VOTERS[0], account: account(false, 3, (2, 9)), has_waited: true };
        let voters = [VOTERS.to_vec()];
        let two = BTreeMap::from([(VOTERS[1], account(false, 3, (3, 4)))]);
        assert_eq!(evaluate(own, &voters, &two, true), Verdict::Wait { missing: 1 });
        assert_eq!(evaluate(own, &voters, &two, false), compared((3, 4)));
        let three = BTreeMap::from([(VOTERS[1], account(false, 3, (2, 4))), (VOTERS[2], account(false, 9, (2, 5)))]);
        assert_eq!(evaluate(own, &voters, &three, true), compared((2, 9)), "the local log is the longest");
        assert_eq!(
            evaluate(own, &voters, &BTreeMap::new(), false),
            Verdict::Wait { missing: 2 },
            "the responses are not a majority"
        );
        assert_eq!(evaluate(own, &[], &two, false), Verdict::Wait { missing: 0 }, "it knows no voter");
    }

    #[test]
    fn while_members_change_each_list_needs_its_own_responses() {
        let own = LocalMember { node: VOTERS[0], account: account(false, 3, (2, 9)), has_waited: true };
        let other = NodeId::new(4, 0);
        let voters = [VOTERS.to_vec(), vec![VOTERS[0], other]];
        let two = BTreeMap::from([(VOTERS[1], account(false, 3, (2, 4)))]);
        assert_eq!(evaluate(own, &voters, &two, false), Verdict::Wait { missing: 2 });
        let three = BTreeMap::from([(VOTERS[1], account(false, 3, (2, 4))), (other, account(false, 3, (2, 4)))]);
        assert_eq!(evaluate(own, &voters, &three, false), compared((2, 9)));
    }

    #[test]
    fn a_leader_of_an_older_term_than_its_vote_confirms_nothing() {
        let own = LocalMember { node: VOTERS[0], account: account(false, 3, (2, 9)), has_waited: true };
        let voters = [VOTERS.to_vec()];
        let led = |term| BTreeMap::from([(VOTERS[1], account(true, term, (2, 7)))]);
        let last = Some(LogId::new_term_index(2, 7));
        assert_eq!(evaluate(own, &voters, &led(3), true), Verdict::LeaderKnown { term: 3, last });
        assert_eq!(evaluate(own, &voters, &led(2), true), Verdict::Wait { missing: 1 });
    }

    #[test]
    fn a_leader_confirms_nothing_while_a_forgotten_vote_may_have_elected_its_successor() {
        let own = LocalMember { node: VOTERS[0], account: account(false, 2, (2, 7)), has_waited: false };
        let (voters, leader) = ([VOTERS.to_vec()], (VOTERS[1], account(true, 2, (2, 7))));
        let known = Verdict::LeaderKnown { term: 2, last: leader.1.last };
        assert_eq!(evaluate(own, &voters, &BTreeMap::from([leader]), true), Verdict::Wait { missing: 1 });
        assert_eq!(evaluate(own, &voters, &BTreeMap::from([leader]), false), known);
        let with_third = |last| BTreeMap::from([leader, (VOTERS[2], account(false, 3, last))]);
        assert_eq!(evaluate(own, &voters, &with_third((2, 7)), true), known);
        assert_eq!(evaluate(own, &voters, &with_third((3, 8)), true), compared((3, 8)));
    }

    #[test]
    fn an_unconfirmed_member_neither_votes_nor_acknowledges() {
        let (trust, last) = (Confirmation::new(false), |index| Some(LogId::new_term_index(2, index)));
        assert!(!trust.takes(VOTERS[1], 9) && !trust.votes_for(last(9).as_ref()));
        assert!(trust.callers.lock().contains(&VOTERS[1]), "a member that calls is queried");
        *trust.state.lock() = ConfirmationState::LeaderKnown { term: 4, last: last(9) };
        assert!(trust.takes(VOTERS[1], 4) && !trust.takes(VOTERS[1], 3) && !trust.votes_for(last(99).as_ref()));
        *trust.state.lock() = ConfirmationState::Compared { last: last(9) };
        assert!(trust.votes_for(last(9).as_ref()) && !trust.votes_for(last(8).as_ref()) && !trust.votes_for(None));
        assert!(!trust.takes(VOTERS[1], 9), "a leader that it voted for is asked too");
        assert!(Confirmation::new(true).takes(VOTERS[1], 0) && Confirmation::new(true).votes_for(None));
    }
}
