//! A member's side of the registrations that `sessions` carries: the leader's offers, and the follower's answers.

use std::sync::Arc;

use openraft::Instant as _;
use tokio::time::{Duration, Instant};

use super::{
    config::{LogId, Raft, Vote},
    groups::RaftGroup,
    heartbeat::{Change, Offer},
    member::{RaftMember, log_id},
    status::{FollowerStatus, metrics},
};
use crate::{
    os::cached::if_cached,
    raft::{
        node_id::NodeId,
        replica::{LockedState, Replica, State},
        role::Role,
    },
};

/// The broker and the id of an incoming session.
type Session = (i32, u64);

/// How a member stands with the others. Its lock is taken after the replica's.
#[derive(Debug)]
pub(super) struct Standing {
    /// The session and the vote of the leader that has registered with this follower.
    pub registered: Option<(Session, Vote)>,
    /// When a leader last sent an append.
    pub heard: Option<Instant>,
    /// The earliest time for an election, and the attempts since there was a leader.
    pub campaign_at: Instant,
    pub attempts: u32,
    /// When the member stored its vote, if that election is still open.
    pub voted: Option<Instant>,
    /// The last epoch in which the member has stepped down.
    pub left_epoch: Option<i32>,
    /// The epoch that the member knew when it last looked.
    pub epoch: i32,
    /// When the instance was last needed, and when a record was last written.
    pub used: Instant,
    pub written: Option<Instant>,
    /// The instance dates from before the sessions. openraft silences such a leader when it is idle.
    pub has_ticking_config: bool,
    /// The next instance is loaded for an election.
    pub is_electing: bool,
    pub lead: Option<Lead>,
    pub is_stopped: bool,
}

/// A leader's registrations in one term.
#[derive(Debug)]
pub(super) struct Lead {
    pub vote: Vote,
    pub links: Vec<Link>,
    /// Whether the leader has sessions with a majority.
    pub has_majority: bool,
    /// Since when the voters without a session could elect another leader.
    pub outnumbered_since: Option<Instant>,
    /// No other member leads before this time.
    pub reads_until: Option<Instant>,
    /// The leader has stopped leading, and waits for the election of its successor.
    pub is_transferring: bool,
    /// The time of the next heartbeat for the followers that are behind, and the number of those so far.
    pub repair_at: Instant,
    pub repairs: u32,
}

/// What a leader knows about another member without its instance.
#[derive(Debug)]
pub(super) struct Link {
    pub node: NodeId,
    /// The outgoing session in which the leader has last offered to register.
    pub session: Option<u64>,
    /// The session in which the member has accepted that.
    pub registered_in: Option<u64>,
    /// The member's broker is impaired, so the leader does not stay loaded for it.
    pub is_spared: bool,
    pub state: LinkState,
    pub matched: Option<u64>,
    pub heard: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkState {
    /// The leader must offer to register.
    Due,
    Offered,
    /// The member has refused, lacks the vote or the commit index, or may have missed an append.
    Behind,
    /// The member needs nothing but the next entries.
    Current,
}

impl Lead {
    pub fn new(vote: Vote) -> Self {
        Self {
            vote,
            links: Vec::new(),
            has_majority: false,
            outnumbered_since: None,
            reads_until: None,
            is_transferring: false,
            repair_at: Instant::now(),
            repairs: 0,
        }
    }
}

impl Link {
    pub fn new(node: NodeId) -> Self {
        let state = LinkState::Due;
        Self { node, session: None, registered_in: None, is_spared: false, state, matched: None, heard: None }
    }
}

impl Standing {
    pub fn new(epoch: i32, campaign_at: Instant) -> Self {
        let (registered, heard, attempts, written, has_ticking_config, lead, is_stopped) = Default::default();
        Self {
            registered,
            heard,
            campaign_at,
            attempts,
            voted: None,
            left_epoch: None,
            epoch,
            used: Instant::now(),
            written,
            has_ticking_config,
            is_electing: false,
            lead,
            is_stopped,
        }
    }

    fn link_on(&mut self, broker: i32) -> impl Iterator<Item = &mut Link> {
        self.lead.iter_mut().flat_map(|lead| &mut lead.links).filter(move |link| link.node.broker() == broker)
    }
}

impl RaftGroup {
    /// Answers an offer. Returns `None` for a refusal, and otherwise whether this member is current.
    pub(super) fn register(&self, replica: &Replica, session: Session, offer: &Offer) -> Option<bool> {
        let held = replica.read();
        let member = held.member.as_deref().filter(|member| member.node == offer.to && held.state.log().is_ok())?;
        let mut standing = self.standing.lock();
        if standing.is_stopped || self.has_ended() || !offer.vote.committed || !is_followed(member, &offer.vote) {
            return None;
        }
        (standing.registered, standing.attempts) = (Some((session, offer.vote)), 0);
        Some(member.vote == Some(offer.vote) && member.applied >= offer.committed && self.trust.is_whole())
    }

