//! The life of a proposal: a batch is proposed, appended by the leader and then committed.

use std::{
    future::{Future, IntoFuture},
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use openraft::{
    errors::ClientWriteError,
    raft::{ClientWriteResult, responder::Responder},
    vote::leader_id_std::CommittedLeaderId,
};
use tidemark_record::BatchHeader;
use tokio::sync::oneshot;

use super::{
    config::{Raft, RaftTypes},
    entry::{BatchCommand, RaftCommand},
    groups::RaftGroup,
    pending::{ProposalPermit, UnappendedGuard},
};
use crate::raft::{
    condition::AppendCondition,
    error::ReplicaError,
    replica::{BatchPosition, Replica},
    role::Role,
};

/// The immediate result of proposing a batch.
#[derive(Debug)]
pub enum ProposalOutcome {
    /// The batch is in the log.
    Appended(BatchPosition),
    /// The Raft group is still processing the batch.
    Pending(Proposal),
}

/// Receives openraft's response to one proposal.
#[derive(Debug)]
pub struct ProposalResponder<T> {
    to: oneshot::Sender<T>,
    _admitted: Option<ProposalPermit>,
}

impl<T: Send + 'static> Responder<RaftTypes, T> for ProposalResponder<T> {
    fn on_complete(self, result: T) {
        // The proposer may have stopped waiting.
        let _ = self.to.send(result);
    }
}

/// A batch in flight. Dropping this does not cancel the proposal.
#[derive(Debug)]
#[must_use = "the proposal reports whether the batch was accepted"]
pub struct Proposal {
    replica: Arc<Replica>,
    appended: oneshot::Receiver<Result<BatchPosition, ReplicaError>>,
    response: oneshot::Receiver<ClientWriteResult<RaftTypes>>,
    /// The result of the leader's append, once received.
    known: Option<BatchPosition>,
}

impl Replica {
    /// Proposes a complete, verified batch. A solo replica has written it to the page cache when this returns. A Raft
    /// leader appends it later, and checks `condition` and its leadership again at that point.
    ///
    /// # Errors
    /// Returns the errors that are known immediately: this replica is not the leader, too many proposals are pending,
    /// or the disk has failed. A solo replica also reports a wrong sequence or log end offset here.
    pub fn propose(
        self: &Arc<Self>,
        batch: Bytes,
        header: &BatchHeader,
        condition: AppendCondition,
        now_ms: i64,
    ) -> Result<ProposalOutcome, ReplicaError> {
        if matches!(self.role(), Role::Solo { .. }) {
            return self.append_alone(&batch, header, condition, now_ms).map(ProposalOutcome::Appended);
        }
        let group = self.leading_group()?;
        // Only the append may reject a batch, because it has a lease. Another member may lead already and have the
        // producer's earlier batches.
        if group.pending.all_appended()
            && let Ok(Some(duplicate)) = self.with_log(|log| condition.check(log, &batch, header))?
            && duplicate.last_offset < self.high_watermark()
        {
            return Ok(ProposalOutcome::Appended(duplicate));
        }
        let admitted = ProposalPermit::new(&group.pending, batch.len() as u64)?;
        let (to_appended, appended) = oneshot::channel();
        let (to, response) = oneshot::channel();
        let unappended = UnappendedGuard::new(&group.pending);
        let order = BatchCommand { batch, header: *header, condition, now_ms, appended: Some(to_appended), unappended };
        let (to, epoch) = (ProposalResponder { to, _admitted: Some(admitted) }, self.role().epoch());
        let sent = group.propose(RaftCommand::Batch(Box::new(order)), to, epoch);
        if sent.is_err() && !self.role().leads() {
            // The member has just stepped down, and has dropped its instance.
            return Err(self.not_leader());
        }
        if let Err(ReplicaError::Storage(reason)) = &sent
            && self.is_run_by(&group)
        {
            // openraft has stopped. The other members will elect a leader, and this one must not act as the leader
            // meanwhile.
            self.group_ends(&std::io::Error::other(reason.clone()));
        }
        sent?;
        Ok(ProposalOutcome::Pending(Proposal { replica: Arc::clone(self), appended, response, known: None }))
    }

