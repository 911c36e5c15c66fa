//! Brings commands to devices. Every broker reads all commands, and the one that has the device claims each.
//!
//! `intake` reads the topics, and starts a `courier` for each `command`. The courier finds a device in `waits`, and
//! takes the steps that `claim` allows. `clock` establishes ages, and `progress` records how far each topic is settled.

mod claim;
mod clock;
mod command;
mod courier;
mod end;
mod finished;
mod intake;
mod progress;
mod responses;
mod router;
mod waits;

pub use command::Command;
pub(crate) use command::{FAILURE_NOTIFICATION, correlation_id, header, response_record};
pub use end::CommandEnd;
pub(crate) use router::Router;
pub use waits::{Offer, Wait};
