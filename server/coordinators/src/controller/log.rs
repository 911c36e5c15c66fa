//! The controller's interface to the metadata log. `node` implements its storage and replication.

use std::{future::Future, pin::Pin};

use super::{
    quorum::Quorum,
    voters::{VoterChange, VoterError},
};
use crate::metadata::MetadataRecord;

/// The reason why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The log failed: KAFKA_STORAGE_ERROR (56).
    #[error("the metadata log failed: {0}")]
    Storage(String),
    /// NOT_CONTROLLER (41): another broker is the controller, or there is none yet. As in Kafka, a controller that
    /// loses its leadership during a proposal also returns this error, although the records may have been committed.
    #[error("This is not the correct controller for this cluster.")]
    NotController {
        /// The active controller, if it is known.
        leader: Option<i32>,
    },
}

/// The offsets of a committed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommittedRange {
    /// Offset of its first record.
    pub base_offset: i64,
    /// Offset after its last record.
    pub next_offset: i64,
}

/// The future of [`MetadataLog::propose`].
pub type ProposeFuture<'a> = Pin<Box<dyn Future<Output = Result<CommittedRange, ProposeError>> + Send + 'a>>;

/// The future of [`MetadataLog::change_voters`].
pub type VoterChangeFuture<'a> = Pin<Box<dyn Future<Output = Result<(), VoterError>> + Send + 'a>>;

/// The future of [`MetadataLog::start_at`]. After an error, the start offset is unchanged.
pub type StartFuture<'a> = Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>>;

/// The log of metadata records.
pub trait MetadataLog: Send + Sync {
    /// Appends the records as one atomic batch. Resolves when they are committed and durable.
    fn propose(&self, records: &[MetadataRecord]) -> ProposeFuture<'_>;

    /// Offset after the last record, committed or not.
    fn end_offset(&self) -> i64;

    /// Returns this broker's view of the log's replicas.
    fn quorum(&self) -> Quorum;

    /// Resolves to whether this broker leads the log, and no successor can exist.
    #[doc(hidden)]
    fn has_lease(&self) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        Box::pin(std::future::ready(true))
    }

    /// Returns the size of the log on this broker.
    fn size_bytes(&self) -> u64 {
        0
    }

    /// Advances the log start offset, so that earlier records can be deleted. Resolves when the change is durable.
    fn start_at(&self, _: i64) -> StartFuture<'_> {
        Box::pin(std::future::ready(Err("this log cannot delete records".to_owned())))
    }

    /// Changes the log's replicas. The log of a single broker rejects this.
    fn change_voters(&self, _: VoterChange) -> VoterChangeFuture<'_> {
        Box::pin(std::future::ready(Err(VoterError::Alone)))
    }
}
