//! The timers of a Raft member in a cluster with sessions. They replace openraft's, which never rest.
//!
//! A member has a task only while something is due: an election for a follower without a registered leader, heartbeats
//! for followers that are behind, or the unloading of its instance. Whatever changes its state calls [`RaftGroup::stir`].

use std::{
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::Duration,
};

use openraft::{ServerState, async_runtime::watch::WatchReceiver};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    config::{Raft, RaftMembership},
    groups::RaftGroup,
    member::RaftMember,
    registration::{Lead, Link, LinkState, Standing, is_followed},
    status::metrics,
    step_down::{can_commit, could_elect},
};
use crate::{
    liveness::Impairment,
    raft::{node_id::NodeId, replica::Replica, role::Role},
    tasks::{self, TaskKind},
};

/// An instance stays loaded for this long after a record, so that a sensor's next one finds it.
const KEPT_AFTER_WRITE: Duration = Duration::from_secs(20);
/// It stays for this long after any other use.
const KEPT_AFTER_USE: Duration = Duration::from_millis(1000);
/// The first pause between two attempts of an election or a repair. It doubles with each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The longest pause between two elections of a member that keeps losing.
const ELECTION_PAUSE_MAX: Duration = Duration::from_secs(3);

const RESTING: u8 = 0;
const WATCHING: u8 = 1;
const STIRRED: u8 = 2;

/// Whether a member has a task, and what wakes it.
#[derive(Debug, Default)]
pub(super) struct Watch {
    state: AtomicU8,
    stirred: Notify,
}

/// What a member must do next.
#[derive(Debug, Clone, Copy)]
enum Next {
    Campaign,
    Repair,
    StepDown,
    WaitUntil(Instant),
    Rest,
}

impl RaftGroup {
    /// Whether the sessions and this file time the member.
    pub(super) fn is_watched(&self) -> bool {
        self.sessions.is_enabled.load(Ordering::Acquire) && self.sessions.config.ticking != Some(self.key)
    }

    /// Makes the member look at its state again. Any thread may call this, with any lock.
    pub(in crate::raft) fn stir(self: &Arc<Self>) {
        if !self.is_watched() {
            return;
        }
        if self.watch.state.swap(STIRRED, Ordering::AcqRel) == RESTING {
            let _runtime = self.runtime.enter();
            tasks::spawn(TaskKind::RaftMember, Arc::clone(self).watch_boxed());
        } else {
            self.watch.stirred.notify_one();
        }
    }

