//! TLS over TCP. This is the only module of the broker that uses rustls.
//!
//! `tidemark_tls` reads the stores and verifies peers, `auth` derives principals from certificates, and `node` decides
//! when the files are reloaded.

mod configuration;
mod context;
mod deprecated;
mod failure;
mod read_ahead;
mod revocation;
mod settings;
mod stream;

pub(super) use configuration::web_client;
pub use context::{TlsContext, starts_with_handshake};
#[allow(deprecated)]
pub use deprecated::{PemSource, TlsError};
pub use settings::{ClientAuth, TlsSettings, TlsVersion, cipher_suite_names};
pub use stream::TlsStream;
