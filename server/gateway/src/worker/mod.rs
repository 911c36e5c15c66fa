//! The records of a share group for a protocol's clients: `worker` deals them, and each comes with a `lease`.

mod lease;
mod pace;
#[allow(clippy::module_inception)]
mod worker;

pub use lease::{Ending, Lease, Orders};
pub use worker::{Consumers, Worker};
