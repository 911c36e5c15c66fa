//! The options, results and errors of an append. `validate` checks the batch, and the replica in `raft` writes it.

use super::{
    min_insync::ReplicationWait,
    validate::RecordErrors,
    waiters::{CommitError, CommitFuture},
};
use crate::{
    log::{ProducerConditions, VerifiedAt},
    raft::{BatchPosition, Proposal},
};

/// When an append is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckLevel {
    /// acks=0: the producer gets no response, not even for an error.
    None,
    /// acks=1: the batch is in the leader's log, but not synced. It is lost if the leader fails before followers have
    /// it. Consumers see it once it is committed. With one replica, this is the same as [`Self::All`].
    Leader,
    /// acks=-1: the batch is committed. A majority of the replicas, and at least `min.insync.replicas`, have it. It is
    /// visible to consumers and as durable as the topic's settings promise.
    All,
}

impl AckLevel {
    /// Converts the `acks` field of a request. Returns `None` for anything but -1, 0 and 1.
    pub fn from_acks(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// The sender of a batch, which decides the checks that apply (Kafka's `AppendOrigin`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer. All checks apply.
    Client,
    /// A coordinator or the controller of this broker. Control batches and any size that a log accepts are allowed, and
    /// nothing is rewritten.
    Coordinator,
}

/// The options of an append.
#[derive(Debug, Clone, Copy)]
pub struct AppendOptions {
    /// See [`AckLevel`].
    pub acks: AckLevel,
    /// See [`AppendOrigin`].
    pub origin: AppendOrigin,
    /// Whether the request's version may carry zstd (Produce v7 and later).
    pub zstd_allowed: bool,
    /// Whether the request carries a transactional id.
    pub transactional: bool,
    /// The rules for checking a producer's batches and transaction markers.
    pub terms: ProducerConditions,
}

impl AppendOptions {
    /// Returns the options for a producer that uses a current request version.
    pub fn client(acks: AckLevel) -> Self {
        Self {
            acks,
            origin: AppendOrigin::Client,
            zstd_allowed: true,
            transactional: false,
            terms: ProducerConditions::default(),
        }
    }

    /// Returns the options for the broker's own appends, which are acknowledged after the commit.
    pub fn coordinator() -> Self {
        Self { origin: AppendOrigin::Coordinator, ..Self::client(AckLevel::All) }
    }

    /// Records that the transaction coordinator confirmed the partition; see [`super::Partition::verify_transaction`].
    #[must_use]
    pub fn verified(mut self, at: VerifiedAt) -> Self {
        self.terms.verified = Some(at);
        self
    }

    /// For a batch or a marker of transaction version 2 (KIP-890): see [`ProducerConditions::epoch_bumped`].
    #[must_use]
    pub fn epoch_bumped(mut self) -> Self {
        self.terms.epoch_bumped = true;
        self
    }
}

/// The position of an appended batch. For a duplicate, this is the position of the original.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendResult {
    /// Offset of the batch's first record.
    pub base_offset: i64,
    /// Offset of the batch's last record.
    pub last_offset: i64,
    /// Milliseconds since 1970 with `message.timestamp.type=LogAppendTime` or for a duplicate; otherwise -1.
    pub log_append_time_ms: i64,
    /// The log start offset at the time of the append.
    pub log_start_offset: i64,
    /// The leader epoch in which the batch was first written.
    pub leader_epoch: i32,
}

/// An accepted append. Dropping this value does not cancel it.
#[derive(Debug)]
pub enum Append {
    /// The batch is in the log of a partition with one replica. With [`AckLevel::All`], it waits for the commit.
    Placed(AppendResult, Option<CommitFuture>),
    /// The batch is a duplicate of a committed one. The response waits until enough replicas have this Raft index.
    Repeated(AppendResult, Box<ReplicationWait>, u64),
    /// The batch was proposed to the partition's Raft group.
    ProposalOutcome(Box<ProposedAppend>),
}

/// A batch that was proposed to a Raft group.
#[derive(Debug)]
pub struct ProposedAppend {
    pub(super) proposal: Proposal,
    pub(super) acks: AckLevel,
    /// The additional replicas that acks=all waits for after the commit.
    pub(super) spread: Option<ReplicationWait>,
    /// Milliseconds since 1970 under `message.timestamp.type=LogAppendTime`, else -1.
    pub(super) log_append_time_ms: i64,
    /// The leader epoch in which the batch was proposed.
    pub(super) leader_epoch: i32,
}

impl Append {
    /// Returns the position of the batch if it is already known.
    pub fn placed(&self) -> Option<&AppendResult> {
        match self {
            Self::Placed(placed, _) | Self::Repeated(placed, ..) => Some(placed),
            Self::ProposalOutcome(_) => None,
        }
    }

    /// Whether [`Self::done`] has something to wait for.
    pub fn is_waiting(&self) -> bool {
        !matches!(self, Self::Placed(_, None))
    }

