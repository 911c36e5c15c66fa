//! Dispatches requests from other members to the right Raft group. `message` decodes them.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};

use super::{
    config::{RaftTypes, Vote},
    groups::RaftGroups,
    heartbeat,
    instance::Handle,
    message::{self, Fields, Head, Kind, MalformedMessage},
    registration::is_followed,
};
use crate::{
    liveness::{Impairment, Route},
    raft::{node_id::NodeId, replica::Replica, storage::directory::ReplicaKey},
};

const DISK_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(5);

/// Why a request was not served. No vote or acknowledgement was given.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ServeError {
    /// The request is malformed, so the connection cannot be trusted.
    #[error(transparent)]
    Malformed(#[from] MalformedMessage),
    /// An entry is corrupt because the leader's log is damaged. Other Raft groups on the connection are unaffected.
    #[error("the frame with index {index} has an invalid checksum: the leader's log is damaged")]
    DamagedFrame {
        /// The Raft index of the entry.
        index: u64,
    },
    /// An entry was written by a newer version. This member lags until its broker is upgraded.
    #[error("the frame with index {index} was written by a newer version: upgrade this broker")]
    UnknownFrame {
        /// The Raft index of the entry.
        index: u64,
    },
    /// This broker does not host the addressed member.
    #[error("this broker does not host the addressed Raft member")]
    NoSuchMember,
    /// The member's log may have lost its tail and is not confirmed yet, or the store has yet to confirm its slices.
    #[error("this member's log is not confirmed yet")]
    Unconfirmed,
    /// The Raft group has stopped.
    #[error("the Raft group has stopped: {0}")]
    Stopped(String),
}

/// The future response to a request.
pub type ResponseFuture = BoxFuture<'static, Result<Vec<Bytes>, ServeError>>;

impl RaftGroups {
    /// Serves a request from a member on the broker of `from`. The request is queued in openraft before this returns,
    /// so each Raft group processes requests in the order of the calls.
    #[allow(clippy::needless_pass_by_value, reason = "the signature is public")]
    pub fn serve(&self, from: NodeId, body: Bytes) -> ResponseFuture {
        let liveness = &self.sessions().config.liveness;
        let sender = liveness.peer(from.broker());
        // A leader that can call but not be called would keep its followers from electing another. A broker without a majority
        // elects nobody, and may find the others' addresses only in the entries that it lacks.
        let is_cut_off = || liveness.own().impairment == Some(Impairment::CutOff);
        if sender.route == Route::Silent && sender.standing.is_some() && !is_cut_off() {
            return std::future::ready(Err(stopped("this broker cannot reach the sender"))).boxed();
        }
        self.sessions().note_heard(from.broker());
        self.begin(from, &body).unwrap_or_else(|error| std::future::ready(Err(error)).boxed())
    }

