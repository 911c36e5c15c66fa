//! What an append takes and gives: acks, origin, and the errors a produce answer is made of. Not here: the checks
//! themselves (`validate`) and the write (`raft::replica`).

use super::{
    min_insync::Spread,
    validate::RecordErrors,
    waiters::{CommitError, Committed},
};
use crate::{
    log::{ProducerTerms, VerifiedAt},
    raft::{BatchPosition, Proposal},
};

/// When an append counts as done for the one who asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckLevel {
    /// acks=0: nobody waits, and nobody hears of an error.
    None,
    /// acks=1: the leader has it in its log, not synced; where the leader is lost before others have it, so is the record. Readers see
    /// it once it is committed. With one replica it is [`Self::All`].
    Leader,
    /// acks=-1: committed. A majority of the replicas, and `min.insync.replicas` of them, have it; it is visible to readers, and survives
    /// what the topic promises to survive.
    All,
}

impl AckLevel {
    /// From the wire's number; `None` for anything but -1, 0 and 1.
    pub fn from_acks(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// Who sends the batch: it decides which checks apply (Kafka `AppendOrigin`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: all checks.
    Client,
    /// A coordinator or the controller of this broker: control batches and any size that a log takes are allowed, nothing is rewritten.
    Coordinator,
}

/// How to append.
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
    /// How a producer's batches and the markers of its transactions are judged.
    pub terms: ProducerTerms,
}

impl AppendOptions {
    /// A producer's append over a current version.
    pub fn client(acks: AckLevel) -> Self {
        Self {
            acks,
            origin: AppendOrigin::Client,
            zstd_allowed: true,
            transactional: false,
            terms: ProducerTerms::default(),
        }
    }

    /// An append of this broker's own, answered when it is committed.
    pub fn coordinator() -> Self {
        Self { origin: AppendOrigin::Coordinator, ..Self::client(AckLevel::All) }
    }

    /// A coordinator's word was asked for at this moment, and was yes: see [`super::Partition::verify_transaction`].
    #[must_use]
    pub fn verified(mut self, at: VerifiedAt) -> Self {
        self.terms.verified = Some(at);
        self
    }

    /// For a batch or a marker of transaction version 2 (KIP-890): see [`ProducerTerms::epoch_bumped`].
    #[must_use]
    pub fn epoch_bumped(mut self) -> Self {
        self.terms.epoch_bumped = true;
        self
    }
}

/// Where a batch lies (a duplicate gives the first one's place).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the batch's first record.
    pub base_offset: i64,
    /// Offset of its last.
    pub last_offset: i64,
    /// Milliseconds since 1970 under `message.timestamp.type=LogAppendTime`, and of a duplicate; else -1.
    pub log_append_time_ms: i64,
    /// The log's start at that moment.
    pub log_start_offset: i64,
    /// The epoch in which it was (first) written.
    pub leader_epoch: i32,
}

/// An append that was taken. Dropping it costs nothing, and takes nothing back.
#[derive(Debug)]
pub enum Append {
    /// It is in the log of a partition with one replica, and waits for the commit with [`AckLevel::All`].
    Placed(Appended, Option<Committed>),
    /// A group has committed it before; the answer waits until enough replicas have what the log has, up to this Raft index.
    Repeated(Appended, Box<Spread>, u64),
    /// It is on its way through the partition's group.
    ProposalOutcome(Box<Proposing>),
}

/// A batch on its way through a group.
#[derive(Debug)]
pub struct Proposing {
    pub(super) proposal: Proposal,
    pub(super) acks: AckLevel,
    /// What acks=all waits for behind the commit.
    pub(super) spread: Option<Spread>,
    /// Milliseconds since 1970 under `message.timestamp.type=LogAppendTime`, else -1.
    pub(super) log_append_time_ms: i64,
    /// The epoch in which it was proposed.
    pub(super) leader_epoch: i32,
}

impl Append {
    /// Where the batch lies, if that is known already.
    pub fn placed(&self) -> Option<&Appended> {
        match self {
            Self::Placed(placed, _) | Self::Repeated(placed, ..) => Some(placed),
            Self::ProposalOutcome(_) => None,
        }
    }

    /// Whether [`Self::done`] has something to wait for.
    pub fn is_waiting(&self) -> bool {
        !matches!(self, Self::Placed(_, None))
    }

    /// Waits for what the [`AckLevel`] asks for.
    ///
    /// # Errors
    /// The disk failed, or the leadership was lost meanwhile: then it is unknown whether the batch stays. A batch that loses a
    /// check against one before it is not in the log.
    pub async fn done(self) -> Result<Appended, AppendError> {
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

impl Proposing {
    async fn done(mut self: Box<Self>) -> Result<Appended, AppendError> {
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

/// A place as it is answered. A duplicate has the largest timestamp of the batch that is there, whoever's clock the topic goes by.
pub(super) fn appended(appending: &BatchPosition, log_append_time_ms: i64, leader_epoch: i32) -> Appended {
    Appended {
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

/// Why a batch is not acknowledged. Nothing of it is in the log, unless a variant says so.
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
    /// Taken if it comes again: NOT_ENOUGH_REPLICAS (19), which every client answers with another try.
    #[error("{0}")]
    UnknownProducer(String),
    /// INVALID_PRODUCER_EPOCH (47).
    #[error("{0}")]
    InvalidProducerEpoch(String),
    /// A marker of a coordinator that another has replaced: TRANSACTION_COORDINATOR_FENCED (52).
    #[error("{0}")]
    TransactionCoordinatorFenced(String),
    /// A batch on the wrong side of a transaction: INVALID_TXN_STATE (48).
    #[error("{0}")]
    InvalidTxnState(String),
    /// The compare-and-append's expected end is not the log's end. Only [`super::Partition::append_mirrored`].
    #[error("the log ends at {log_end_offset}, not at {expected_end}")]
    UnexpectedEnd {
        /// Where it was expected.
        expected_end: i64,
        /// Where it is.
        log_end_offset: i64,
    },
    /// NOT_ENOUGH_REPLICAS (19).
    #[error("{in_sync} replicas in sync, {needed} needed")]
    NotEnoughReplicas {
        /// Replicas in sync.
        in_sync: usize,
        /// `min.insync.replicas`.
        needed: usize,
    },
    /// The log has it, and too few replicas are in sync to take it: NOT_ENOUGH_REPLICAS_AFTER_APPEND (20).
    #[error("{in_sync} replicas in sync, {needed} needed; the batch may stay")]
    NotEnoughReplicasAfterAppend {
        /// Replicas in sync.
        in_sync: usize,
        /// `min.insync.replicas`.
        needed: usize,
    },
    /// Deleted, or led elsewhere: NOT_LEADER_OR_FOLLOWER (6).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The disk is full, damaged or failed: KAFKA_STORAGE_ERROR (56).
    #[error("storage: {0}")]
    Storage(String),
}
