//! `tidemark consume`.
//!
//! `range` resolves `--from` and `--to` to offsets when the command starts. `cursor` reads one range, either forwards
//! with prefetching or backwards in windows, and `merge` combines the partitions by timestamp without skipping or
//! repeating a record. `follow` prints new records, including those of partitions that `new_partitions` detects.
//! `group` reads in a consumer group. `empty` explains an empty range, and `print` and `template` format records.

mod command;
mod cursor;
mod empty;
mod fetching;
mod follow;
mod group;
mod merge;
mod new_partitions;
mod print;
mod range;
mod template;

pub(crate) use command::Consume;
