//! The types with which release 0.1.0 has named its stores and their errors. The broker uses those of `tidemark_tls`.
#![allow(deprecated)]

use std::{fmt::Display, path::PathBuf};

use tidemark_tls::StoreError;
use tidemark_wire::Secret;

/// A keystore or truststore cannot be used. The message never contains any of its content.
#[deprecated(since = "0.1.1", note = "use tidemark_tls::StoreError")]
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct TlsError {
    /// The setting that names the store.
    pub key: String,
    message: String,
}

impl From<StoreError> for TlsError {
    fn from(error: StoreError) -> Self {
        Self { message: error.to_string(), key: error.key }
    }
}

/// The origin of PEM text.
#[deprecated(since = "0.1.1", note = "use tidemark_tls::Store")]
#[derive(Debug, Clone)]
pub enum PemSource {
    /// A file, which may change while the broker runs.
    File {
        /// The setting that names the file.
        key: String,
        /// The file.
        path: PathBuf,
    },
    /// The value of a setting.
    Inline {
        /// The setting.
        key: String,
        /// Its value.
        text: Secret,
    },
}

impl PemSource {
    /// Returns an error that names this source.
    pub fn error(&self, problem: impl Display) -> TlsError {
        let (key, path) = match self {
            Self::File { key, path } => (key, Some(path.display().to_string())),
            Self::Inline { key, .. } => (key, None),
        };
        StoreError { key: key.clone(), path, problem: problem.to_string() }.into()
    }
}
