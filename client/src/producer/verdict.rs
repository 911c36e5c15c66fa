//! Decides what to do with a batch after its response.

use super::{batch::Batch, delivery::Outcome};
use crate::{ClientError, KafkaError, ProduceError};

/// The result of one attempt.
#[derive(Debug, Clone)]
pub(super) enum AttemptResult {
    /// The batch was written. With acks 0 there are no details.
    Written { base_offset: Option<i64>, log_append_time_ms: Option<i64> },
    /// The broker rejected the batch and named these records.
    Refused { error: KafkaError, records: Vec<(u32, String)> },
    /// The request could not be sent, or got no response.
    Failed(ClientError),
}

/// The next step for a batch.
#[derive(Debug)]
pub(super) enum Verdict {
    Written(Outcome),
    /// Retry the batch.
    Again {
        /// This batch and all later ones get new sequences first.
        renumber: bool,
        /// The producer also gets a new id.
        forget: bool,
    },
    /// Retry the batch in two halves.
    Split,
    GiveUp,
}

impl AttemptResult {
    /// Whether the batch was rejected with INVALID_TIMESTAMP or INVALID_RECORD, and may also have valid records.
    pub(super) fn rejects_some_records(&self, batch: &Batch) -> bool {
        let Self::Refused { error, records } = self else { return false };
        matches!(error.code, 32 | 87) && !batch.maybe_written && records.len().max(1) < batch.records_count as usize
    }

    /// Whether the batch may have been written despite the error.
    pub(super) fn is_silence(&self) -> bool {
        match self {
            Self::Written { .. } => false,
            Self::Refused { error, .. } => matches!(
                error.code,
                KafkaError::UNKNOWN_SERVER_ERROR
                    // A former leader may have appended the batch, and the next leader decides whether it stays.
                    | KafkaError::NOT_LEADER_OR_FOLLOWER
                    | KafkaError::REQUEST_TIMED_OUT
                    | KafkaError::NETWORK_EXCEPTION
                    | KafkaError::NOT_ENOUGH_REPLICAS_AFTER_APPEND
                    | KafkaError::KAFKA_STORAGE_ERROR
            ),
            Self::Failed(error) => !matches!(
                error,
                ClientError::Connect { .. } | ClientError::UnsupportedVersion { .. } | ClientError::Invalid(_)
            ),
        }
    }

    pub(super) fn cause(&self) -> Option<String> {
        match self {
            Self::Written { .. } => None,
            Self::Refused { error, .. } => Some(error.to_string()),
            Self::Failed(error) => Some(error.to_string()),
        }
    }

    pub(super) fn metadata_stale(&self) -> bool {
        match self {
            Self::Written { .. } => false,
            Self::Refused { error, .. } => error.metadata_stale(),
            Self::Failed(_) => true,
        }
    }

    /// Returns the result for the records of a batch that fails with this error.
    pub(super) fn refusal(&self, topic: String, partition: i32, maybe_written: bool) -> Outcome {
        match self {
            Self::Refused { error, records } => {
                let refused = ProduceError::Refused { topic, partition, error: error.clone(), maybe_written };
                if records.is_empty() {
                    return Outcome::Failed(refused);
                }
                let others = refused.clone().with_words("another record of the same batch was refused");
                Outcome::RecordsRefused { error: refused, others, refused: records.clone() }
            }
            Self::Failed(error) => Outcome::Failed(ProduceError::Client(error.clone())),
            Self::Written { .. } => Outcome::Failed(ProduceError::Closed),
        }
    }
}

/// `first` means that all earlier batches are settled.
pub(super) fn classify(response: &AttemptResult, batch: &Batch, first: bool) -> Verdict {
    let again = Verdict::Again { renumber: false, forget: false };
    let error = match response {
        AttemptResult::Written { base_offset, log_append_time_ms } => {
            let (base_offset, log_append_time_ms) = (*base_offset, *log_append_time_ms);
            return Verdict::Written(Outcome::Written { base_offset, log_append_time_ms });
        }
        AttemptResult::Failed(error) if error.retryable() || response.is_silence() => return again,
        AttemptResult::Failed(_) => return Verdict::GiveUp,
        AttemptResult::Refused { error, .. } => error,
    };
    match error.code {
        KafkaError::DUPLICATE_SEQUENCE_NUMBER => {
            Verdict::Written(Outcome::Written { base_offset: None, log_append_time_ms: None })
        }
        // The broker lacks an earlier batch. If that one has failed permanently, none of the later ones was written.
        KafkaError::OUT_OF_ORDER_SEQUENCE_NUMBER | KafkaError::UNKNOWN_PRODUCER_ID if batch.sequence.is_some() => {
            Verdict::Again { renumber: first, forget: false }
        }
        KafkaError::INVALID_PRODUCER_EPOCH | KafkaError::INVALID_PRODUCER_ID_MAPPING
            if batch.sequence.is_some() && !batch.maybe_written =>
        {
            Verdict::Again { renumber: true, forget: true }
        }
        KafkaError::MESSAGE_TOO_LARGE if batch.records_count > 1 && !batch.maybe_written => Verdict::Split,
        _ if error.retryable => again,
        _ => Verdict::GiveUp,
    }
}
