//! The error types, one per kind of operation. Each reports whether a retry can help, and the broker's error if there
//! is one. `kafka_error` has the table of codes.

use std::time::Duration;

use crate::kafka_error::KafkaError;

/// The resource that an error refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// The cluster or the request as a whole.
    Cluster,
    /// A topic.
    Topic(String),
    /// One partition of a topic.
    Partition(String, i32),
    /// Another named thing, such as a broker.
    Named(String),
}

impl std::fmt::Display for Subject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Topic(topic) => write!(f, "topic {topic}"),
            Self::Partition(topic, partition) => write!(f, "partition {topic}-{partition}"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

/// An error that any request can return.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// No stream to a broker could be opened.
    #[error("cannot connect to {address}: {cause}")]
    Connect {
        /// `host:port`.
        address: String,
        /// The underlying error.
        cause: String,
    },
    /// The connection ended before the response. The broker may have executed the request.
    #[error("connection to {address} ended: {cause}")]
    Disconnected {
        /// `host:port`.
        address: String,
        /// The underlying error.
        cause: String,
    },
    /// The request timed out. The broker may have executed it.
    #[error("no response to {api} from {address} in {after:?}")]
    Timeout {
        /// `host:port`.
        address: String,
        /// The request's name.
        api: &'static str,
        /// The timeout.
        after: Duration,
    },
    /// The response violates the protocol, and the connection was closed.
    #[error("{address} sent an invalid response to {api}: {cause}")]
    Malformed {
        /// `host:port`.
        address: String,
        /// The request's name.
        api: &'static str,
        /// A description of the problem.
        cause: String,
    },
    /// The broker and the client have no common version of the request.
    #[error("{address} and this client share no version of {api}")]
    UnsupportedVersion {
        /// `host:port`.
        address: String,
        /// The request's name.
        api: &'static str,
    },
    /// The broker returned an error.
    #[error("{subject}: {error}")]
    Kafka {
        /// The affected resource.
        subject: Subject,
        /// The broker's error.
        error: KafkaError,
    },
    /// A setting or an argument that can never work.
    #[error("{0}")]
    Invalid(String),
}

impl ClientError {
    /// Wraps an error from a broker.
    pub(crate) fn kafka(subject: Subject, error: KafkaError) -> Self {
        Self::Kafka { subject, error }
    }

    /// Marks the error as not retriable.
    pub(crate) fn into_permanent(mut self) -> Self {
        if let Self::Kafka { error, .. } = &mut self {
            error.retryable = false;
        }
        self
    }

    /// Returns whether the broker rejected the password or token.
    pub fn is_login_failure(&self) -> bool {
        self.kafka_error().is_some_and(|error| error.code == KafkaError::SASL_AUTHENTICATION_FAILED)
    }

    /// Whether the same request may succeed later.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Connect { .. } | Self::Disconnected { .. } | Self::Timeout { .. } => true,
            Self::Malformed { .. } | Self::UnsupportedVersion { .. } | Self::Invalid(_) => false,
            Self::Kafka { error, .. } => error.retryable,
        }
    }

    /// Returns the broker's error, if there is one.
    pub fn kafka_error(&self) -> Option<&KafkaError> {
        match self {
            Self::Kafka { error, .. } => Some(error),
            _ => None,
        }
    }
}

/// Why a record was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProduceError {
    /// The broker rejected the record, and retries cannot help or have run out.
    #[error("partition {topic}-{partition}: {error}")]
    Refused {
        /// The record's topic.
        topic: String,
        /// The record's partition.
        partition: i32,
        /// The broker's error.
        error: KafkaError,
        /// An earlier attempt got no response, so the record may have been written.
        maybe_written: bool,
    },
    /// No acknowledgement within the delivery timeout.
    #[error("partition {topic}-{partition}: not acknowledged in {after:?}: {cause}")]
    Timeout {
        /// The record's topic.
        topic: String,
        /// The record's partition.
        partition: i32,
        /// The delivery timeout.
        after: Duration,
        /// The error of the last attempt.
        cause: String,
        /// An attempt got no response, so the record may have been written.
        maybe_written: bool,
    },
    /// The record alone is larger than a request may be.
    #[error("topic {topic}: record of {bytes} bytes is above the limit of {bytes_max}")]
    RecordTooLarge {
        /// The record's topic.
        topic: String,
        /// The size.
        bytes: usize,
        /// The producer's limit.
        bytes_max: usize,
    },
    /// The partition does not exist.
    #[error("topic {topic} has no partition {partition}: it has {partitions}")]
    NoSuchPartition {
        /// The record's topic.
        topic: String,
        /// The requested partition.
        partition: i32,
        /// The topic's partition count.
        partitions: i32,
    },
    /// The topic's metadata is not available, so nothing was sent.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The producer was closed before the record was acknowledged.
    #[error("the producer is closed")]
    Closed,
}

