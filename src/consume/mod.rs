//! `tidemark consume`.
//!
//! `command` reads a range with the library's topic reader, and `group` reads in a consumer group. `bounds` explains a
//! range that does not fit the topic, and `print` and `template` format records.

mod bounds;
mod command;
mod group;
mod print;
mod template;

pub(crate) use command::Consume;
