//! The committed, transactional and pending offsets of one group.
//!
//! Records are applied in log order. A transactional offset becomes visible with its commit marker, unless a newer
//! offset was committed meanwhile. As in Kafka, the position of the offset record decides which is newer, regardless of
//! the marker's position.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::{
    by_partition::ByPartition,
    message::{FetchedOffset, TopicCommit},
    record::OffsetCommitValue,
};

/// Offsets by topic and partition.
#[derive(Debug, Default)]
pub(super) struct GroupOffsets {
    offsets: ByPartition<Entry>,
    /// The offsets of open transactions by producer id. An entry stays until its marker, even if tombstones have
    /// emptied it.
    open: BTreeMap<i64, ByPartition<NumberedOffset>>,
    /// The number of records applied so far.
    taken: u64,
}

#[derive(Debug, Default)]
struct Entry {
    committed: Option<NumberedOffset>,
    /// The number of written but uncommitted offsets. A later tombstone applies to them too.
    pending: u32,
}

/// An offset with the sequence number of its record.
#[derive(Debug)]
struct NumberedOffset {
    number: u64,
    value: OffsetCommitValue,
}

impl GroupOffsets {
    /// Whether a commit adds a partition, or longer metadata.
    pub fn would_grow(&self, topics: &[TopicCommit]) -> bool {
        topics.iter().any(|TopicCommit { topic, partitions, .. }| {
            partitions.iter().any(|new| {
                let old = self.offsets.get(topic, new.partition).and_then(|entry| entry.committed.as_ref());
                old.is_none_or(|old| old.value.metadata.len() < new.metadata.as_ref().map_or(0, String::len))
            })
        })
    }

    /// Records that an offset is being written, with or without a transaction.
    pub fn begin(&mut self, topic: &str, partition: i32) {
        self.offsets.get_or_default(topic, partition).pending += 1;
    }

    /// Applies a pending offset whose record is now committed.
    pub fn settle(&mut self, producer_id: Option<i64>, topic: &str, partition: i32, value: OffsetCommitValue) {
        let entry = self.offsets.get_or_default(topic, partition);
        entry.pending = entry.pending.saturating_sub(1);
        match producer_id {
            None => self.load(topic, partition, Some(value)),
            Some(producer_id) => self.load_in_transaction(producer_id, topic, partition, value),
        }
    }

    /// Drops a pending offset whose write was rejected.
    pub fn roll_back(&mut self, topic: &str, partition: i32) {
        let entry = self.offsets.get_or_default(topic, partition);
        entry.pending = entry.pending.saturating_sub(1);
        self.sweep(topic, partition);
    }

    /// Applies an offset record or a tombstone. A tombstone also removes earlier offsets in open transactions.
    pub fn load(&mut self, topic: &str, partition: i32, value: Option<OffsetCommitValue>) {
        if value.is_none() {
            self.open.values_mut().for_each(|offsets| offsets.remove(topic, partition));
        }
        let committed = value.map(|value| self.take(value));
        self.offsets.get_or_default(topic, partition).committed = committed;
        self.sweep(topic, partition);
    }

    /// Applies an offset record that belongs to a transaction.
    pub fn load_in_transaction(&mut self, producer_id: i64, topic: &str, partition: i32, value: OffsetCommitValue) {
        let taken = self.take(value);
        self.open.entry(producer_id).or_default().insert(topic, partition, taken);
        self.sweep(topic, partition);
    }

    fn take(&mut self, value: OffsetCommitValue) -> NumberedOffset {
        self.taken += 1;
        NumberedOffset { number: self.taken, value }
    }

    /// Applies the commit or abort marker of a producer's transaction.
    pub fn end_transaction(&mut self, producer_id: i64, committed: bool) {
        let offsets = self.open.remove(&producer_id).filter(|_| committed);
        for (topic, partition, taken) in offsets.into_iter().flat_map(ByPartition::into_values) {
            let entry = self.offsets.get_or_default(&topic, partition);
            if entry.committed.as_ref().is_none_or(|newest| newest.number < taken.number) {
                entry.committed = Some(taken);
            }
        }
    }

    fn sweep(&mut self, topic: &str, partition: i32) {
        if self.offsets.get(topic, partition).is_some_and(|entry| entry.committed.is_none() && entry.pending == 0) {
            self.offsets.remove(topic, partition);
        }
    }

