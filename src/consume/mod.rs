//! `tidemark consume`.
//!
//! `command` has a range read by `reading`, `group` reads in a consumer group, and `queue` in a share group. `print` and
//! `template` format records.

mod command;
mod group;
mod print;
mod queue;
mod template;

pub(crate) use command::Consume;
