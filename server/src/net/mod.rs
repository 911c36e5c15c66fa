//! Serves client connections, with limits that bound the cost of a hostile peer.
//!
//! ```text
//! accept -> limits -> TLS -> SASL -> [ read frame -> dispatch -> queue response -> write ]*
//! ```
//! Each listener and each connection has one task, and handlers run on the connection's task. An idle plaintext
//! connection holds one timer and no buffer. Reading continues while Produce responses are pending; any other request
//! pauses it until its response is ready. All frames share one memory budget, and reading pauses when it is exhausted.
//!
//! `api` decodes and authorizes requests.

mod close;
mod config;
mod connection;
pub(crate) mod direct;
mod endpoint;
mod frame;
mod listener;
mod login;
mod overrides;
mod quota;
mod response_queue;
mod serve;
mod writer;

#[cfg(test)]
mod tests;

pub use config::NetConfig;
pub use endpoint::{ClientEndpoint, ListenerSecurity};
pub use listener::TrustedConnection;
pub use login::{
    Authenticator, ClientCertificate, HttpAdmission, LoginConfig, Requirements, TlsAcceptor, TokenConfig, TokenVerifier,
};
pub use serve::Net;
