//! Rebuilds the state that is derived from segments: indexes, leader epochs and producer state.

use std::collections::BTreeSet;

use tidemark_record::{BatchHeader, EndTransactionMarker};

use super::{
    append::unless_lacking, error::LogError, leader_epoch::EpochCache, log::Log, open::OpenReport,
    producer_state::ProducerStates, segment::file_name, walk::FrameWalk,
};
use crate::os::checksum;

impl Log {
    /// Rebuilds a segment's index, and returns the Raft index that follows its last frame.
    pub(super) fn rebuild_index(&mut self, place: usize) -> Result<u64, LogError> {
        let (disk, dir, interval) = (self.disk.clone(), self.dir.clone(), self.config.index_interval_bytes);
        let first_index = self.segments[place].first_index;
        let mut fresh = self.segments[place].unwalked(first_index);
        let old = &self.segments[place];
        let mut index = old.first_index;
        let mut walk = FrameWalk::new(old.file(&*disk, &dir)?, &old.path(&dir), 0, old.size.into());
        // A bad frame ends the index. Reads past it will report the damage.
        while let Ok(Some(frame)) = walk.next_frame() {
            let bytes = walk.read_frame(&frame)?;
            let full = fresh.note_frame(&frame.header, index, checksum::crc32c(&bytes), interval);
            index += u64::from(frame.position > 0 && fresh.compacted.is_none());
            if full {
                unless_lacking(fresh.index.flush(&*disk, &fresh.index_path(&dir)))?;
            }
        }
        // Rows that cannot be written now stay in memory until they can.
        unless_lacking(fresh.index.flush(&*disk, &fresh.index_path(&dir)))?;
        fresh.size = old.size;
        let behind = fresh.compacted.map_or(index, |compacted| compacted.next_index);
        self.segments[place] = fresh;
        Ok(behind)
    }

    pub(super) fn load_epochs(&mut self, report: &mut OpenReport) -> Result<(), LogError> {
        let mut epochs = EpochCache::default();
        if let Some(mut read) = EpochCache::read(&*self.disk, &self.dir) {
            read.cut_to(self.next_offset, self.next_index);
            let last = read.entries().last().map_or(-1, |entry| entry.epoch);
            if last == self.last_leader_epoch || self.next_offset == 0 {
                self.epochs = read;
                return Ok(());
            }
            // The segments no longer have the epochs of the records that are only in the store.
            read.truncate_from_end(self.manifest().freed_end, self.next_index);
            epochs = read;
        }
        self.for_each_batch(i64::MIN, |header, _, (_, index)| {
            epochs.assign(header.partition_leader_epoch, header.base_offset, index);
        })?;
        if !epochs.entries().is_empty() {
            report.rebuilt.push("leader-epoch-checkpoint");
            epochs.write(&*self.disk, &self.dir)?;
        }
        self.epochs = epochs;
        Ok(())
    }

    /// Rebuilds the producer state from a snapshot and the later frames, after a truncation that the undo history does
    /// not cover.
    pub(super) fn reload_producers(&mut self) -> Result<(), LogError> {
        self.producers = ProducerStates::default();
        self.load_producers(&mut OpenReport::default())
    }

    pub(super) fn load_producers(&mut self, report: &mut OpenReport) -> Result<(), LogError> {
        let mut from = i64::MIN;
        // Include the snapshots at segment starts, which are the only record of producers whose batches were all
        // deleted.
        let bases = self.segments.iter().map(|segment| segment.base_offset);
        let known = bases.chain(self.checkpoint_snapshots.iter().copied());
        let usable: BTreeSet<i64> = known.filter(|offset| (1..=self.next_offset).contains(offset)).collect();
        let whole = self.txn_indexes_are_whole()?;
        if !whole {
            report.rebuilt.push("txnindex");
        }
        // A corrupt transaction index can only be rebuilt from the frames, so no snapshot is used then.
        for offset in usable.into_iter().rev().filter(|_| whole) {
            let path = self.dir.join(file_name(offset, "snapshot"));
            match ProducerStates::read(&*self.disk, &path) {
                Some(mut states) => {
                    states.settle(offset);
                    self.snapshot_good = offset;
                    self.producers = states;
                    from = offset;
                    break;
                }
                None if self.checkpoint_snapshots.contains(&offset) => report.rebuilt.push("snapshot"),
                None => {}
            }
        }
        self.truncate_txn_indexes(from)?;
        let mut producers = std::mem::take(&mut self.producers);
        let mut ended = Vec::new();
        if from < self.next_offset {
            self.for_each_batch(from, |header, marker, (place, _)| {
                ended.extend(producers.update(header, marker, false).map(|ended| (place, ended)));
            })?;
        }
        self.producers = producers;
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::ProducersForgotten.is_planted() {
            self.producers = ProducerStates::default();
        }
        self.restore_txn_indexes(ended)
    }

    /// Visits each batch from offset `from` on, with its marker if it has one, its segment, and its Raft index counted
    /// within that segment. Stops at damage.
    fn for_each_batch(
        &self,
        from: i64,
        mut take: impl FnMut(&BatchHeader, Option<EndTransactionMarker>, (usize, u64)),
    ) -> Result<(), LogError> {
        for (place, segment) in self.segments.iter().enumerate() {
            if self.segments.get(place + 1).is_some_and(|next| next.base_offset <= from) {
                continue;
            }
            let mut index =
                segment.read_header(&*self.disk, &self.dir).map_or(segment.first_index, |header| header.first_index);
            let mut walk =
                FrameWalk::new(segment.file(&*self.disk, &self.dir)?, &segment.path(&self.dir), 0, segment.size.into());
            while let Ok(Some(frame)) = walk.next_frame() {
                if !frame.header.is_internal() && frame.header.base_offset >= from {
                    let bytes = if frame.header.is_control() { walk.read_frame(&frame)? } else { Vec::new() };
                    take(&frame.header, EndTransactionMarker::of(&frame.header, &bytes), (place, index));
                }
                // A compacted segment can use its first index throughout, because that is below any index that can be
                // requested.
                index += u64::from(frame.position > 0 && segment.compacted.is_none());
            }
        }
        Ok(())
    }
}
