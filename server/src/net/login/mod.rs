//! Authenticates connections, first by TLS and then by SASL. `http_admission` applies the same rules to HTTP.
//!
//! `auth` holds the checks themselves, which do no I/O. `api` encodes the SASL requests and responses.

mod authenticator;
mod backoff;
mod exchange;
mod http_admission;
mod session;
mod tls_acceptor;
mod token_verifier;

pub use authenticator::{Authenticator, LoginConfig};
pub(super) use exchange::SaslExchange;
pub use http_admission::{ClientCertificate, HttpAdmission, Requirements};
pub(super) use session::{Session, SessionCheck};
pub use tls_acceptor::TlsAcceptor;
pub use token_verifier::{TokenConfig, TokenVerifier};