    /// Ends the registration from a session. After `pause`, the members campaign one after another.
    pub(super) fn release(self: &Arc<Self>, replica: &Replica, session: Session, pause: Duration) {
        let turn = self.turn(replica, session.0);
        let mut standing = self.standing.lock();
        if standing.registered.take_if(|(own, _)| *own == session).is_some() {
            // openraft honours the lease of the last append.
            let lease_end = standing.heard.take().map_or_else(Instant::now, |heard| heard + self.timing.lease());
            standing.campaign_at = lease_end.max(Instant::now() + pause) + turn;
            drop(standing);
            self.stir();
        }
    }

    /// Whether this member must refuse votes, because its group has a leader with a session. openraft's lease does not say
    /// so, since an idle leader sends no appends.
    pub(super) fn has_live_leader(&self, replica: &Replica) -> bool {
        let held = replica.read();
        let (Some(member), standing) = (held.member.as_deref(), self.standing.lock()) else { return false };
        let leads = |lead: &Lead| member.vote == Some(lead.vote) && lead.has_majority && !lead.is_transferring;
        standing.registered.is_some_and(|(_, vote)| is_followed(member, &vote))
            || standing.lead.as_ref().is_some_and(leads)
    }

    /// Takes note of an append from a leader.
    pub(super) fn note_append(&self, vote: &Vote, has_records: bool) {
        let (mut standing, now) = (self.standing.lock(), Instant::now());
        standing.used = now;
        if vote.leader_id.term >= u64::from(standing.epoch.unsigned_abs()) {
            (standing.heard, standing.attempts) = (Some(now), 0);
            standing.written = standing.written.max(has_records.then_some(now));
        }
    }

    /// Takes note that a vote is durable.
    pub(super) fn note_vote(&self, vote: &Vote) {
        let mut standing = self.standing.lock();
        standing.voted = (!vote.committed).then(Instant::now);
    }

    /// Keeps the instance loaded for a while, because more work is likely.
    pub(super) fn note_written(&self) {
        self.standing.lock().written = Some(Instant::now());
    }

    /// Takes a follower's answer to an offer.
    pub(super) fn note_answer(self: &Arc<Self>, session: u64, offer: &Offer, is_current: bool) {
        let mut standing = self.standing.lock();
        let Some(lead) = standing.lead.as_mut().filter(|lead| lead.vote == offer.vote) else { return };
        let awaits =
            |link: &&mut Link| (link.node, link.session, link.state) == (offer.to, Some(session), LinkState::Offered);
        let Some(link) = lead.links.iter_mut().find(awaits) else { return };
        link.registered_in = is_current.then_some(session);
        if is_current {
            (link.state, link.matched) = (LinkState::Current, link.matched.max(offer.committed.map(|id| id.index)));
        } else {
            (link.state, link.matched) = (LinkState::Behind, None);
            drop(standing);
            self.stir();
        }
    }

    /// Takes note that the member on a broker may have missed an append, or has ended its registration.
    pub(super) fn note_behind(self: &Arc<Self>, broker: i32) {
        let mut is_news = false;
        for link in self.standing.lock().link_on(broker).filter(|link| link.state != LinkState::Behind) {
            link.heard = self.last_contact(link);
            // Without a session, the next offer finds out.
            if link.session.is_some() && link.session == self.sessions.id_with(broker) {
                (link.state, is_news) = (LinkState::Behind, true);
                link.registered_in = None;
            }
        }
        if is_news {
            self.stir();
        }
    }

    /// Offers to register with a member, unless that is done in the current session.
    pub(super) fn offer(&self, link: &mut Link, vote: Vote, committed: Option<LogId>) {
        let Some(session) = self.sessions.id_with(link.node.broker()) else { return };
        if link.session != Some(session) || link.state == LinkState::Due {
            (link.heard, link.session, link.state) = (self.last_contact(link), Some(session), LinkState::Offered);
            let offer = Some(Offer { to: link.node, vote, committed });
            self.sessions.send(link.node.broker(), session, Change { key: self.key, offer });
        }
    }

    /// Makes the leader offer its commit index again. openraft may not have sent it to a follower that acknowledged late.
    pub(super) fn renew_offers(self: &Arc<Self>) {
        let mut standing = self.standing.lock();
        let Some(lead) = &mut standing.lead else { return };
        for link in lead.links.iter_mut().filter(|link| link.state == LinkState::Current) {
            (link.heard, link.state) = (self.last_contact(link), LinkState::Due);
        }
        drop(standing);
        self.stir();
    }

