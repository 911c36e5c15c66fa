//! The reasons for closing a connection between brokers.

use std::io;

use super::error::AdmissionError;

/// A reason, as the log and the metrics report it.
#[derive(Debug, thiserror::Error)]
pub(super) enum Close {
    #[error("the peer closed the connection")]
    Peer,
    #[error("the peer closed the connection in the middle of a frame")]
    InsideFrame,
    #[error("the peer speaks {0}; this port is for brokers of the cluster")]
    Foreign(&'static str),
    #[error("the peer's handshake message is invalid: {0}")]
    Hello(&'static str),
    #[error("the handshake took too long")]
    SlowHello,
    #[error("the peer is not an authenticated broker: {0}")]
    Unauthenticated(String),
    #[error("broker {broker_id} was not admitted: {why}")]
    NotAdmitted {
        /// The id that the peer claims.
        broker_id: i32,
        why: AdmissionError,
    },
    #[error("a frame's header does not match its checksum")]
    HeaderChecksum,
    #[error("a frame's body does not match its checksum")]
    BodyChecksum,
    #[error("a frame has the unknown type {0}")]
    Form(u8),
    #[error("a frame of {len} bytes is above the limit of {max}")]
    TooLong { len: usize, max: usize },
    #[error("a response matches no pending call")]
    UnexpectedResponse,
    #[error("a frame did not arrive in time")]
    SlowFrame,
    #[error("the peer does not read from the connection")]
    SlowReader,
    #[error("the peer did not respond to a call in time")]
    NoResponse,
    /// The service rejected a malformed call.
    #[error("a call was refused: {0}")]
    Hostile(String),
    /// The broker has opened a newer connection, or another process has taken over its id.
    #[error("a newer connection replaced it")]
    Replaced,
    #[error("the broker was removed or has a new address")]
    Forgotten,
    #[error("another route leads to the broker now")]
    Rerouted,
    #[error("this broker is shutting down")]
    Shutdown,
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl Close {
    /// Returns the value of the metric's `reason` label.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Peer => "peer",
            Self::InsideFrame => "inside_frame",
            Self::Foreign(_) => "foreign",
            Self::Hello(_) => "hello",
            Self::Unauthenticated(_) => "unauthenticated",
            Self::SlowHello => "slow_hello",
            Self::NotAdmitted { why, .. } => why.reason(),
            Self::HeaderChecksum => "header_checksum",
            Self::BodyChecksum => "body_checksum",
            Self::Form(_) => "form",
            Self::TooLong { .. } => "too_long",
            Self::UnexpectedResponse => "strange_answer",
            Self::SlowFrame => "slow_frame",
            Self::SlowReader => "slow_reader",
            Self::NoResponse => "no_answer",
            Self::Hostile(_) => "hostile",
            Self::Replaced => "replaced",
            Self::Forgotten => "forgotten",
            Self::Rerouted => "rerouted",
            Self::Shutdown => "shutdown",
            Self::Io(_) => "io",
        }
    }

    /// Returns whether the peer is still connected but makes no progress.
    pub(super) fn is_stall(&self) -> bool {
        matches!(self, Self::SlowFrame | Self::SlowReader | Self::NoResponse)
    }

    /// Returns whether the reason deserves a warning.
    pub(super) fn is_notable(&self) -> bool {
        !matches!(
            self,
            Self::Peer
                | Self::InsideFrame
                | Self::NotAdmitted { why: AdmissionError::NoCluster, .. }
                | Self::Replaced
                | Self::Forgotten
                | Self::Rerouted
                | Self::Shutdown
                | Self::Io(_)
        )
    }
}
