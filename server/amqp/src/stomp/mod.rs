//! STOMP 1.0 to 1.2.

mod convert;
mod frame;
mod greeting;
mod state;
mod subscriptions;

pub(crate) use convert::{to_message, write_message};
pub(crate) use frame::{Frame, Scanner, Version, write_error};
pub(crate) use greeting::greet;
