//! Decides in whose name a request runs.
//!
//! `credential` reads the credential, `admission` has it checked and applies quotas, and `sessions` keeps one client
//! for each caller. `passthrough` implements the logins of a bridge that runs without a broker.

mod admission;
mod credential;
mod passthrough;
mod pending;
mod sessions;

pub(crate) use admission::{Denials, Expiry, admit, throttled};
pub(crate) use credential::{Source, unauthorized};
pub use passthrough::PassthroughLogins;
pub(crate) use sessions::Sessions;