    /// The running group, if this replica leads it.
    fn leading_group(&self) -> Result<Arc<RaftGroup>, ReplicaError> {
        match (self.role(), self.group.load_full()) {
            (Role::Leader { .. }, Some(group)) => Ok(group),
            _ => Err(self.not_leader()),
        }
    }

    /// Commits a change of the manifest in a leader epoch, and returns when this member has applied it.
    pub(in crate::raft) async fn propose_manifest_change(
        &self,
        change: crate::log::ManifestChange,
        epoch: i32,
    ) -> Result<(), ReplicaError> {
        let (to, response) = oneshot::channel();
        self.leading_group()?.propose(
            RaftCommand::Manifest(change),
            ProposalResponder { to, _admitted: None },
            epoch,
        )?;
        if matches!(response.await, Ok(Ok(_))) { Ok(()) } else { Err(self.not_leader()) }
    }

    /// Proposes a new log start offset. The receiver is notified when the change is durable on this broker.
    pub(in crate::raft) fn propose_log_start(&self, offset: i64) -> Result<(i64, oneshot::Receiver<()>), ReplicaError> {
        let group = self.leading_group()?;
        let (sender, receiver) = oneshot::channel();
        let start = {
            let mut held = self.write();
            let before = held.state.log()?.log_start_offset();
            let start = before.max(offset.min(self.high_watermark()));
            match &mut held.member {
                Some(member) if start > before => {
                    member.log_start_waiters.retain(|(_, waits)| !waits.is_closed());
                    member.log_start_waiters.push((start, sender));
                }
                _ => {
                    // The log already starts at or after this offset.
                    let _ = sender.send(());
                    return Ok((start, receiver));
                }
            }
            start
        };
        let (to, _) = oneshot::channel();
        group.propose(RaftCommand::LogStart(start), ProposalResponder { to, _admitted: None }, self.role().epoch())?;
        Ok((start, receiver))
    }
}

/// Sends a command to openraft without waiting, since its queue can hold all pending proposals. If `epoch` is
/// given, openraft rejects the command in any other epoch.
pub(super) fn send(
    raft: &Raft,
    order: RaftCommand,
    response: ProposalResponder<ClientWriteResult<RaftTypes>>,
    epoch: Option<i32>,
) -> Result<(), ReplicaError> {
    let mut writing = raft.write(order).responder(response);
    if let Some(epoch) = epoch {
        writing = writing.with_leader(CommittedLeaderId::new(u64::try_from(epoch).unwrap_or(0)));
    }
    let mut writing = pin!(tokio::task::unconstrained(writing.into_future()));
    match writing.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Ok(())) => Ok(()),
        Poll::Ready(Err(fatal)) => Err(ReplicaError::Storage(fatal.to_string())),
        Poll::Pending => Err(ReplicaError::Busy),
    }
}

impl Proposal {
    /// Waits for the leader's local append, as `acks=1` requires.
    ///
    /// # Errors
    /// Fails if the append rejected the batch or the leadership was lost. The batch is then not in the log.
    pub async fn appended(&mut self) -> Result<BatchPosition, ReplicaError> {
        if let Some(known) = self.known {
            return Ok(known);
        }
        let Ok(result) = (&mut self.appended).await else {
            // openraft rejected the proposal before it was appended.
            return Err(match (&mut self.response).await {
                Ok(Err(ClientWriteError::ForwardToLeader(other))) => {
                    ReplicaError::NotLeader { leader: other.leader_id, epoch: self.replica.role().epoch() }
                }
                _ => self.replica.not_leader(),
            });
        };
        Ok(*self.known.insert(result?))
    }

    /// Waits for the commit, as `acks=all` requires.
    ///
    /// # Errors
    /// Fails like [`Self::appended`], or with [`ReplicaError::NotLeader`] after the append. In that case the next
    /// leader decides whether the batch is committed.
    pub async fn committed(self) -> Result<BatchPosition, ReplicaError> {
        self.committed_at().await.map(|(appended, _)| appended)
    }

    /// Like [`Self::committed`], and also returns the entry's Raft index.
    ///
    /// # Errors
    /// See [`Self::committed`].
    pub async fn committed_at(mut self) -> Result<(BatchPosition, u64), ReplicaError> {
        let appended = self.appended().await?;
        match self.response.await {
            Ok(Ok(written)) => Ok((appended, written.log_id.index)),
            _ => Err(self.replica.not_leader()),
        }
    }
}
