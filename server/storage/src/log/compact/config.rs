//! The inputs of compaction. `metadata::topic_config` parses the topic settings.

/// The compaction settings of a topic.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionConfig {
    /// A segment with a record younger than this many milliseconds stays as it is (`min.compaction.lag.ms`).
    pub min_lag_ms: i64,
    /// So does a segment that was written within this time, whatever its timestamps are. Iceberg tables need that.
    #[doc(hidden)]
    pub grace_ms: i64,
    /// A dirty record older than this triggers compaction regardless of the dirty ratio (`max.compaction.lag.ms`).
    pub max_lag_ms: i64,
    /// Share of the log that must be dirty (`min.cleanable.dirty.ratio`).
    pub min_dirty_ratio: f64,
    /// How long a tombstone stays after it was first compacted, milliseconds (`delete.retention.ms`).
    pub delete_retention_ms: i64,
}

impl CompactionConfig {
    /// For a pass that does not look at keys.
    pub(crate) const WITHOUT_DELAYS: Self =
        Self { min_lag_ms: 0, grace_ms: 0, max_lag_ms: i64::MAX, min_dirty_ratio: 0.0, delete_retention_ms: 0 };
}

/// The position below which the log is never truncated and no frame is needed by its Raft index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettledMark {
    /// The high watermark.
    pub offset: i64,
    /// The Raft index that follows the last settled frame.
    pub next_index: u64,
}