impl ProduceError {
    /// Replaces the message of a rejection.
    pub(crate) fn with_words(mut self, words: &str) -> Self {
        if let Self::Refused { error, .. } = &mut self {
            *error = error.clone().with_message(Some(words));
        }
        self
    }

    /// Whether sending the record again may succeed. That can duplicate a record which may already have been written.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Refused { error, .. } => error.retryable,
            Self::Timeout { .. } => true,
            Self::Client(error) => error.retryable(),
            Self::RecordTooLarge { .. } | Self::NoSuchPartition { .. } | Self::Closed => false,
        }
    }

    /// Whether the record may have been written although no acknowledgement came.
    pub fn maybe_written(&self) -> bool {
        match self {
            Self::Refused { maybe_written, .. } | Self::Timeout { maybe_written, .. } => *maybe_written,
            Self::Closed => true,
            Self::RecordTooLarge { .. } | Self::NoSuchPartition { .. } | Self::Client(_) => false,
        }
    }

    /// Returns the broker's error, if there is one.
    pub fn kafka_error(&self) -> Option<&KafkaError> {
        match self {
            Self::Refused { error, .. } => Some(error),
            Self::Client(error) => error.kafka_error(),
            _ => None,
        }
    }
}

/// Why records could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The requested offset is not between the log's start and its end.
    #[error("partition {topic}-{partition}: offset {offset} is outside {earliest}..={latest}")]
    OffsetOutOfRange {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The requested offset.
        offset: i64,
        /// The log start offset.
        earliest: i64,
        /// The offset that the next record will get.
        latest: i64,
    },
    /// A batch is damaged: checksum, compression or records.
    #[error("partition {topic}-{partition}: the batch at offset {offset} is damaged: {cause}")]
    Damaged {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The batch's base offset, or the fetch offset if the header is unreadable.
        offset: i64,
        /// A description of the damage.
        cause: String,
    },
    /// The request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl ReadError {
    /// The retriable error for offsets that exist, and that a fetch has not returned.
    pub(crate) fn not_served(topic: &str, partition: i32, offsets: std::ops::Range<i64>) -> Self {
        let (start, end) = (offsets.start, offsets.end);
        let message = format!("the broker returns no batch from offset {start} on, although its log ends at {end}");
        let error = KafkaError::new(KafkaError::OFFSET_NOT_AVAILABLE).with_message(Some(message));
        ClientError::kafka(Subject::Partition(topic.to_owned(), partition), error).into()
    }

    /// Whether the same read may succeed later.
    pub fn retryable(&self) -> bool {
        match self {
            Self::OffsetOutOfRange { .. } | Self::Damaged { .. } => false,
            Self::Client(error) => error.retryable(),
        }
    }

    /// Returns the broker's error, if there is one.
    pub fn kafka_error(&self) -> Option<KafkaError> {
        match self {
            Self::OffsetOutOfRange { .. } => Some(KafkaError::new(KafkaError::OFFSET_OUT_OF_RANGE)),
            Self::Damaged { .. } => None,
            Self::Client(error) => error.kafka_error().cloned(),
        }
    }
}

/// Why a group consumer cannot continue.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConsumeError {
    /// A partition has no committed offset, and the consumer has no reset policy.
    #[error("group {group} has committed no offset of partition {topic}-{partition}, and no reset policy is set")]
    NoOffset {
        /// The group.
        group: String,
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// Records could not be read, or the group rejected the consumer.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl ConsumeError {
    /// Returns the broker's error, if there is one.
    pub fn kafka_error(&self) -> Option<KafkaError> {
        match self {
            Self::NoOffset { .. } => None,
            Self::Read(error) => error.kafka_error(),
        }
    }
}

impl From<ClientError> for ConsumeError {
    fn from(error: ClientError) -> Self {
        Self::Read(error.into())
    }
}
