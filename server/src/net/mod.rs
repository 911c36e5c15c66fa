//! Listeners and connections: frames in, answers out, and the limits that keep a hostile peer cheap.
//!
//! ```text
//! accept -> quota -> connection: [ frame -> dispatch -> answers (in order) -> write ]*
//! ```
//! One task per listener, one per connection; a handler runs on its connection's task. An idle connection holds no
//! buffer and one timer. Produce answers wait in a queue while reading goes on; past any other request nothing is read
//! until it is answered. All frames together stay inside one memory budget: above it, reading pauses.
//!
//! Not here: what is in a frame beyond its length (`api`), TLS, who may do what.

mod answers;
mod close;
mod config;
mod connection;
mod endpoint;
mod frame;
mod listener;
mod login;
mod overrides;
mod quota;
mod serve;
mod writer;

#[cfg(test)]
mod tests;

pub use config::NetConfig;
pub use endpoint::{ClientEndpoint, ListenerSecurity};
pub use listener::TrustedConnection;
pub use login::{Authenticator, LoginConfig, TlsAcceptor, TokenConfig, TokenVerifier};
pub use serve::Net;
