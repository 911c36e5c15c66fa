//! `tidemark.hold.*`: protects records from retention and compaction until a mirror reports that it has copied them.
//!
//! The reported offsets are part of the metadata, so every replica knows them and they survive a restart. DeleteRecords
//! ignores the hold, because it is an operator's explicit decision.

use super::{append::AppendError, partition::Partition, settings::PartitionSettings};
use crate::{
    log::Log,
    metadata::{Topic, TopicSettings},
    os::cached::if_cached,
};

/// The hold of a topic that has `tidemark.hold.until.mirrored=true`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    /// `tidemark.hold.bytes`, which applies to each partition.
    pub(super) bytes_max: u64,
    when_full: WhenFull,
    /// The first offset that is not mirrored yet, by partition. A missing entry means 0.
    mirrored_offsets: Vec<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WhenFull {
    Refuse,
    DropOldest,
    /// The oldest records return to normal retention. This applies to a topic that is itself a copy: it has no
    /// producers to refuse, and refusing its mirror would block a failback.
    Release,
}

impl Hold {
    pub(super) fn of(settings: &TopicSettings) -> Option<Self> {
        settings.holds_until_mirrored.then(|| Self {
            bytes_max: settings.hold_bytes,
            when_full: match settings.hold_drops_oldest {
                // Dropping the oldest held record would also delete the whole history before it.
                true if settings.is_tiered => WhenFull::Release,
                true => WhenFull::DropOldest,
                false => WhenFull::Refuse,
            },
            mirrored_offsets: Vec::new(),
        })
    }

    /// Adds what the topic's metadata contains besides its settings.
    pub(super) fn apply_metadata(&mut self, topic: &Topic) {
        self.mirrored_offsets.clone_from(&topic.mirrored_offsets);
        if topic.is_read_only() {
            self.when_full = WhenFull::Release;
        }
    }

    fn mirrored_offset(&self, partition: i32) -> i64 {
        usize::try_from(partition).ok().and_then(|index| self.mirrored_offsets.get(index)).copied().unwrap_or(0)
    }

    /// Returns the first offset that retention and compaction must keep.
    fn first_held_offset(&self, log: &Log, partition: i32) -> i64 {
        let mirrored = self.mirrored_offset(partition);
        if self.when_full != WhenFull::Refuse && log.exceeds_from(mirrored, self.bytes_max) {
            return log.start_of_newest(self.bytes_max).max(mirrored);
        }
        mirrored
    }
}

impl Partition {
    /// Refuses a producer's batch that a mirror's hold, a queue's hold or the end of an address has no room for.
    pub(super) fn check_holds(&self, settings: &PartitionSettings, batch_bytes: usize) -> Result<(), AppendError> {
        if settings.is_closing {
            return Err(AppendError::Storage(
                "the topic is being deleted as an unused address; tidemark.address.closing=false keeps it".to_owned(),
            ));
        }
        settings.hold.iter().try_for_each(|hold| self.check_hold(hold, batch_bytes))?;
        settings.queues.iter().try_for_each(|queues| self.check_queues(queues, batch_bytes))
    }

    /// Applies `tidemark.hold.full` before a producer's batch is appended. A batch is always accepted if everything
    /// before it is mirrored. The refusal is retriable, like that of a full disk.
    fn check_hold(&self, hold: &Hold, batch_bytes: usize) -> Result<(), AppendError> {
        let mirrored = hold.mirrored_offset(self.partition_index());
        let allowed = hold.bytes_max.saturating_sub(batch_bytes as u64);
        // While the position of that offset is read from the disk, batches are accepted.
        let exceeds = |log: &Log| if_cached(|| log.exceeds_from(mirrored, allowed)).unwrap_or(false);
        if hold.when_full == WhenFull::Refuse && self.replica.with_log(exceeds)? {
            return Err(AppendError::Storage(format!(
                "the records from offset {mirrored} on are not mirrored yet and have reached tidemark.hold.bytes={}; \
                 check the mirror, raise the limit, or set tidemark.hold.full=drop-oldest",
                hold.bytes_max
            )));
        }
        Ok(())
    }

    /// Returns the new log start if `tidemark.hold.full=drop-oldest` has to delete records that are not mirrored.
    pub(super) fn hold_overflow(&self) -> Option<i64> {
        let (settings, index) = (self.settings.load(), self.partition_index());
        let hold = settings.hold.as_ref().filter(|hold| hold.when_full == WhenFull::DropOldest)?;
        let start = self.first_held_offset().min(self.high_watermark());
        (settings.log.deletes && start > hold.mirrored_offset(index).max(self.log_start_offset())).then_some(start)
    }

    /// Returns the first offset that retention and compaction must keep, or `i64::MAX` without a hold.
    pub(super) fn first_held_offset(&self) -> i64 {
        let first = |hold: &Hold| self.replica.with_log(|log| hold.first_held_offset(log, self.partition_index()));
        self.settings.load().hold.as_ref().map_or(i64::MAX, |hold| first(hold).unwrap_or(0))
    }

    /// Returns the first offset that retention must keep for a mirror or a queue.
    pub(super) fn first_kept_offset(&self) -> i64 {
        self.first_held_offset().min(self.first_queued_offset())
    }

    /// Returns the last offset that a mirror has copied, or `i64::MAX` without a hold.
    pub(super) fn last_mirrored_offset(&self) -> i64 {
        self.settings.load().hold.as_ref().map_or(i64::MAX, |hold| hold.mirrored_offset(self.partition_index()) - 1)
    }

    /// Returns the first Raft index that compaction must keep. `None` forbids compaction altogether: held records lie
    /// in a segment that is already compacted, and another pass would remove its tombstones and markers.
    pub(super) fn first_held_index(&self) -> Option<u64> {
        match self.first_held_offset() {
            i64::MAX => Some(u64::MAX),
            offset => self.replica.with_log(|log| log.first_index_of_segment_at(offset)).ok().flatten(),
        }
    }
}
