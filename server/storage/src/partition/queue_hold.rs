//! `tidemark.share.hold`: protects records from retention until a queue has finished them, up to `tidemark.hold.bytes`.
//!
//! The metadata names the queues, and each tells the leader what it still needs. Until it has, it needs everything.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use tokio::sync::Notify;

use super::{Partition, Partitions, append::AppendError, settings::PartitionSettings};
use crate::{
    log::Log,
    metadata::{Image, QueueHold, StoredQueues, Topic, TopicSettings},
    os::cached::if_cached,
};

/// A limit that nobody has set allows this many of the disk's largest segments, which is an eighth of it at most.
const DISK_SEGMENTS: u64 = 6;
/// Only whole segments are released, so each is at most this part of the limit.
const SEGMENT_PART: u64 = 4;

/// The queues that are stored for a topic.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicQueues {
    topic: String,
    groups: StoredQueues,
    bytes_max: u64,
    has_refusal: bool,
}

/// What a queue still needs of a partition.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct QueueNeed {
    /// The first unfinished offset.
    pub unfinished: i64,
    /// The same, or that of an earlier dead record. Dead records never make producers wait.
    pub kept: i64,
}

/// The needs by group, each with the leader epoch in which it was told.
pub(super) type QueueNeeds = BTreeMap<String, (i32, QueueNeed)>;

/// A hold that has used three quarters of its limit.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct FullHold {
    pub bytes: u64,
    pub bytes_max: u64,
    pub refuses: bool,
    /// Whether it has refused the last batch.
    pub has_refused: bool,
}

/// Returns the bytes from an offset on, also those that only the store has.
fn bytes_from(log: &Log, offset: i64) -> u64 {
    let offset = offset.max(log.log_start_offset());
    let slices = log.manifest().above(offset);
    let tiered: u64 = slices.iter().map(|slice| u64::from(slice.bytes)).sum();
    tiered + log.bytes_from(slices.last().map_or(offset, |last| last.end))
}

/// Returns the first offset from `needed` on that lies within the limit.
fn first_within(log: &Log, needed: i64, bytes_max: u64) -> i64 {
    let mut bytes = bytes_from(log, needed);
    if bytes <= bytes_max {
        return needed;
    }
    for slice in log.manifest().above(needed.max(log.log_start_offset())) {
        bytes -= u64::from(slice.bytes);
        if bytes <= bytes_max {
            return slice.end;
        }
    }
    log.start_of_newest(bytes_max).max(needed)
}

impl Partitions {
    /// Adds the queues of a topic to its settings.
    pub(super) fn add_queues(
        &self,
        settings: &mut PartitionSettings,
        topic: &Topic,
        own: &TopicSettings,
        image: &Image,
    ) {
        let Some(groups) = image.queues_of(&topic.name) else { return };
        let mut bytes_max = own.hold_bytes;
        if !topic.configs.contains_key("tidemark.hold.bytes") {
            bytes_max = bytes_max.min(DISK_SEGMENTS * u64::from(self.segment_bytes_max.load(Relaxed)));
        }
        if !own.volatile && groups.values().any(|hold| *hold != QueueHold::Off) {
            let segment_bytes = u32::try_from(bytes_max / SEGMENT_PART).unwrap_or(u32::MAX);
            settings.log.segment_bytes = settings.log.segment_bytes.min(segment_bytes);
        }
        // A copy has no producers that could wait.
        let has_refusal = !own.volatile && !settings.is_copy && groups.values().any(|hold| *hold == QueueHold::Refuse);
        settings.queues =
            Some(TopicQueues { topic: topic.name.clone(), groups: groups.clone(), bytes_max, has_refusal });
    }

    /// Returns the stored queues that have not told their needs since this broker became the leader, each with its topic and
    /// its partition, or `None` if no partition has a stored queue.
    #[doc(hidden)]
    pub fn unloaded_queues(&self) -> Option<Vec<(String, String, Arc<Partition>)>> {
        let (mut unloaded, mut has_queues) = (Vec::new(), false);
        for partition in self.all() {
            let Some(queues) = &partition.settings.load().queues else { continue };
            has_queues = true;
            let groups =
                queues.groups.keys().filter(|group| partition.role().leads() && partition.need_of(group).is_none());
            unloaded.extend(groups.map(|group| (group.clone(), queues.topic.clone(), partition.clone())));
        }
        has_queues.then_some(unloaded)
    }

    /// Is notified after a partition with a stored queue has got its settings.
    #[doc(hidden)]
    pub fn queue_configured(&self) -> &Notify {
        &self.queue_configured
    }
}

