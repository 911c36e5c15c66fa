//! Why a connection ends.

use std::io;

use crate::{api::Refusal, os::disk::SharedFile};

/// The reason, for the log and the metric.
#[derive(Debug, thiserror::Error)]
pub(super) enum Close {
    /// The peer left between requests.
    #[error("the peer closed the connection")]
    Peer,
    /// The peer left in the middle of a frame.
    #[error("the peer closed the connection in the middle of a frame")]
    InsideFrame,
    /// A frame cannot be so short, or negative.
    #[error("frame length {0} is too small for a request")]
    Length(i32),
    /// `socket.request.max.bytes`.
    #[error("frame length {len} is above socket.request.max.bytes {max}")]
    TooLong {
        /// Claimed.
        len: usize,
        /// Allowed.
        max: usize,
    },
    /// A browser, or curl at the wrong port.
    #[error("the peer speaks HTTP; this port speaks the Kafka protocol")]
    Http,
    /// A TLS client.
    #[error("the peer speaks TLS; this port is plaintext")]
    Tls,
    #[error("the TLS handshake failed: {0}")]
    TlsHandshake(io::Error),
    /// The audit log has the reason.
    #[error("the authentication failed")]
    Authentication,
    #[error("the client did not authenticate within tidemark.login.timeout.ms")]
    LoginTimeout,
    /// The address exceeded its quota of new connections.
    #[error("the address exceeds its quota connection_creation_rate")]
    ConnectionRate,
    #[error("a frame of {0} bytes is too long for a client that has not authenticated")]
    LoginFrameTooLong(usize),
    /// The token or the certificate has expired, or `connections.max.reauth.ms` has passed.
    #[error("the session has expired")]
    SessionExpired,
    /// `connections.max.idle.ms`.
    #[error("idle for too long")]
    Idle,
    /// A frame that does not arrive.
    #[error("a frame did not arrive in time")]
    SlowFrame,
    /// Answers that are not read.
    #[error("the peer does not read its responses")]
    SlowReader,
    /// A frame that gets no answer.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// A handler wants it: acks=0 failed, or an answer could not be made.
    #[error("{0}")]
    Handler(String),
    /// The disk did not give a segment's bytes, of which the answer has promised to consist.
    #[error("a segment cannot be read at byte {position}: {cause}")]
    Unreadable {
        /// The segment.
        file: SharedFile,
        /// The first byte that is not given.
        position: u64,
        /// What the machine said.
        cause: io::Error,
    },
    /// The broker ends.
    #[error("the broker is shutting down")]
    Shutdown,
    /// The socket failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl Close {
    /// A word for the metric's label.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Peer => "peer",
            Self::InsideFrame => "inside_frame",
            Self::Length(_) => "length",
            Self::TooLong { .. } | Self::LoginFrameTooLong(_) => "too_long",
            Self::Http => "http",
            Self::Tls => "tls",
            Self::TlsHandshake(_) => "tls_handshake",
            Self::Authentication => "authentication",
            Self::ConnectionRate => "connection_rate",
            Self::LoginTimeout => "login_timeout",
            Self::SessionExpired => "session_expired",
            Self::Idle => "idle",
            Self::SlowFrame => "slow_frame",
            Self::SlowReader => "slow_reader",
            Self::Refused(refusal) => refusal.reason(),
            Self::Handler(_) => "handler",
            Self::Unreadable { cause, .. } if cause.kind() == io::ErrorKind::UnexpectedEof => "short_file",
            Self::Unreadable { .. } => "unreadable_file",
            Self::Shutdown => "shutdown",
            Self::Io(_) => "io",
        }
    }

    /// Whether somebody should read about it; the rest is everyday life.
    pub(super) fn is_notable(&self) -> bool {
        let is_audited = matches!(self, Self::TlsHandshake(_) | Self::Authentication);
        !is_audited
            && !matches!(
                self,
                Self::SessionExpired | Self::Peer | Self::Idle | Self::Shutdown | Self::Io(_) | Self::InsideFrame
            )
    }
}