    /// Waits until the [`AckLevel`] is satisfied.
    ///
    /// # Errors
    /// The disk failed or the leadership was lost; it is then unknown whether the batch stays in the log. A batch that
    /// fails a check against an earlier batch is not in the log.
    pub async fn done(self) -> Result<AppendResult, AppendError> {
        match self {
            Self::Placed(placed, None) => Ok(placed),
            Self::Placed(placed, Some(committed)) => {
                committed.await?;
                Ok(placed)
            }
            Self::Repeated(placed, spread, index) => {
                spread.reach(index).await?;
                Ok(placed)
            }
            Self::ProposalOutcome(proposing) => proposing.done().await,
        }
    }
}

impl ProposedAppend {
    async fn done(mut self: Box<Self>) -> Result<AppendResult, AppendError> {
        let appending = match self.acks {
            AckLevel::All => {
                let (appending, index) = self.proposal.committed_at().await?;
                if let Some(spread) = self.spread {
                    spread.reach(index).await?;
                }
                appending
            }
            AckLevel::Leader | AckLevel::None => self.proposal.appended().await?,
        };
        Ok(appended(&appending, self.log_append_time_ms, self.leader_epoch))
    }
}

/// Builds the position for the response. A duplicate gets the largest timestamp of the original batch, regardless of
/// the topic's timestamp type.
pub(super) fn appended(appending: &BatchPosition, log_append_time_ms: i64, leader_epoch: i32) -> AppendResult {
    AppendResult {
        base_offset: appending.base_offset,
        last_offset: appending.last_offset,
        log_append_time_ms: appending.duplicate_of.unwrap_or(log_append_time_ms),
        log_start_offset: appending.log_start_offset,
        leader_epoch,
    }
}

impl From<CommitError> for AppendError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Storage => Self::Storage(error.to_string()),
            CommitError::NotLeader => Self::NotLeader,
        }
    }
}

/// Why a batch is not acknowledged. The batch is not in the log unless the variant states otherwise.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// Checksum or length wrong: Kafka's CORRUPT_MESSAGE (2).
    #[error("corrupt batch: {0}")]
    CorruptMessage(String),
    /// A rule for batches or records is broken: INVALID_RECORD (87).
    #[error("{}", .0.message)]
    InvalidRecord(RecordErrors),
    /// INVALID_TIMESTAMP (32).
    #[error("{}", .0.message)]
    InvalidTimestamp(RecordErrors),
    /// Above `max.message.bytes`: MESSAGE_TOO_LARGE (10).
    #[error("the batch has {size} bytes, above max.message.bytes {max}")]
    MessageTooLarge {
        /// Bytes of the batch.
        size: usize,
        /// The topic's limit.
        max: usize,
    },
    /// UNSUPPORTED_COMPRESSION_TYPE (76).
    #[error("{0}")]
    UnsupportedCompression(String),
    /// OUT_OF_ORDER_SEQUENCE_NUMBER (45).
    #[error("{0}")]
    OutOfOrderSequence(String),
    /// The batch will be accepted when it is resent: NOT_ENOUGH_REPLICAS (19), which every client retries.
    #[error("{0}")]
    UnknownProducer(String),
    /// INVALID_PRODUCER_EPOCH (47).
    #[error("{0}")]
    InvalidProducerEpoch(String),
    /// The marker comes from a coordinator that was replaced: TRANSACTION_COORDINATOR_FENCED (52).
    #[error("{0}")]
    TransactionCoordinatorFenced(String),
    /// The batch does not match the producer's transaction state: INVALID_TXN_STATE (48).
    #[error("{0}")]
    InvalidTxnState(String),
    /// The log does not end at the offset that a conditional append expects.
    #[error("the log ends at {log_end_offset}, not at {expected_end}")]
    UnexpectedEnd {
        /// The expected log end offset.
        expected_end: i64,
        /// The actual log end offset.
        log_end_offset: i64,
    },
    /// NOT_ENOUGH_REPLICAS (19).
    #[error("{in_sync} replicas are in sync, but {needed} are required")]
    NotEnoughReplicas {
        /// Replicas in sync.
        in_sync: usize,
        /// `min.insync.replicas`.
        needed: usize,
    },
    /// The batch is in the log, but too few replicas are in sync: NOT_ENOUGH_REPLICAS_AFTER_APPEND (20).
    #[error("{in_sync} replicas are in sync, but {needed} are required; the batch may remain in the log")]
    NotEnoughReplicasAfterAppend {
        /// Replicas in sync.
        in_sync: usize,
        /// `min.insync.replicas`.
        needed: usize,
    },
    /// The partition was deleted, or another broker leads it: NOT_LEADER_OR_FOLLOWER (6).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The disk is full, damaged or has failed, or `tidemark.hold.bytes` is reached: KAFKA_STORAGE_ERROR (56).
    #[error("the storage failed: {0}")]
    Storage(String),
}
