//! Computes the last stable offset and the aborted transactions of a read, and keeps the transaction indexes up to
//! date.
//!
//! `txn_index` defines the file, and `producer_state` tracks the producers.

use std::sync::Arc;

use tidemark_record::TransactionResult;

use super::{
    append::unless_lacking,
    error::{LogError, ReadError, SequenceError, at},
    log::Log,
    producer_state::{EndedTransaction, VerifiedAt},
    read::ReadSlices,
    txn_index::AbortedTransaction,
};
use crate::os::blocking::off_runtime;

impl Log {
    /// The last stable offset for a high watermark. No transaction is open below it. Frames above the high watermark do
    /// not affect it.
    pub fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::StableEndIgnored.is_planted() {
            return high_watermark;
        }
        let first = self.producers.first_unstable(high_watermark);
        first.map_or(high_watermark, |first| first.max(self.log_start_offset).min(high_watermark))
    }

    /// Returns the guard for verifying a transaction with its coordinator (see
    /// [`super::ProducerConditions::verified`]). `None` means that the transaction is open here and no verification is
    /// needed.
    ///
    /// # Errors
    /// Returns [`SequenceError::InvalidEpoch`] if the producer has been fenced.
    pub fn verify_transaction(
        &self,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Result<Option<VerifiedAt>, SequenceError> {
        self.producers.verify(producer_id, producer_epoch)
    }

    /// Like [`Self::verify_transaction`], under
    /// [`ProducerConditions::foreign_before_ms`](super::ProducerConditions::foreign_before_ms).
    ///
    /// # Errors
    /// As [`Self::verify_transaction`].
    pub fn verify_own_transaction(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        foreign_before_ms: Option<i64>,
    ) -> Result<Option<VerifiedAt>, SequenceError> {
        self.producers.verify_own(producer_id, producer_epoch, foreign_before_ms)
    }

    /// The aborted transactions that overlap these slices from offset `from` on, and possibly a few later ones.
    ///
    /// # Errors
    /// Fails on an I/O error or a damaged index. The records must then not be sent to a `read_committed` consumer.
    pub fn aborted_in(&self, from: i64, slices: &ReadSlices) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut aborted = Vec::new();
        let Some(end) = slices.end else { return Ok(aborted) };
        if self.segments.iter().all(|segment| segment.txn_index.is_empty()) {
            return Ok(aborted);
        }
        self.collect_aborted(from, self.offset_behind(end), &mut aborted)?;
        Ok(aborted)
    }

    /// The aborted transactions with records in `from..to`, in marker order.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn aborted_between(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut aborted = Vec::new();
        self.collect_aborted(from, to, &mut aborted)?;
        Ok(aborted)
    }

    fn collect_aborted(&self, from: i64, to: i64, out: &mut Vec<AbortedTransaction>) -> Result<(), LogError> {
        let first = self.segments.partition_point(|segment| segment.base_offset <= from).saturating_sub(1);
        for segment in self.segments.iter().skip(first).filter(|segment| !segment.txn_index.is_empty()) {
            let path = segment.txn_index_path(&self.dir);
            if segment.txn_index.collect((&*self.disk, &path), (from, to), out)? {
                break;
            }
        }
        Ok(())
    }

    /// An upper bound for the offset of the frame at this position. As in Kafka, it comes from the index alone.
    fn offset_behind(&self, (base_offset, position): (i64, u32)) -> i64 {
        let Ok(place) = self.segments.binary_search_by_key(&base_offset, |segment| segment.base_offset) else {
            return self.next_offset;
        };
        let next_base = self.segments.get(place + 1).map_or(self.next_offset, |next| next.base_offset);
        let row = self.segments[place].row_at_or_behind(&*self.disk, &self.dir, position);
        row.map_or(next_base, |row| row.offset.min(next_base))
    }

    /// Adds an aborted transaction to the index. An entry that cannot be written now stays in memory.
    pub(super) fn note_ended(&mut self, ended: &EndedTransaction) -> Result<(), LogError> {
        if ended.result == TransactionResult::Abort {
            self.active_mut().txn_index.push(ended.transaction);
            unless_lacking(self.flush_txn_index())?;
        }
        Ok(())
    }

    /// Writes the active segment's pending aborted transactions to its index file.
    pub(crate) fn flush_txn_index(&mut self) -> Result<(), LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let active = self.active_mut();
        let path = active.txn_index_path(&dir);
        if let Some(file) = active.txn_index.flush(&*disk, &path)? {
            self.dirty_dir = true;
            if !self.dirty.iter().any(|dirty| Arc::ptr_eq(dirty, &file)) {
                // Insert at the front, because an append expects the segment to be the last dirty file.
                self.dirty.insert(0, file);
            }
        }
        Ok(())
    }

    /// Forgets the aborted transactions whose marker lies at `offset` or after.
    pub(super) fn truncate_txn_indexes(&mut self, offset: i64) -> Result<(), LogError> {
        for segment in self.segments.iter_mut().rev() {
            let path = segment.txn_index_path(&self.dir);
            let cut = segment.txn_index.truncate(&*self.disk, &path, offset)?;
            self.dirty.extend(cut);
            if segment.base_offset < offset {
                break;
            }
        }
        Ok(())
    }

    /// Adds the transactions found by a rescan to the indexes of their segments.
    pub(super) fn restore_txn_indexes(&mut self, ended: Vec<(usize, EndedTransaction)>) -> Result<(), LogError> {
        for (place, ended) in ended.into_iter().filter(|(_, ended)| ended.result == TransactionResult::Abort) {
            self.segments[place].txn_index.push(ended.transaction);
        }
        for segment in &mut self.segments {
            let path = segment.txn_index_path(&self.dir);
            if let Some(file) = unless_lacking(segment.txn_index.flush(&*self.disk, &path))?.flatten() {
                // These entries replace synced ones, and the next start trusts them if it finds a later producer snapshot.
                at(&path, off_runtime(|| file.sync_data()))?;
                self.dirty_dir = true;
            }
        }
        Ok(())
    }

    /// Reads all transaction indexes and returns whether their entries are plausible.
    pub(super) fn txn_indexes_are_whole(&self) -> Result<bool, LogError> {
        for (place, segment) in self.segments.iter().enumerate() {
            let next_base = self.segments.get(place + 1).map_or(i64::MAX, |next| next.base_offset);
            let path = segment.txn_index_path(&self.dir);
            if !segment.txn_index.is_whole((&*self.disk, &path), segment.base_offset..next_base)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
