//! On a single broker, a message at QoS 0 reaches its subscribers first, and the log afterwards. It thus needs no sync of its
//! own, and it arrives whatever the disk does. A will takes the same way while the disk is bad.
//!
//! `live` accepts the messages and keeps their order with those that go through the log, `writer` stores them, and `unstored`
//! reports those that it could not store. `delivery::ahead` has the sessions' side.

#[allow(clippy::module_inception, reason = "the module's main type has the module's name")]
mod live;
mod unstored;
mod writer;

pub(crate) use live::{Early, Live, Ticket};