    fn begin(&self, from: NodeId, body: &Bytes) -> Result<ResponseFuture, ServeError> {
        let mut fields = Fields::new(body);
        let head = Head::decode(&mut fields)?;
        if head.kind == Kind::Heartbeat {
            let response = self.serve_heartbeat(from.broker(), &heartbeat::read(&mut fields)?)?;
            return Ok(ready(heartbeat::response(response.as_ref())));
        }
        // A member that was given up counts as missing. An append shows that a leader exists that can fill a
        // replacement.
        let found = self.group(&head.key).filter(|(group, replica)| group.node == head.to && !replica.has_failed());
        let Some((group, replica)) = found else {
            if head.kind == Kind::Append && from.broker() != head.to.broker() {
                self.missed().insert(head.key, head.to);
            }
            return Err(ServeError::NoSuchMember);
        };
        // Requests that wait for a disk that hangs would fill the memory.
        if self.sessions().config.liveness.own().is_out_of_service && self.sessions().disk_wait() > DISK_WAIT_MAX {
            return Err(stopped("its disk hangs"));
        }
        match head.kind {
            Kind::Append => {
                let request = message::read_append(&mut fields)?;
                check_sender(from, request.vote.leader_id.voted_for)?;
                let bytes = request.entries.iter().map(|entry| entry.payload.size()).sum();
                if bytes > 0 && replica.must_make_room(bytes) {
                    return Err(stopped("its disk is nearly full"));
                }
                let leader = request.vote.leader_id;
                // A leader of an older term cannot confirm this member, so it must learn of the newer one and make way.
                let is_deposed = || replica.read().member.as_ref().is_some_and(|own| !is_followed(own, &request.vote));
                unless_unconfirmed(group.trust.takes(leader.voted_for, leader.term) || is_deposed())?;
                group.note_append(&request.vote, request.entries.iter().any(|entry| entry.payload.has_records()));
                Ok(group.serve_in_order(|raft| append(raft, request).boxed()))
            }
            Kind::Vote | Kind::PreVote => {
                let own = replica.read().member.as_ref().and_then(|member| member.vote);
                let request = message::read_vote(&mut fields, own)?;
                check_sender(from, request.vote.leader_id.voted_for)?;
                unless_unconfirmed(group.trust.votes_for(request.last_log_id.as_ref()))?;
                if request.leadership_transfer_from.is_none() && group.has_live_leader(&replica) {
                    return Ok(ready(refusal(&replica)));
                }
                group.note_election();
                Ok(group.serve_in_order(move |raft| vote(raft, head, request).boxed()))
            }
            Kind::Transfer => {
                let request = message::read_transfer(&mut fields)?;
                check_sender(from, request.from_leader().leader_id.voted_for)?;
                unless_unconfirmed(group.trust.is_whole())?;
                Ok(group.serve_in_order(|raft| transfer(raft, request).boxed()))
            }
            Kind::SnapshotBegin => {
                let begin = message::read_begin(&mut fields)?;
                let leader = begin.vote.leader_id;
                check_sender(from, leader.voted_for)?;
                unless_unconfirmed(group.trust.takes(leader.voted_for, leader.term))?;
                Ok(ready(message::begin_response(group.begin_receiving(&replica, from, begin)?)))
            }
            Kind::SnapshotPiece => {
                group.receive(&replica, from, &message::read_piece(&mut fields)?)?;
                Ok(ready(Bytes::new()))
            }
            Kind::SnapshotEnd => {
                let (vote, last) = message::read_end(&mut fields)?;
                check_sender(from, vote.leader_id.voted_for)?;
                unless_unconfirmed(group.trust.takes(vote.leader_id.voted_for, vote.leader_id.term))?;
                let ending = group.end_receiving(&replica, vote, last)?;
                Ok(async move { Ok(vec![message::end_response(ending.await?.as_ref())]) }.boxed())
            }
            Kind::LogEndReport | Kind::Heartbeat => {
                fields.end()?;
                let account = replica.account(&group).ok_or_else(|| stopped("its log cannot be used"))?;
                Ok(ready(message::account(&account)))
            }
        }
    }
}

/// Logs a vote at the moment at which another member can learn of it.
pub(super) fn log_vote((topic_id, partition): ReplicaKey, node: NodeId, vote: &Vote) {
    let (term, candidate) = (vote.leader_id.term, vote.leader_id.voted_for);
    tracing::debug!(%topic_id, partition, %node, term, %candidate, "the Raft member has voted");
}

async fn append(raft: Handle, request: AppendEntriesRequest<RaftTypes>) -> Result<Vec<Bytes>, ServeError> {
    Ok(vec![message::append_response(&raft.append_entries(request).await.map_err(stopped)?)])
}

async fn vote(raft: Handle, head: Head, request: VoteRequest<RaftTypes>) -> Result<Vec<Bytes>, ServeError> {
    let vote = request.vote;
    let response = if head.kind == Kind::Vote { raft.vote(request).await } else { raft.pre_vote(request).await };
    let response = response.map_err(stopped)?;
    if head.kind == Kind::Vote && response.vote_granted {
        log_vote(head.key, head.to, &vote);
    }
    Ok(vec![message::vote_response(&response)])
}

/// Refuses a vote without loading the instance.
fn refusal(replica: &Replica) -> Bytes {
    let own = replica.read().member.as_ref().and_then(|member| member.vote);
    message::vote_response(&VoteResponse::new(own.unwrap_or_else(|| Vote::new(0, NodeId::default())), None, false))
}

async fn transfer(raft: Handle, request: TransferLeaderRequest<RaftTypes>) -> Result<Vec<Bytes>, ServeError> {
    Ok(vec![message::transfer_response(&raft.handle_transfer_leader(request).await.map_err(stopped)?)])
}

fn ready(response: Bytes) -> ResponseFuture {
    std::future::ready(Ok(vec![response])).boxed()
}

/// Checks that a request names a member on the broker that sent it.
fn check_sender(from: NodeId, member: NodeId) -> Result<(), ServeError> {
    if from.broker() == member.broker() {
        Ok(())
    } else {
        Err(MalformedMessage("the sender claims to be a member on another broker").into())
    }
}

fn unless_unconfirmed(may: bool) -> Result<(), ServeError> {
    if may { Ok(()) } else { Err(ServeError::Unconfirmed) }
}

#[allow(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn stopped(error: impl ToString) -> ServeError {
    ServeError::Stopped(error.to_string())
}

/// Polls the future once. That puts the request into openraft's queue, which always has capacity.
pub(super) fn poll_once(serving: ResponseFuture) -> ResponseFuture {
    let mut serving: Pin<Box<_>> = Box::pin(tokio::task::unconstrained(serving));
    match serving.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(response) => std::future::ready(response).boxed(),
        Poll::Pending => serving,
    }
}
