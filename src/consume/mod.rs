//! `tidemark consume`.
//!
//! `command` reads a range with the library's topic reader, `group` reads in a consumer group, and `queue` in a share
//! group. `bounds` explains a range that does not fit the topic, and `print` and `template` format records.

mod bounds;
mod command;
mod group;
mod print;
mod queue;
mod summary;
mod template;

pub(crate) use command::Consume;
