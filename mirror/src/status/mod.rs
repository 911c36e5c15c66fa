//! The state of a target's copies. `status` combines both modes, and `relay` reads the state of relayed copies.

mod findings;
mod relay;
#[allow(clippy::module_inception)]
mod status;

pub use findings::findings;
pub use status::{CopyDetails, CopyStatus, status, status_details};
pub(crate) use status::{deleted, exact_details, new_source, reported};
