//! The kinds of groups that need their own requests.

/// The protocol type of share groups.
pub const SHARE: &str = "share";
/// The protocol type of Kafka Streams groups, whose members cannot be described here.
pub const STREAMS: &str = "streams";