    /// Whether there are no committed offsets, pending offsets or open transactions.
    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty() && self.open.is_empty()
    }

    /// Whether a transaction with offsets of the group is open.
    pub fn has_transactions(&self) -> bool {
        !self.open.is_empty()
    }

    fn in_transaction(&self, topic: &str, partition: i32) -> bool {
        self.open.values().any(|offsets| offsets.get(topic, partition).is_some())
    }

    /// Whether a pending write or an open transaction may change the committed offset.
    fn is_unstable(&self, topic: &str, partition: i32) -> bool {
        self.offsets.get(topic, partition).is_some_and(|entry| entry.pending > 0)
            || self.in_transaction(topic, partition)
    }

    /// A partition's offset. A nil `topic_id` matches any topic id. With `stable`, an offset that may change is
    /// reported as unstable.
    pub fn fetch(&self, topic: &str, topic_id: Uuid, partition: i32, stable: bool) -> FetchedOffset {
        if stable && self.is_unstable(topic, partition) {
            return FetchedOffset { unstable: true, ..FetchedOffset::none(partition) };
        }
        let found = self.offsets.get(topic, partition).and_then(|entry| entry.committed.as_ref());
        let is_other = |id: Uuid| !id.is_nil() && !topic_id.is_nil() && id != topic_id;
        match found.filter(|taken| !is_other(taken.value.topic_id)) {
            Some(NumberedOffset { value: OffsetCommitValue { offset, leader_epoch, metadata, .. }, .. }) => {
                FetchedOffset {
                    offset: *offset,
                    leader_epoch: *leader_epoch,
                    metadata: metadata.clone(),
                    ..FetchedOffset::none(partition)
                }
            }
            None => FetchedOffset::none(partition),
        }
    }

    /// All committed offsets by topic.
    pub fn fetch_all(&self, stable: bool) -> Vec<(String, Vec<FetchedOffset>)> {
        let of_topic = |(topic, partitions): (&String, &BTreeMap<i32, Entry>)| {
            let committed = partitions.iter().filter(|(_, entry)| entry.committed.is_some());
            let fetched = committed.map(|(partition, _)| self.fetch(topic, Uuid::nil(), *partition, stable));
            (topic.clone(), fetched.collect::<Vec<_>>())
        };
        self.offsets.topics().map(of_topic).filter(|(_, offsets)| !offsets.is_empty()).collect()
    }

    /// Whether the partition has a committed, transactional or pending offset.
    pub fn has(&self, topic: &str, partition: i32) -> bool {
        self.offsets.get(topic, partition).is_some() || self.in_transaction(topic, partition)
    }

    /// All partitions with a committed, transactional or pending offset.
    pub fn keys(&self) -> Vec<(String, i32)> {
        let open = self.open.values().flat_map(ByPartition::iter).map(|(topic, partition, _)| (topic, partition));
        let all = self.offsets.iter().map(|(topic, partition, _)| (topic, partition)).chain(open);
        let all: BTreeSet<(&String, i32)> = all.collect();
        all.into_iter().map(|(topic, partition)| (topic.clone(), partition)).collect()
    }

    /// Like [`Self::keys`], for one topic.
    pub fn of_topic(&self, topic: &str) -> Vec<i32> {
        let open = self.open.values().flat_map(|offsets| offsets.partitions(topic));
        let all: BTreeSet<i32> = self.offsets.partitions(topic).chain(open).collect();
        all.into_iter().collect()
    }

    /// The expired offsets. `since` maps a commit time to the start of its retention period, or to `None` if the offset
    /// is in use.
    pub fn expired(
        &self,
        now_ms: i64,
        retention_ms: i64,
        since: impl Fn(&str, i64) -> Option<i64>,
    ) -> Vec<(String, i32)> {
        let is_expired = |topic: &str, partition: i32, entry: &Entry| {
            let Some(NumberedOffset { value, .. }) = &entry.committed else { return false };
            let Some(since_ms) = since(topic, value.commit_ms) else { return false };
            let is_late = match value.expire_ms {
                Some(expire_ms) => now_ms >= expire_ms,
                None => now_ms.saturating_sub(since_ms) >= retention_ms,
            };
            is_late && !self.is_unstable(topic, partition)
        };
        let late = self.offsets.iter().filter(|(topic, partition, entry)| is_expired(topic, *partition, entry));
        late.map(|(topic, partition, _)| (topic.clone(), partition)).collect()
    }

    /// The number of partitions with a committed or pending offset.
    pub fn len(&self) -> usize {
        self.offsets.iter().count()
    }
}

#[cfg(test)]
mod tests;
