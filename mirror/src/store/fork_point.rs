//! What a promotion stores for the failback.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Keys, Values};

/// The point from which a failback continues. It is stored until the failback is prepared.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ForkPoint {
    /// The offset after the last record that both clusters have, by partition.
    pub ends: Vec<i64>,
    /// Whether `reverse` has compared the records before these offsets with the former source.
    pub is_verified: bool,
    /// The groups that continue at the source's offsets. An earlier release has moved all groups, and stored none.
    #[serde(default)]
    pub groups: Option<BTreeSet<String>>,
    /// The partitions in which the promotion aborts transactions, each with the first offset of the oldest.
    #[serde(default)]
    pub aborted: Vec<(i32, i64)>,
}

impl ForkPoint {
    pub fn stored(values: &Values, keys: &Keys) -> Option<Self> {
        Self::deserialize(values.get(&keys.promotion())?).ok()
    }

    pub fn end_of(&self, partition: i32) -> i64 {
        usize::try_from(partition).ok().and_then(|index| self.ends.get(index)).copied().unwrap_or(0)
    }
}
