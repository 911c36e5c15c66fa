//! The settings and identity of a log. `metadata::topic_config` parses the topic settings.

use uuid::Uuid;

/// Settings; each may change while the log is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogConfig {
    /// A segment is closed before it would grow beyond this (`segment.bytes`).
    pub segment_bytes: u32,
    /// A segment is closed when its first record is older than this (`segment.ms`).
    pub segment_ms: i64,
    /// Bytes between two rows of the index (`index.interval.bytes`).
    pub index_interval_bytes: u32,
    /// Records older than this may be deleted, unless it is -1 (`retention.ms`).
    pub retention_ms: i64,
    /// Segments beyond this total size may be deleted, unless it is -1 (`retention.bytes`).
    pub retention_bytes: i64,
    /// A producer that was silent this long is forgotten (`producer.id.expiration.ms`).
    pub producer_id_expiration_ms: i64,
    /// Whether retention by time and size applies (`cleanup.policy` has `delete`).
    pub deletes: bool,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            index_interval_bytes: 4096,
            retention_ms: 604_800_000,
            retention_bytes: -1,
            producer_id_expiration_ms: 86_400_000,
            deletes: true,
        }
    }
}

/// Which partition a log is; written into every segment's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogIdentity {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
}