impl Partition {
    fn need_of(&self, group: &str) -> Option<QueueNeed> {
        let leader_epoch = self.leader_epoch();
        self.queue_needs.lock().get(group).filter(|(epoch, _)| *epoch == leader_epoch).map(|(_, need)| *need)
    }

    /// Takes note of a queue's stored state. `None` says that it has been deleted.
    #[doc(hidden)]
    pub fn note_queue_need(&self, group: &str, leader_epoch: i32, need: Option<QueueNeed>) {
        let is_stored = self.settings.load().queues.as_ref().is_some_and(|queues| queues.groups.contains_key(group));
        let told = (leader_epoch, need.unwrap_or(QueueNeed { unfinished: i64::MAX, kept: i64::MAX }));
        let mut needs = self.queue_needs.lock();
        match needs.get_mut(group) {
            _ if !is_stored => drop(needs.remove(group)),
            Some(known) => *known = told,
            None => drop(needs.insert(group.to_owned(), told)),
        }
    }

    /// Forgets the needs of the queues that the settings no longer name.
    pub(super) fn forget_queues(&self, settings: &PartitionSettings) {
        let is_stored =
            |group: &String| settings.queues.as_ref().is_some_and(|queues| queues.groups.contains_key(group));
        self.queue_needs.lock().retain(|group, _| is_stored(group));
    }

    /// Returns the first offset that retention must keep for queues, or `i64::MAX`.
    pub(super) fn first_queued_offset(&self) -> i64 {
        let settings = self.settings.load();
        let Some(queues) = settings.queues.as_ref().filter(|_| !settings.volatile) else { return i64::MAX };
        let first_of = |(group, hold): (&String, &QueueHold)| {
            let need = self.need_of(group).unwrap_or_default();
            let within = self.replica.with_log(|log| first_within(log, need.kept, queues.bytes_max)).unwrap_or(0);
            if *hold == QueueHold::Refuse && queues.has_refusal { within.min(need.unfinished) } else { within }
        };
        queues.groups.iter().filter(|(_, hold)| **hold != QueueHold::Off).map(first_of).min().unwrap_or(i64::MAX)
    }

    /// Refuses a producer's batch that would exceed the limit of a queue with `refuse`. The refusal is retriable.
    pub(super) fn check_queues(&self, queues: &TopicQueues, batch_bytes: usize) -> Result<(), AppendError> {
        if !queues.has_refusal {
            return Ok(());
        }
        let allowed = queues.bytes_max.saturating_sub(batch_bytes as u64);
        for (group, _) in queues.groups.iter().filter(|(_, hold)| **hold == QueueHold::Refuse) {
            // A new leader accepts batches until it has loaded the queue.
            let Some(need) = self.need_of(group) else { continue };
            if self.replica.with_log(|log| if_cached(|| bytes_from(log, need.unfinished) > allowed))? == Some(true) {
                self.has_queue_refused.store(true, Relaxed);
                return Err(AppendError::Storage(format!(
                    "the queue {group:?} has {} bytes of unfinished records, which is tidemark.hold.bytes; check its \
                     workers, or raise that limit",
                    queues.bytes_max
                )));
            }
        }
        self.has_queue_refused.store(false, Relaxed);
        Ok(())
    }

    /// Returns the use of a queue's hold if it is nearly full, and if reaching its limit has a consequence.
    #[doc(hidden)]
    pub fn nearly_full_hold(&self, group: &str) -> Option<FullHold> {
        let settings = self.settings.load();
        let queues = settings.queues.as_ref().filter(|_| !settings.volatile)?;
        let hold = *queues.groups.get(group).filter(|hold| **hold != QueueHold::Off)?;
        let need = self.need_of(group)?;
        let bytes_max = queues.bytes_max;
        let measure = |offset, refuses| {
            let bytes = self.replica.with_log(|log| if_cached(|| bytes_from(log, offset))).ok()??;
            let has_refused = refuses && self.has_queue_refused.load(Relaxed);
            (bytes >= bytes_max / 4 * 3).then_some(FullHold { bytes, bytes_max, refuses, has_refused })
        };
        let expires = settings.log.deletes && (settings.log.retention_ms >= 0 || settings.log.retention_bytes >= 0);
        let refusing = (hold == QueueHold::Refuse && queues.has_refusal).then(|| measure(need.unfinished, true));
        refusing.flatten().or_else(|| measure(need.kept, false).filter(|_| expires))
    }
}
