//! Errors while copying, classified by how the mirror reacts to them.

use tidemark_client::{ClientError, KafkaError, MirrorAppendedPartition, ReadError};

use crate::{
    permission::{Side, denied, is_denied},
    store::StoreError,
};

pub(super) const POLICY_VIOLATION: i16 = 44;
const UNKNOWN_LEADER_EPOCH: i16 = 75;
pub(crate) const PRODUCER_FENCED: i16 = 90;

/// Why a partition or topic cannot continue at the moment.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CopyError {
    /// The mirror's view of the partition is out of date. It aligns the partition again at once.
    #[error("the partition's leader or offsets have changed")]
    Stale,
    /// The mirror retries the partition after a backoff.
    #[error("{0}")]
    Retry(String),
    /// A cluster is unreachable. All partitions wait for a common backoff.
    #[error("{0}")]
    Unreachable(String),
    /// The source ends before the copy, although its leader epochs show no loss.
    #[error("{0}")]
    SourceBehind(String),
    /// The next discovery finds out what happened to the topic.
    #[error("the topic or its copy was deleted, promoted or taken over")]
    Unclaimed,
    /// The source is not the log that was copied. The topic stops.
    #[error("{0}")]
    Diverged(String),
    /// The target does not allow a change of its metadata, for example at its feature level.
    #[error("{0}")]
    Refused(String),
    /// The source is itself a copy, and has got records again that this copy has. The next alignment passes them.
    #[error("the copy has the source's next records already")]
    AlreadyCopied,
}

impl CopyError {
    /// Classifies the error of a change of the target's metadata.
    pub fn of_change(error: ClientError) -> Self {
        match error.kafka_error() {
            Some(code) if code.code == PRODUCER_FENCED => Self::Unclaimed,
            Some(_) if !error.retryable() => Self::Refused(error.to_string()),
            _ => error.into(),
        }
    }
    /// Classifies the error of a fetch from the source.
    pub fn of_fetch(error: ReadError, topic: &str) -> Self {
        match error.kafka_error() {
            Some(code) if code.metadata_stale() || code.code == KafkaError::OFFSET_OUT_OF_RANGE => Self::Stale,
            Some(code) if is_denied(&code) => Self::Retry(denied(Side::Source, "Read", format_args!("topic {topic}"))),
            _ => error.into(),
        }
    }
}

/// Returns the copy's log end offset from the response to an append.
pub(super) fn appended(response: &MirrorAppendedPartition, copy: &str) -> Result<i64, CopyError> {
    let Some(error) = KafkaError::from_code(response.error_code) else { return Ok(response.log_end_offset) };
    Err(match error.code {
        KafkaError::OFFSET_OUT_OF_RANGE => CopyError::Stale,
        POLICY_VIOLATION | PRODUCER_FENCED | KafkaError::UNKNOWN_TOPIC_ID => CopyError::Unclaimed,
        // A target that was restored never learns of the epoch.
        UNKNOWN_LEADER_EPOCH => CopyError::Unclaimed,
        _ if is_denied(&error) => CopyError::Retry(denied(Side::Target, "Write", format_args!("topic {copy}"))),
        _ => CopyError::Retry(error.with_message(response.error_message.clone()).to_string()),
    })
}

impl From<ClientError> for CopyError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Connect { .. } | ClientError::Disconnected { .. } | ClientError::Timeout { .. } => {
                Self::Unreachable(error.to_string())
            }
            error => Self::Retry(error.to_string()),
        }
    }
}

impl From<ReadError> for CopyError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            error => Self::Retry(error.to_string()),
        }
    }
}

impl From<StoreError> for CopyError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Client(error) => error.into(),
            error => Self::Retry(error.to_string()),
        }
    }
}