    pub(super) fn withdraw(&self, link: &mut Link) {
        link.heard = self.last_contact(link);
        link.registered_in = None;
        if let Some(session) = link.session.take() {
            self.sessions.send(link.node.broker(), session, Change { key: self.key, offer: None });
        }
    }

    /// Ends the leader's registrations, so that the transfer ends in an election even if its target fails.
    pub(super) fn begin_transfer(&self) {
        if let Some(lead) = &mut self.standing.lock().lead {
            lead.is_transferring = true;
            lead.links.iter_mut().for_each(|link| self.withdraw(link));
        }
    }

    /// Ends all registrations for good.
    pub(super) fn resign(&self) {
        let mut standing = self.standing.lock();
        standing.is_stopped = true;
        standing.lead.take().into_iter().flat_map(|lead| lead.links).for_each(|mut link| self.withdraw(&mut link));
        let registered = standing.registered.take();
        drop(standing);
        registered.into_iter().for_each(|(session, _)| self.sessions.drop_registration(session, self.key));
    }

    /// When a member was last known to be alive. The session vouches for one that is current.
    fn last_contact(&self, link: &Link) -> Option<Instant> {
        let session = link.session.filter(|_| link.state == LinkState::Current);
        link.heard.max(session.and_then(|session| self.sessions.responded(link.node.broker(), session)))
    }

    /// Adds what the leader knows from its sessions and its earlier instances to what the instance reports.
    pub(super) fn complete_followers(&self, role: Role, followers: &mut Vec<FollowerStatus>) {
        let standing = self.standing.lock();
        let is_of_role =
            |lead: &&Lead| role.leads() && lead.vote.leader_id.term == u64::from(role.epoch().unsigned_abs());
        for link in standing.lead.iter().filter(is_of_role).flat_map(|lead| &lead.links) {
            let age_ms = self.last_contact(link).map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX));
            match followers.iter_mut().find(|follower| follower.node == link.node) {
                Some(known) => {
                    known.matched_index = known.matched_index.or(link.matched);
                    known.last_contact_ms = known.last_contact_ms.into_iter().chain(age_ms).min();
                }
                None => followers.push(FollowerStatus {
                    node: link.node,
                    matched_index: link.matched,
                    last_contact_ms: age_ms,
                }),
            }
        }
    }

    /// Keeps what the instance knows about the followers, and returns whether all that can be reached have everything.
    pub(super) fn keep_progress(&self, raft: &Raft, lead: &mut Lead) -> bool {
        let (known, mut is_complete) = (metrics(raft), true);
        for link in &mut lead.links {
            let matched = known.replication.as_ref().and_then(|all| *all.get(&link.node)?).map(|id| id.index);
            let heard =
                known.heartbeat.as_ref().and_then(|all| *all.get(&link.node)?).map(|at| Instant::now() - at.elapsed());
            (link.matched, link.heard) = (matched.or(link.matched), link.heard.max(heard));
            let has_all = link.state == LinkState::Current && link.matched == known.last_log_index;
            is_complete &= has_all || link.is_spared || self.sessions.id_with(link.node.broker()).is_none();
        }
        is_complete
    }

    /// Lets the leader's next instance start at the last entry that all followers have, by hiding the earlier ones. Otherwise
    /// it would search their logs for that position, with a round trip and a read for each step. Without any entry it would
    /// send snapshots. A member that joins later gets one.
    pub(super) fn forget_replicated(&self, replica: &Replica) {
        let mut held = replica.write();
        let LockedState { state: State::Open(log), member: Some(member), .. } = &mut *held else { return };
        let standing = self.standing.lock();
        let Some(lead) = standing.lead.as_ref().filter(|lead| member.vote == Some(lead.vote)) else { return };
        let everywhere = |applied: &LogId| lead.links.iter().all(|link| link.matched >= Some(applied.index));
        let Some(index) = member.applied.filter(everywhere).and_then(|applied| applied.index.checked_sub(1)) else {
            return;
        };
        if let Some(Ok(Some(header))) = if_cached(|| log.header_at(index)) {
            (member.purged, member.snapshot) =
                (member.purged.max(Some(log_id(header.partition_leader_epoch, index))), true);
        }
    }
}

/// Whether a member would follow the leader with this vote.
pub(super) fn is_followed(member: &RaftMember, leader: &Vote) -> bool {
    member.vote.is_none_or(|own| own.leader_id.term <= leader.leader_id.term)
}
