//! Serves the offsets below the local start from the store. `remote` downloads and searches the slices.

use std::{ops::Range, sync::Arc};

use tidemark_wire::slice::Slice;

use super::{FetchError, FetchParams, FetchResult, OffsetError, Partition, fetch::record_slice};
use crate::{
    log::{AbortedTransaction, Log, TimestampOffset},
    remote::{CHUNKS_AHEAD, SliceCache, SliceRef, Unavailable},
};

/// A search downloads the indexes of this many slices at once.
const INDEXES_AHEAD: usize = 16;

impl From<Unavailable> for FetchError {
    fn from(cause: Unavailable) -> Self {
        Self::Storage(cause.retry_or_explain())
    }
}

impl From<Unavailable> for OffsetError {
    fn from(cause: Unavailable) -> Self {
        Self::Storage(cause.retry_or_explain().to_string())
    }
}

/// Returns the slices from an offset on that have records below the local start.
fn cold_slices(log: &Log, offset: i64) -> impl Iterator<Item = &Slice> {
    log.manifest().above(offset).iter().take_while(move |slice| slice.start.max(offset) < log.local_start_offset())
}

type ColdSlices<'a> = (&'a Arc<SliceCache>, Vec<SliceRef>);

impl Partition {
    /// Returns the first offset that this broker serves from its disk.
    pub fn local_start_offset(&self) -> i64 {
        self.replica.with_log(Log::local_start_offset).unwrap_or(-1)
    }

    fn cache(&self) -> Result<&Arc<SliceCache>, Unavailable> {
        self.cache
            .get()
            .ok_or_else(|| Unavailable::failed("the records are in a store, and the broker has no --remote"))
    }

    /// Restored batches get an epoch of the new cluster, as if they had been appended.
    /// A read from `offset` on uses the substitute of a damaged slice if that has the offset.
    fn slice_ref(&self, log: &Log, slice: &Slice, offset: i64) -> SliceRef {
        let settings = self.settings.load();
        let substitute =
            settings.damaged_slices.of(self.partition_index(), slice).and_then(|one| one.substitute.as_ref());
        let slice = substitute.filter(|one| one.start <= offset.max(slice.start)).unwrap_or(slice);
        let first_epoch = settings.restored_epoch;
        let restored_epoch = (slice.leader_epoch < first_epoch).then(|| log.epoch_at(slice.end - 1).max(first_epoch));
        SliceRef { restored_epoch, ..SliceRef::new(log.identity(), *slice) }
    }

    /// Returns the slice with an offset that is only in the store, and some of those after it.
    pub(super) fn slices_from(&self, offset: i64) -> Result<Option<ColdSlices<'_>>, FetchError> {
        let slices: Vec<_> = self.replica.with_log(|log| {
            cold_slices(log, offset).take(INDEXES_AHEAD).map(|slice| self.slice_ref(log, slice, offset)).collect()
        })?;
        let has_offset = slices.first().is_some_and(|first| first.slice.start <= offset);
        Ok(self.cache.get().filter(|_| has_offset).map(|cache| (cache, slices)))
    }

    /// Adds the records to a result, or the reason for their absence.
    pub(super) fn fetch_cold(
        &self,
        params: &FetchParams,
        ahead_until: i64,
        mut result: FetchResult,
    ) -> Result<FetchResult, FetchError> {
        let slices: Vec<_> = self.replica.with_log(|log| {
            cold_slices(log, params.offset)
                .take(2 + CHUNKS_AHEAD)
                .map(|slice| self.slice_ref(log, slice, params.offset))
                .collect()
        })?;
        let end = if params.read_committed { result.last_stable_offset } else { result.high_watermark };
        result.aborted = params.read_committed.then(Vec::new);
        let read = self
            .cache()
            .and_then(|cache| cache.read(&slices, (params.offset..end, ahead_until), params.max_bytes, params.min_one));
        result.cold = Some(read.and_then(|read| {
            let Some((batches, aborted)) = read else { return Ok(()) };
            result.records.push(record_slice(batches).map_err(Unavailable::failed)?);
            let aborted = aborted.iter().map(|one| (one.producer_id, one.first_offset));
            result.aborted = params.read_committed.then(|| aborted.collect());
            Ok(())
        }));
        Ok(result)
    }

    /// Returns the aborted transactions that overlap these offsets. A task calls this inside `when_cached`.
    pub(super) fn aborted_between(&self, offsets: Range<i64>) -> Result<Vec<AbortedTransaction>, FetchError> {
        let (slices, local): (Vec<_>, _) = self.replica.with_log(|log| {
            let cold = cold_slices(log, offsets.start).take_while(|slice| slice.start < offsets.end);
            (
                cold.map(|slice| self.slice_ref(log, slice, offsets.start)).collect(),
                log.aborted_between(offsets.start, offsets.end),
            )
        })?;
        let mut aborted = local.map_err(|error| FetchError::Storage(error.to_string().into()))?;
        for of in &slices {
            aborted.extend(self.cache()?.aborted_in(of, offsets.clone())?);
        }
        Ok(aborted)
    }

    /// Searches the slices below the local start for the first record at or after a time.
    pub(super) fn find_cold_time(&self, target: i64) -> Result<Option<TimestampOffset>, OffsetError> {
        let mut from = self.log_start_offset();
        loop {
            let next = self.replica.with_log(|log| {
                cold_slices(log, from)
                    .find(|slice| slice.max_timestamp >= target)
                    .map(|slice| self.slice_ref(log, slice, from))
            })?;
            let Some(of) = next else { return Ok(None) };
            match self.cache()?.find_time(&of, from, target)? {
                None => from = of.slice.end,
                found => return Ok(found),
            }
        }
    }

    /// Returns the first record of these slices with their largest timestamp, if that reaches `least`.
    pub(super) fn find_cold_max_time(&self, least: i64) -> Result<Option<TimestampOffset>, OffsetError> {
        let from = self.log_start_offset();
        let (first, mut largest) = self.replica.with_log(|log| {
            let mut cold = cold_slices(log, from);
            (
                cold.next().map(|first| self.slice_ref(log, first, from)),
                cold.map(|slice| slice.max_timestamp).fold(-1, i64::max),
            )
        })?;
        // The largest timestamp of the first slice may belong to a deleted record.
        if let Some(first) = first.filter(|first| first.slice.max_timestamp >= least.max(largest)) {
            largest = largest.max(self.cache()?.max_timestamp(&first, from)?);
        }
        if largest >= least { self.find_cold_time(largest) } else { Ok(None) }
    }
}
