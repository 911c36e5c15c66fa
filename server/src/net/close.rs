//! The reasons for closing a client connection.

use std::io;

use crate::{api::Refusal, os::disk::SharedFile};

/// A reason, as the log and the metrics report it.
#[derive(Debug, thiserror::Error)]
pub(super) enum Close {
    #[error("the peer closed the connection")]
    Peer,
    #[error("the peer closed the connection in the middle of a frame")]
    InsideFrame,
    #[error("frame length {0} is too small for a request")]
    Length(i32),
    #[error("frame length {len} is above socket.request.max.bytes {max}")]
    TooLong { len: usize, max: usize },
    #[error("the peer speaks HTTP; this port speaks the Kafka protocol")]
    Http,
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
    /// The client did not re-authenticate in time, or its certificate is no longer valid.
    #[error("the session has expired")]
    SessionExpired,
    #[error("{0}")]
    LoginEnded(&'static str),
    #[error("the tenant {0} has its part of max.connections")]
    TenantsPart(std::sync::Arc<str>),
    /// `connections.max.idle.ms`.
    #[error("the connection was idle for too long")]
    Idle,
    #[error("a frame did not arrive in time")]
    SlowFrame,
    #[error("the peer does not read its responses")]
    SlowReader,
    /// The request is malformed or unsupported.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// A request with acks=0 failed, or a response could not be encoded.
    #[error("{0}")]
    Handler(String),
    /// A segment could not be read after the length of the response had been sent.
    #[error("a segment cannot be read at byte {position}: {cause}")]
    Unreadable { file: SharedFile, position: u64, cause: io::Error },
    #[error("the broker is shutting down")]
    Shutdown,
    #[error("the broker is impaired, so the client should use another one")]
    Impaired,
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl Close {
    /// Returns the value of the metric's `reason` label.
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
            Self::LoginEnded(_) => "login_ended",
            Self::TenantsPart(_) => "tenant",
            Self::Idle => "idle",
            Self::SlowFrame => "slow_frame",
            Self::SlowReader => "slow_reader",
            Self::Refused(refusal) => refusal.reason(),
            Self::Handler(_) => "handler",
            Self::Unreadable { cause, .. } if cause.kind() == io::ErrorKind::UnexpectedEof => "short_file",
            Self::Unreadable { .. } => "unreadable_file",
            Self::Shutdown => "shutdown",
            Self::Impaired => "impaired",
            Self::Io(_) => "io",
        }
    }

    /// Returns whether the reason deserves a warning.
    pub(super) fn is_notable(&self) -> bool {
        let is_audited = matches!(self, Self::TlsHandshake(_) | Self::Authentication);
        !is_audited
            && !matches!(
                self,
                Self::SessionExpired
                    | Self::LoginEnded(_)
                    | Self::Peer
                    | Self::Idle
                    | Self::Shutdown
                    | Self::Impaired
                    | Self::Io(_)
                    | Self::InsideFrame
            )
    }
}
