//! One compaction pass: reads the dirty records into the offset map, and then rewrites the segments.
//!
//! The pass works only on files, without the log. `retain` filters batches, and `swap` installs the result.

use bytes::Bytes;
use tidemark_record::{BatchHeader, HEADER_LEN, Records, builder, inflate::INFLATED_BYTES_MAX};

use super::{
    super::frame::InternalKind,
    error::CompactionError,
    offset_map::OffsetMap,
    output::Output,
    plan::CompactionPlan,
    retain::{FilterResult, Remainder, Rules, holds_keys},
    source::{Pace, Source},
    swap::CleanedSegment,
    thin::{Sieve, Thinned},
    transactions::Transactions,
};
use crate::os::random::Random;

/// Statistics of compaction passes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactionStats {
    /// Bytes of segments that were read, those read for the map included.
    pub bytes_read: u64,
    /// Bytes of segments that were written.
    pub bytes_written: u64,
    /// Segments that were replaced.
    pub segments_before: u64,
    /// Segments that replaced them.
    pub segments_after: u64,
}

impl std::ops::AddAssign for CompactionStats {
    fn add_assign(&mut self, other: Self) {
        self.bytes_read += other.bytes_read;
        self.bytes_written += other.bytes_written;
        self.segments_before += other.segments_before;
        self.segments_after += other.segments_after;
    }
}

/// A pass under way.
#[derive(Debug)]
pub struct Pass<'a> {
    plan: &'a CompactionPlan,
    map: OffsetMap,
    sieve: Option<Sieve<'a>>,
    transactions: Transactions,
    /// The map knows all keys of dirty records below this offset.
    covered: i64,
    next_source: usize,
    stats: CompactionStats,
}