    /// The box keeps the compiler from following the cycle of loading, watching and unloading.
    fn watch_boxed(self: Arc<Self>) -> futures_util::future::BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                self.watch.state.store(WATCHING, Ordering::Release);
                if let Some(due) = self.act().await {
                    let _ = timeout_at(due, self.watch.stirred.notified()).await;
                } else if self
                    .watch
                    .state
                    .compare_exchange(WATCHING, RESTING, Ordering::AcqRel, Ordering::Acquire)
                    .is_ok()
                {
                    return;
                }
            }
        })
    }

    /// Does what is due, and returns the time of the next look.
    async fn act(self: &Arc<Self>) -> Option<Instant> {
        let replica = self.replica.upgrade()?;
        // The rare steps are boxed, so that a waiting task stays small.
        let due = match self.next(&replica) {
            Next::Campaign => return Box::pin(self.campaign(&replica)).await.or(Some(Instant::now())),
            Next::Repair => return Box::pin(self.repair(&replica)).await.or(Some(Instant::now())),
            Next::StepDown => {
                Box::pin(self.step_down(&replica)).await;
                return Some(Instant::now() + PAUSE_MIN);
            }
            Next::WaitUntil(due) => Some(due),
            Next::Rest => None,
        };
        let unload_at = match self.unload_at() {
            Some(at) if at <= Instant::now() => {
                let is_unused = |raft: &Arc<Raft>| Arc::strong_count(raft) == 1 && self.is_idle(raft);
                let unloaded = Box::pin(self.unload(&replica, is_unused)).await;
                (!unloaded).then(|| Instant::now() + KEPT_AFTER_USE)
            }
            // The number of loaded instances may pass its limit in the meantime.
            later => later.map(|at| at.min(Instant::now() + KEPT_AFTER_WRITE / 4)),
        };
        due.into_iter().chain(unload_at).min()
    }

    /// Brings the registrations in line with the member's role.
    fn next(&self, replica: &Replica) -> Next {
        let held = replica.read();
        let Some(member) = held.member.as_deref().filter(|_| held.state.log().is_ok() && !self.has_ended()) else {
            drop(held);
            self.resign();
            return Next::Rest;
        };
        let mut standing = self.standing.lock();
        let (Some(members), Some(groups), false) = (member.newest_members(), self.groups(), standing.is_stopped) else {
            return Next::Rest;
        };
        members
            .nodes()
            .filter(|(node, _)| node.broker() != self.node.broker())
            .for_each(|(node, _)| groups.keep_session(node.broker()));
        let leads = matches!(replica.role(), Role::Leader { .. }).then_some(member.vote).flatten();
        let former = standing.lead.take_if(|lead| Some(lead.vote) != leads);
        former.into_iter().flat_map(|lead| lead.links).for_each(|mut link| self.withdraw(&mut link));
        let stale = standing.registered.take_if(|(_, vote)| !is_followed(member, vote));
        if std::mem::replace(&mut standing.epoch, member.epoch()) != member.epoch() {
            // An election is under way. After a failover, clients are likely to wait for it.
            standing.campaign_at = Instant::now() + self.election_timeout();
            standing.written = standing.written.max((member.epoch() > 1).then(Instant::now));
        }
        let next = match leads.filter(|vote| vote.committed && vote.leader_id.voted_for == self.node) {
            Some(vote) => self.next_as_leader(standing.lead.get_or_insert_with(|| Lead::new(vote)), member, members),
            None => self.next_as_follower(&mut standing, member),
        };
        drop((standing, held));
        stale.into_iter().for_each(|(session, _)| self.sessions.drop_registration(session, self.key));
        next
    }

    fn next_as_leader(&self, lead: &mut Lead, member: &RaftMember, members: &RaftMembership) -> Next {
        let removed = lead.links.extract_if(.., |link| members.get_node(&link.node).is_none());
        removed.for_each(|mut link| self.withdraw(&mut link));
        for (node, _) in members.nodes().filter(|(node, _)| **node != self.node) {
            if !lead.links.iter().any(|link| link.node == *node) {
                lead.links.push(Link::new(*node));
            }
        }
        lead.has_majority = self.reaches_majority(members);
        let is_outnumbered = !lead.has_majority && could_elect(members, |node| !self.has_session_with(node));
        lead.outnumbered_since = is_outnumbered.then(|| lead.outnumbered_since.unwrap_or_else(Instant::now));
        if self.leaves_lead_to_others(members) {
            return Next::StepDown;
        }
        if !lead.has_majority || lead.is_transferring {
            // The followers that this leader still reaches may be needed to elect another.
            lead.links.iter_mut().for_each(|link| self.withdraw(link));
            lead.reads_until = None;
            return lead.outnumbered_since.map_or(Next::Rest, |since| self.next_when_outnumbered(since));
        }
        for link in &mut lead.links {
            self.offer(link, lead.vote, member.applied);
            link.is_spared = self.can_spare(link.node, members);
        }
        let is_reached = |link: &&Link| {
            !link.is_spared && link.session.is_some() && link.session == self.sessions.id_with(link.node.broker())
        };
        let has = |state| lead.links.iter().filter(is_reached).any(|link| link.state == state);
        match (has(LinkState::Behind), has(LinkState::Offered)) {
            (true, _) if lead.repair_at <= Instant::now() => Next::Repair,
            (true, _) => Next::WaitUntil(lead.repair_at),
            (false, is_waiting) => {
                lead.repairs *= u32::from(is_waiting);
                Next::Rest
            }
        }
    }

    /// Sessions also end when a connection is replaced, so the leader first waits for new ones.
    fn next_when_outnumbered(&self, since: Instant) -> Next {
        let view = self.view();
        let due = since + self.timing.lease() + view.slack;
        if !view.is_active() {
            Next::Rest
        } else if due <= Instant::now() || view.own.impairment == Some(Impairment::CutOff) {
            Next::StepDown
        } else {
            Next::WaitUntil(due)
        }
    }

    fn next_as_follower(&self, standing: &mut Standing, member: &RaftMember) -> Next {
        // A leader that has removed itself may be the only one with the entry that says so.
        let votes = member.memberships_in_force().any(|members| members.voter_ids().any(|voter| voter == self.node));
        if standing.registered.is_some() || !votes || !self.may_elect.load(Ordering::Acquire) {
            return Next::Rest;
        }
        let may_lead = |members| self.reaches_majority(members) && !self.leaves_lead_to_others(members);
        if !member.newest_members().is_some_and(may_lead) {
            // A new session or view stirs the member. The leader then needs a moment to register again.
            standing.attempts = u32::MAX;
            return Next::Rest;
        }
        let is_new = member.voted_leader().is_none() && member.epoch() == 0;
        if standing.attempts == u32::MAX {
            let pause = self.timing.session_interval() + self.jitter(self.timing.session_interval());
            let pause = if is_new { Duration::ZERO } else { pause };
            (standing.attempts, standing.campaign_at) = (0, standing.campaign_at.max(Instant::now() + pause));
        }
        if let Some(heard) = standing.heard.take() {
            standing.campaign_at = standing.campaign_at.max(heard + self.timing.lease() + self.election_timeout());
        }
        if standing.campaign_at <= Instant::now() {
            Next::Campaign
        } else if is_new {
            Next::WaitUntil(self.await_first_leader(standing, member))
        } else {
            Next::WaitUntil(standing.campaign_at)
        }
    }

    /// Whether this broker has sessions with a majority of each set of voters.
    fn reaches_majority(&self, members: &RaftMembership) -> bool {
        can_commit(members, |node| self.has_session_with(node))
    }

    fn has_session_with(&self, node: NodeId) -> bool {
        node == self.node || self.sessions.id_with(node.broker()).is_some()
    }

    fn jitter(&self, max: Duration) -> Duration {
        Duration::from_micros(self.sessions.config.random.below(max.as_micros() as u64))
    }

    pub(super) fn election_timeout(&self) -> Duration {
        Duration::from_millis(
            self.sessions.config.random.between(self.timing.election_ms_min, self.timing.election_ms_max),
        )
    }

    /// Starts a pre-vote, and keeps its permit until the group has a leader or the attempt has had its time.
    async fn campaign(self: &Arc<Self>, replica: &Replica) -> Option<Instant> {
        let _permit = self.sessions.elections.acquire().await.ok()?;
        if !matches!(self.next(replica), Next::Campaign) {
            return None;
        }
        if self.defers_election() {
            return Some(Instant::now() + self.timing.session_interval());
        }
        let pause = {
            let mut standing = self.standing.lock();
            let pause = (PAUSE_MIN * 2_u32.saturating_pow(standing.attempts).min(1 << 10)).min(ELECTION_PAUSE_MAX);
            let pause = self.timing.stretch(pause);
            standing.attempts += 1;
            (standing.campaign_at, standing.used) = (Instant::now() + pause + self.jitter(pause), Instant::now());
            pause
        };
        self.note_election();
        let raft = self.raft().await.ok()?;
        let (mut changes, term) = (raft.server_metrics(), metrics(&raft).current_term);
        raft.trigger().elect(true).await.ok()?;
        let is_elected = |known: &openraft::metrics::RaftServerMetrics<_>| {
            let vote: &super::config::Vote = &known.vote;
            vote.committed && vote.leader_id.term > term
        };
        let _ = timeout(pause.min(self.timing.session_interval()), changes.wait_until(is_elected)).await;
        // A pre-vote that has succeeded takes longer on a busy broker, and another one would only disturb its election.
        if metrics(&raft).current_term > term
            && timeout(self.timing.lease(), changes.wait_until(is_elected)).await.is_err()
            && matches!(self.next(replica), Next::WaitUntil(_))
        {
            // After a split vote, the members try in turn. Their random timeouts would often collide again.
            let wait = Duration::from_millis(self.timing.election_ms_min) + self.turn(replica, -1);
            self.standing.lock().campaign_at = Instant::now() + wait + self.jitter(PAUSE_MIN);
        }
        None
    }

    /// Lets openraft send a heartbeat, which carries the vote and the commit index and finds missing entries.
    async fn repair(self: &Arc<Self>, replica: &Replica) -> Option<Instant> {
        let _permit = self.sessions.repairs.acquire().await.ok()?;
        if !matches!(self.next(replica), Next::Repair) {
            return None;
        }
        let (behind, is_first): (Vec<NodeId>, bool) = {
            let mut standing = self.standing.lock();
            let lead = standing.lead.as_mut()?;
            let pause = PAUSE_MIN * 2_u32.saturating_pow(lead.repairs).min(1 << 10);
            lead.repair_at = Instant::now() + pause.min(Duration::from_millis(self.timing.heartbeat_ms));
            lead.repairs = lead.repairs.saturating_add(1);
            let behind =
                lead.links.iter().filter(|link| link.state == LinkState::Behind).map(|link| link.node).collect();
            (behind, lead.repairs == 1)
        };
        let raft = self.raft().await.ok()?;
        if is_first {
            raft.trigger().reset_backoff(behind.clone()).await.ok()?;
        }
        raft.trigger().heartbeat().await.ok()?;
        sleep(PAUSE_MIN / 2).await;
        let mut standing = self.standing.lock();
        standing.used = Instant::now();
        let links = standing.lead.iter_mut().flat_map(|lead| &mut lead.links);
        links.filter(|link| behind.contains(&link.node)).for_each(|link| link.state = LinkState::Due);
        None
    }

    /// The earliest time at which a loaded instance may be unloaded.
    fn unload_at(&self) -> Option<Instant> {
        self.loaded()?;
        let standing = self.standing.lock();
        let is_kept = self.sessions.loaded() <= self.sessions.config.loaded_max && !standing.has_ticking_config;
        let after_write = standing.written.map(|at| at + if is_kept { KEPT_AFTER_WRITE } else { KEPT_AFTER_USE });
        after_write.max(Some(standing.used + KEPT_AFTER_USE))
    }

    /// Whether the instance has nothing left to do.
    fn is_idle(&self, raft: &Raft) -> bool {
        let (known, mut standing) = (metrics(raft), self.standing.lock());
        let is_applied = known.last_applied == known.local_committed && known.running_state.is_ok();
        let is_done = match (&mut standing.lead, known.state) {
            (Some(lead), ServerState::Leader) => {
                let is_committed = known.last_applied.map(|id| id.index) == known.last_log_index;
                self.keep_progress(raft, lead) && is_committed && !lead.is_transferring
            }
            (None, state) => state != ServerState::Leader,
            (Some(_), _) => false,
        };
        is_applied && is_done && self.pending.is_empty()
    }
}
