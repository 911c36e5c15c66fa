//! Sets records aside before a deleted topic or a shortened retention removes them. Ordinary expiry and DeleteRecords set
//! nothing aside.

use std::{ops::Range, sync::Arc};

use tidemark_wire::undo::{ReadSetAsideRequest, ReadSetAsideResponse, UndoTopic};
use uuid::Uuid;

use super::{Partition, Partitions};
use crate::{
    log::{Log, LogConfig},
    metadata::Retention,
    os::blocking::off_runtime,
    raft::{Replica, StorageError},
    set_aside::Unreadable,
};

impl Partitions {
    fn undo_ms(&self) -> i64 {
        self.set_aside.image.load().undo_ms(self.config.node_id, &self.config.broker_defaults).unwrap_or(0)
    }

    /// Deletes a replica. If its topic was deleted and can be restored, its records are set aside first.
    pub(super) fn delete_replica(&self, topic_id: Uuid, replica: &Replica) -> Result<(), StorageError> {
        let image = self.set_aside.image.load_full();
        if let Some(deleted) = image.undo().deleted.get(&topic_id)
            && let Err(error) = self.set_aside.keep_records(&deleted.topic, replica, None)
        {
            tracing::warn!(topic = deleted.topic.name, %error, "a replica cannot be set aside, so a restore cannot use it");
            // A restore has replaced the topic, and nobody has chosen to delete these records.
            if image.undo().is_needed(topic_id) {
                return self.storage.abandon_replica(replica);
            }
        }
        self.storage.delete_replica(replica)
    }

    /// Sets aside the records below a new log start offset that the former retention would have kept.
    pub(super) async fn set_expired_aside(
        &self,
        partition: &Partition,
        end: i64,
        now_ms: Option<i64>,
        aged_from: impl Fn(Range<i64>, i64) -> i64,
    ) {
        let Some(topic) = self.set_aside.image.load().topic_by_id(partition.topic_id()).cloned() else { return };
        let Some(shortening) = topic.undo.shortening.filter(|_| self.undo_ms() > 0) else { return };
        let closes_ms = shortening.at_ms.saturating_add(self.undo_ms());
        let now_ms = now_ms.unwrap_or(i64::MIN);
        let offsets = |log: &Log| {
            let expired = |retention_ms, retention_bytes, at_ms| {
                let config = LogConfig { retention_ms, retention_bytes, ..log.config() };
                log.expired_log_start_under(config, at_ms, &aged_from).ok().flatten().unwrap_or(log.log_start_offset())
            };
            let former = if shortening.releases_hold { Retention::UNLIMITED } else { shortening.former };
            let start = expired(former.ms, former.bytes, now_ms);
            // A broker that was off, or distrusted its clock, removes late what the change has let expire.
            start..if now_ms < closes_ms { end } else { end.min(expired(log.config().retention_ms, -1, closes_ms)) }
        };
        let offsets = partition.replica.read_log(offsets).await.unwrap_or_default();
        if !offsets.is_empty()
            && let Err(error) = off_runtime(|| self.set_aside.keep_records(&topic, &partition.replica, Some(offsets)))
        {
            tracing::warn!(topic = topic.name, %error, "expired records cannot be set aside, so they are deleted for good");
        }
    }

    /// Whether a replica of a topic is open, or is waiting for its deletion.
    #[doc(hidden)]
    pub fn has_replica_of(&self, topic_id: Uuid) -> bool {
        let is_open = self.topics.read().contains_key(&topic_id);
        is_open || self.to_delete.lock().iter().any(|one| one.topic_id() == topic_id)
    }

    /// Adds what this broker has of each topic, and returns the space that a restore of them can use.
    #[doc(hidden)]
    pub async fn describe_set_aside(&self, topics: &mut [UndoTopic]) -> u64 {
        let free_bytes = self.set_aside.describe(topics).await;
        for topic in topics {
            let open = (0..topic.partitions.len()).filter_map(|index| self.get(topic.id, index as i32));
            let largest = open.map(|one| one.replica.with_log(Log::largest_segment_bytes).unwrap_or(0));
            topic.largest_bytes = topic.largest_bytes.max(largest.map(i64::from).sum());
        }
        free_bytes
    }

    #[doc(hidden)]
    pub async fn read_set_aside(&self, request: &ReadSetAsideRequest) -> Result<ReadSetAsideResponse, Unreadable> {
        self.set_aside.read(request, self.cache.get()).await
    }

    /// Removes what has been set aside for long enough, or has no room.
    #[doc(hidden)]
    pub async fn trim_set_aside(self: &Arc<Self>) -> std::io::Result<()> {
        let due_ms = self.expiry_ms().map(|now_ms| now_ms.saturating_sub(self.undo_ms()));
        let own = self.clone();
        self.set_aside.trim(due_ms, move |id, index| own.get(id, index).map_or(0, |one| one.high_watermark())).await
    }
}
