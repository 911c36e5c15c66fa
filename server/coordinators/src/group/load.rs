//! Rebuilds groups from the records of their partition, which `coordinator` reads.

use std::collections::{HashMap, HashSet};

use tidemark_record::{BatchHeader, EndTransactionMarker, Record, TransactionResult};

use super::{
    classic::{CurrentTime, Group},
    consumer,
    groups::{GroupEntry, Groups},
    kind::GroupKind,
    offset_store::GroupOffsets,
    record::{ConsumerGroupRecord, GroupMetadataValue, OffsetCommitValue, RecordError, RecordKey},
    share, streams,
};

/// The groups loaded so far.
#[derive(Default)]
pub(super) struct LoadState {
    by_id: HashMap<String, (Option<GroupMetadataValue>, GroupOffsets)>,
    /// The consumer-protocol groups. Their earlier classic state is in `by_id`.
    consumers: HashMap<String, consumer::Group>,
    shares: HashMap<String, share::Group>,
    streams: HashMap<String, streams::Group>,
    /// Groups with offsets in the open transaction of a producer.
    in_transaction: HashMap<i64, HashSet<String>>,
}

impl LoadState {
    /// Applies one record.
    pub fn take(&mut self, batch: &BatchHeader, record: &Record<'_>) -> Result<(), RecordError> {
        if batch.attributes.is_control() {
            if let Some(marker) = EndTransactionMarker::of_record(record) {
                self.end_transaction(batch.producer_id, marker.result == TransactionResult::Commit);
            }
            return Ok(());
        }
        let producer_id = batch.attributes.is_transactional().then_some(batch.producer_id);
        self.take_record(producer_id, record.key.unwrap_or_default(), record.value)
    }

    fn end_transaction(&mut self, producer_id: i64, committed: bool) {
        for group in self.in_transaction.remove(&producer_id).unwrap_or_default() {
            if let Some((_, offsets)) = self.by_id.get_mut(&group) {
                offsets.end_transaction(producer_id, committed);
            }
            if let Some(share) = self.shares.get_mut(&group) {
                share.end_transaction(producer_id, committed);
            }
        }
    }

    fn take_record(&mut self, producer_id: Option<i64>, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        match RecordKey::decode(key)? {
            RecordKey::Offset { group, topic, partition } => {
                let value = value.map(OffsetCommitValue::decode).transpose()?;
                match (producer_id, value) {
                    (Some(producer_id), Some(value)) => {
                        self.in_transaction.entry(producer_id).or_default().insert(group.clone());
                        let offsets = &mut self.by_id.entry(group).or_default().1;
                        offsets.load_in_transaction(producer_id, &topic, partition, value);
                    }
                    (_, value) => self.by_id.entry(group).or_default().1.load(&topic, partition, value),
                }
            }
            RecordKey::Group { group } => {
                let value = value.map(GroupMetadataValue::decode).transpose()?;
                let entry = self.by_id.entry(group.clone()).or_default();
                entry.0 = value;
                if entry.0.is_none() && entry.1.is_empty() {
                    self.by_id.remove(&group);
                }
            }
            RecordKey::ConsumerGroup { group, key } => {
                let record = ConsumerGroupRecord::decode(key, value)?;
                let entry = self.consumers.entry(group.clone()).or_insert_with(|| consumer::Group::new(&group));
                entry.apply(record);
                if entry.is_nothing() {
                    self.consumers.remove(&group);
                }
            }
            RecordKey::ShareGroup { group, key } => {
                let entry = self.shares.entry(group.clone()).or_insert_with(|| share::Group::new(&group));
                entry.load(key, value, producer_id)?;
                if let Some(producer_id) = producer_id {
                    self.in_transaction.entry(producer_id).or_default().insert(group.clone());
                }
                if entry.is_unused() {
                    self.shares.remove(&group);
                }
            }
            RecordKey::StreamsGroup { group, key } => {
                if !self.streams.entry(group.clone()).or_insert_with(|| streams::Group::new(&group)).load(key, value)? {
                    self.streams.remove(&group);
                }
            }
            RecordKey::Unknown(version) => return Err(RecordError::Version { what: "a key", version }),
        }
        Ok(())
    }

    /// The groups of partition `partition`.
    pub fn finish(mut self, partition: i32, now: CurrentTime) -> Groups {
        let mut groups = Groups::default();
        let consumers = self.consumers.into_iter().map(|(id, group)| (id, GroupKind::Consumer(group)));
        let streams = self.streams.into_iter().map(|(id, group)| (id, GroupKind::Streams(Box::new(group))));
        for (id, group) in consumers.chain(streams) {
            let (_, offsets) = self.by_id.remove(&id).unwrap_or_default();
            groups.insert(&id, GroupEntry::new(group, offsets, true));
        }
        for (id, (value, offsets)) in self.by_id {
            let group = match value.map(|value| Group::loaded(&id, value, now)) {
                Some(Ok(group)) => group,
                None if offsets.is_empty() => continue,
                None => Group::new(&id, now),
                Some(Err(error)) => {
                    tracing::error!(partition, group = id, %error, "skipping a group with an invalid record; its offsets are kept");
                    Group::new(&id, now)
                }
            };
            groups.insert(&id, GroupEntry::new(GroupKind::Classic(group), offsets, true));
        }
        for (id, group) in self.shares.into_iter().filter(|(_, group)| !group.is_unused()) {
            groups.insert(&id, GroupEntry::new(GroupKind::Share(group), GroupOffsets::default(), true));
        }
        for (producer_id, ids) in self.in_transaction {
            ids.into_iter().for_each(|id| groups.note_transaction(producer_id, &id.into()));
        }
        groups
    }
}
