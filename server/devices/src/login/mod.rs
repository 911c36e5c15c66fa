//! The logins of devices. `attempt` tries a `certificate`, a `token` and a password, in this order.

mod attempt;
mod certificate;
mod token;

pub use attempt::LoginAttempt;
