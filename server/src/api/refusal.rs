//! The reasons for closing a connection without a response, as Kafka does. `net` logs and counts them.

use tidemark_wire::shape::ShapeError;

/// The reason why a request is not handled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The header cannot be read.
    #[error("the request header {0}")]
    Header(&'static str),
    /// The API is not supported.
    #[error("api key {0} is not served")]
    ApiKey(i16),
    /// The API is supported, but not in this version.
    #[error("version {version} of {api} is not served")]
    Version {
        /// The API.
        api: &'static str,
        /// The requested version.
        version: i16,
    },
    /// The body does not have the shape of its version.
    #[error("malformed {api} request of version {version}: {error}")]
    Malformed {
        /// The API.
        api: &'static str,
        /// The version of the request.
        version: i16,
        /// The violation.
        error: ShapeError,
    },
    /// The shape is valid, but the decoder failed.
    #[error("undecodable {api} request of version {version}: {error}")]
    Undecodable {
        /// The API.
        api: &'static str,
        /// The version of the request.
        version: i16,
        /// The decoder's message.
        error: String,
    },
}

impl Refusal {
    /// The value of the metric label `reason`.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Header(_) => "header",
            Self::ApiKey(_) => "api_key",
            Self::Version { .. } => "version",
            Self::Malformed { .. } => "malformed",
            Self::Undecodable { .. } => "undecodable",
        }
    }
}
