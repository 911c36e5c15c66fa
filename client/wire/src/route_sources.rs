//! The topics that a route reads, as the metadata of its broker has them.

use std::{collections::BTreeMap, sync::Arc};

use uuid::Uuid;

use crate::payload::PayloadSettings;

/// The option with the position at which a route begins, if its first offsets do not say enough.
pub const START: &str = "start";
/// The options of a route that need feature level 3, as a pattern does.
pub const LEVEL_3_OPTIONS: [&str; 3] = [START, "late", "time-zone"];

/// A route must start again when any of this changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteSources {
    pub topics: BTreeMap<String, SourceTopic>,
    /// The topics that match the pattern, but that the creator may not read, and whether it may know of them.
    pub forbidden: BTreeMap<String, bool>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceTopic {
    pub id: Uuid,
    pub partitions: i32,
    pub payload: Arc<PayloadSettings>,
    pub is_compacted: bool,
}
