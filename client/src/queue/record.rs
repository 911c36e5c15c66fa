//! An acquired record, and what a worker can do with it.

use std::sync::Arc;

use tidemark_wire::share::{ACCEPT, REJECT, RELEASE, RENEW};
use tokio::time::Instant;
use uuid::Uuid;

use crate::Record;

/// A record that is locked for this worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueRecord {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The record.
    pub record: Record,
    /// The number of this attempt, counted from 1.
    pub delivery_count: i16,
    /// Whether the record was dead before. Only a [committed](super::Queue::committed) queue tells that.
    pub is_redriven: bool,
    /// The lock lasts at least until then, unless the partition's leader changes.
    pub locked_until: Instant,
    pub(super) topic_id: Uuid,
    /// The broker that has the lock.
    pub(super) leader: i32,
}

/// The result of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum Acknowledgement {
    /// The record is processed.
    Accept = ACCEPT,
    /// The attempt has failed. The record is delivered again if it has attempts left.
    Release = RELEASE,
    /// The record cannot be processed. It becomes a dead letter if the group has a topic for them.
    Reject = REJECT,
    /// The attempt goes on, and the lock starts again.
    Renew = RENEW,
}
