//! The errors of calls between brokers. `close` has the reasons for closing a connection.

/// The reason why a call has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The broker's address is unknown.
    #[error("the address of broker {0} is unknown")]
    NoAddress(i32),
    /// Connecting failed, or the backoff has not ended. The call was not sent.
    #[error("broker {broker_id} cannot be reached: {why}")]
    Unreachable {
        /// The called broker.
        broker_id: i32,
        /// The most recent failure.
        why: String,
    },
    /// The peer rejected the handshake or is a different broker. The call was not sent.
    #[error("broker {broker_id} rejects calls from this broker: {why}")]
    NotAdmitted {
        /// The called broker.
        broker_id: i32,
        /// The reason for the rejection.
        why: AdmissionError,
    },
    /// The queue for the broker and lane is full. The call was not sent.
    #[error("the send queue for broker {0} is full")]
    QueueFull(i32),
    /// The body exceeds the limit. The call was not sent.
    #[error("a body of {len} bytes is above the limit of {max}")]
    TooLarge {
        /// Bytes of the body.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The caller's timeout elapsed. The connection stays open.
    #[error("the call timed out")]
    Timeout,
    /// The broker did not read or respond for too long. All calls on the connection fail.
    #[error("broker {0} stalled")]
    Stalled(i32),
    /// The connection closed while the call was pending.
    #[error("the connection to broker {broker_id} ended: {why}")]
    Cut {
        /// The called broker.
        broker_id: i32,
        /// The reason why it closed.
        why: String,
    },
    /// The call arrived but was not executed.
    #[error("refused: {0}")]
    Refused(String),
    /// This broker is shutting down.
    #[error("this broker is shutting down")]
    Stopped,
}

impl CallError {
    /// Returns the value of the metric's `reason` label.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::NoAddress(_) => "no_address",
            Self::Unreachable { .. } => "unreachable",
            Self::NotAdmitted { .. } => "not_admitted",
            Self::QueueFull(_) => "queue_full",
            Self::TooLarge { .. } => "too_large",
            Self::Timeout => "timeout",
            Self::Stalled(_) => "stalled",
            Self::Cut { .. } => "cut",
            Self::Refused(_) => "refused",
            Self::Stopped => "stopped",
        }
    }
}

/// The reason why a broker rejects a handshake.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdmissionError {
    /// The two brokers have no protocol version in common.
    #[error("it speaks versions {oldest} to {newest} of the protocol between brokers")]
    Version {
        /// The peer's oldest version.
        oldest: u8,
        /// The peer's newest version.
        newest: u8,
    },
    /// The peer belongs to another cluster.
    #[error("it belongs to cluster {theirs}")]
    Cluster {
        /// The cluster id of the rejecting broker.
        theirs: String,
    },
    /// The peer does not know its cluster yet, because the cluster is still forming.
    #[error("it belongs to no cluster yet")]
    NoCluster,
    /// The address belongs to a different broker.
    #[error("its address belongs to broker {actual}")]
    Target {
        /// The id of that broker.
        actual: i32,
    },
    /// Another process with the caller's id is connected and alive.
    #[error("another process runs with this broker's id")]
    DuplicateId,
    /// The broker has too many connections.
    #[error("it has too many connections")]
    Full,
}

impl AdmissionError {
    /// Returns advice for the operator of the calling broker.
    pub fn next_step(&self) -> &'static str {
        match self {
            Self::Version { .. } => {
                "run a release that supports the cluster's level of tidemark.version on both brokers"
            }
            Self::Cluster { .. } => "correct the address, or start this broker on a data directory of that cluster",
            Self::NoCluster => "wait until it has joined its cluster",
            Self::Target { .. } => "correct the voters' addresses: one of them names the wrong broker",
            Self::DuplicateId => "stop one of the two, or give it another node.id and a data directory of its own",
            Self::Full => "look for brokers that should not be there, or raise the limit",
        }
    }

    /// Returns the value of the metric's `reason` label.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Version { .. } => "version",
            Self::Cluster { .. } => "cluster",
            Self::NoCluster => "no_cluster",
            Self::Target { .. } => "target",
            Self::DuplicateId => "duplicate_id",
            Self::Full => "full",
        }
    }
}

/// The longest text of a refusal.
pub(super) const REFUSAL_BYTES_MAX: usize = 1024;

/// A service's rejection of a call. Messages longer than 1 KiB are truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The caller receives the message, and the connection stays open.
    Response(String),
    /// The caller receives the message, and the connection closes because the call was malformed.
    Close(String),
}
