//! The kinds of groups that need their own requests.

/// The protocol type of share groups.
pub const SHARE: &str = "share";
/// The protocol type of streams groups.
pub const STREAMS: &str = tidemark_client::wire::streams::PROTOCOL_TYPE;
