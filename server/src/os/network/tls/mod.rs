//! TLS over TCP. This is the only module of the broker that uses rustls.
//!
//! `auth` derives principals from certificates, and `node` decides when the files are reloaded.

mod context;
mod pem;
mod read_ahead;
mod settings;
mod stream;

pub(super) use context::web_client;
pub use context::{TlsContext, starts_with_handshake};
pub use pem::{PemSource, TlsError};
pub use settings::{ClientAuth, TlsSettings, TlsVersion, cipher_suite_names};
pub use stream::TlsStream;