impl<'a> Pass<'a> {
    /// Reads as many dirty keys as fit into `map_bytes`, which is slow. `pace` receives the number of bytes processed
    /// and returns whether to continue.
    ///
    /// # Errors
    /// See [`CompactionError`].
    pub fn begin(
        plan: &'a CompactionPlan,
        map_bytes: usize,
        random: &Random,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Self, CompactionError> {
        let (map, stats) = (OffsetMap::new(map_bytes, random), CompactionStats::default());
        let transactions = Transactions::new(&plan.aborted);
        let mut pass = Self { plan, map, sieve: None, transactions, covered: plan.first_dirty, next_source: 0, stats };
        if let Some(thinning) = &plan.thinning {
            pass.sieve = Sieve::survey(plan, thinning, pace)?;
            pass.covered = if pass.sieve.is_some() { plan.end_offset() } else { i64::MIN };
        } else if plan.maps {
            pass.read_keys(pace)?;
        }
        Ok(pass)
    }

    /// Whether this pass covers the whole plan.
    pub fn is_complete(&self) -> bool {
        !self.plan.maps || self.covered >= self.plan.end_offset()
    }

    /// The statistics so far.
    pub fn stats(&self) -> CompactionStats {
        self.stats
    }

    /// What the segments that were written so far lack, if the pass thins.
    pub(crate) fn thinned(&self) -> Thinned {
        let thinned = self.sieve.as_ref().map(|sieve| sieve.thinned.lock().clone()).unwrap_or_default();
        Thinned { has_advanced: self.stats.segments_after > 0, ..thinned }
    }

    /// Writes and syncs the next cleaned segment, which is slow. The caller must swap it in before calling again.
    /// Returns `None` at the end.
    ///
    /// # Errors
    /// See [`CompactionError`].
    pub fn next_cleaned(
        &mut self,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<CleanedSegment>, CompactionError> {
        while let Some(group) = self.next_group() {
            let cleaned = self.clean(group, pace);
            match cleaned {
                Ok(Some(cleaned)) => {
                    self.stats.segments_before += group.len() as u64;
                    self.stats.segments_after += 1;
                    return Ok(Some(cleaned));
                }
                Ok(None) => CleanedSegment::discard_written(self.plan, group[0].base_offset)?,
                Err(error) => {
                    // The next startup removes anything that is left.
                    let _ = CleanedSegment::discard_written(self.plan, group[0].base_offset);
                    return Err(error);
                }
            }
        }
        Ok(None)
    }

    fn read_keys(&mut self, pace: Pace<'_>) -> Result<(), CompactionError> {
        let from = self.plan.first_dirty;
        for source in self.plan.sources.iter().filter(|source| source.next_offset > from) {
            let mut reader = source.open(&self.plan.disk)?;
            let mut full = None;
            // Read to the end even if the map is full, because the segment's checksum is verified only there.
            while let Some((header, frame)) = reader.next_frame(pace)? {
                self.stats.bytes_read += frame.len() as u64;
                let counts = holds_keys(&header) && !self.transactions.is_aborted(&header);
                if full.is_none() && counts && header.next_offset() > from {
                    full = put_keys(&mut self.map, &header, frame, from);
                }
            }
            self.covered = full.unwrap_or(source.next_offset);
            if full.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// The next run of adjacent segments that together fit into one segment.
    fn next_group(&mut self) -> Option<&'a [Source]> {
        let freed_bytes = self.stats.bytes_read.saturating_sub(self.stats.bytes_written);
        let goes_on = self.sieve.as_ref().is_none_or(|sieve| freed_bytes < sieve.enough_bytes);
        let rest = self.plan.sources.get(self.next_source..).filter(|_| goes_on)?;
        let first = rest.first().filter(|first| first.base_offset < self.covered)?;
        let (mut count, mut bytes) = (1, u64::from(first.size));
        while let Some(next) = rest.get(count).filter(|_| self.plan.maps || self.sieve.is_some()) {
            bytes += u64::from(next.size);
            let near = next.next_offset - first.base_offset <= i64::from(i32::MAX);
            if !near || bytes > u64::from(self.plan.segment_bytes) || next.base_offset >= self.covered {
                break;
            }
            count += 1;
        }
        self.next_source += count;
        Some(&rest[..count])
    }

    /// Rewrites a group of segments into one. Returns `None` if nothing would change.
    fn clean(&mut self, group: &[Source], pace: Pace<'_>) -> Result<Option<CleanedSegment>, CompactionError> {
        let [first, ..] = group else { return Ok(None) };
        let last = &group[group.len() - 1];
        let clean_offset = match last.compacted {
            // If the topic is compacted later, all its keys are still to be read.
            _ if self.sieve.is_some() => self.plan.first_dirty,
            Some(compacted) if !self.plan.maps => compacted.clean_offset,
            _ => self.covered.min(last.next_offset),
        };
        let as_before = |one: &Source| one.compacted.is_some_and(|compacted| compacted.clean_offset == clean_offset);
        let mut changed = group.len() > 1 || !as_before(first);
        let rules = Rules {
            map: &self.map,
            covered: self.covered,
            last_offsets: &self.plan.last_offsets,
            now_ms: self.plan.now_ms,
            delete_retention_ms: self.plan.delete_retention_ms,
            sieve: self.sieve.as_ref(),
        };
        let plan = self.plan;
        let mut output = Output::create(&plan.disk, &plan.dir, first, plan.index_interval_bytes)?;
        for source in group {
            let mut reader = source.open(&plan.disk)?;
            while let Some((header, frame)) = reader.next_frame(pace)? {
                self.stats.bytes_read += frame.len() as u64;
                // Other internal frames have no effect any more, and the header and trailer are written afresh.
                if header.is_internal() && !is_membership(frame) {
                    continue;
                }
                let judged = match header.attributes.is_control() && !header.is_internal() {
                    // Keep a marker unless all records of its transaction have been examined.
                    true if !self.plan.maps || self.transactions.is_needed(&header) => FilterResult::whole(),
                    true => rules.filter_marker(&header, frame),
                    false if self.transactions.is_aborted(&header) => rules.filter_aborted(&header),
                    false => rules.evaluate(&header, frame),
                };
                let FilterResult { kept, horizon_ms } = judged;
                changed |= kept != Remainder::Whole;
                if kept != Remainder::Nothing {
                    self.transactions.mark_retained(&header);
                }
                let (kept, frame): (BatchHeader, Bytes) = match kept {
                    Remainder::Nothing => continue,
                    Remainder::Whole => (header, Bytes::copy_from_slice(frame)),
                    Remainder::Rewritten(frame) => (BatchHeader::parse(&frame).map_err(|_| source.damaged())?, frame),
                };
                self.stats.bytes_written += frame.len() as u64;
                output.take(&kept, &frame, horizon_ms, &mut *pace)?;
            }
        }
        if !changed {
            return Ok(None);
        }
        let replaced = group.iter().map(|source| (source.base_offset, source.size)).collect();
        output.finish(plan, last, clean_offset, replaced).map(Some)
    }
}

/// Membership frames are kept, because they identify a Raft log if the journal is lost.
fn is_membership(frame: &[u8]) -> bool {
    frame.get(HEADER_LEN).copied().and_then(InternalKind::from_byte) == Some(InternalKind::Membership)
}

/// Adds a batch's keys to the map and returns the first offset that did not fit. Unreadable batches are skipped.
fn put_keys(map: &mut OffsetMap, header: &BatchHeader, frame: &[u8], from: i64) -> Option<i64> {
    let payload = builder::inflated(header, frame, INFLATED_BYTES_MAX).ok()?;
    // A batch with a malformed record is kept whole, so none of its keys count.
    let well_formed = |records: Records<'_>| {
        let mut records = records;
        records.by_ref().all(|record| record.is_ok()) && records.finish().is_ok()
    };
    let records = Records::new(&payload, header.records_count);
    if !well_formed(records.clone()) {
        return None;
    }
    for record in records.flatten() {
        let offset = header.base_offset.saturating_add(i64::from(record.offset_delta));
        if offset >= from
            && let Some(key) = record.key
            && !map.put(key, offset)
        {
            return Some(offset);
        }
    }
    None
}
