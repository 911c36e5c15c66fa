//! Thins the old segments of a log that many names share, so that a noisy name frees space and a quiet one keeps its history.
//!
//! ```text
//! | thinned segments                | sealed segments      | active segment |
//!   quiet names, awaited records      all records
//! ```
//!
//! A pass normally takes the oldest segments that still have all records, and removes those of the noisy names that nobody
//! awaits. Once the thinned segments are most of the log, a pass judges them as a whole instead, and removes from their
//! beginning. Only such a pass removes awaited records. Offsets never change, as in any compaction.

use std::{
    collections::BTreeMap,
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
    sync::Arc,
};

use tidemark_record::{BatchHeader, Record, Records, builder, inflate::INFLATED_BYTES_MAX};
use tidemark_system::Mutex;

use super::{
    super::log::Log,
    config::{CompactionConfig, SettledMark},
    error::CompactionError,
    plan::{CompactionPlan, unreadable},
    retain::holds_keys,
    source::Pace,
};

/// Further names count as one.
const NAMES_MAX: usize = 50_000;
/// A name is noisy if it has at least this part of the bytes of the quietest name that has to go.
const NOISY_PART: u64 = 4;
/// So many small thinned segments are merged.
const MERGED_MIN: usize = 8;
/// The bytes of a record besides its key and its value, roughly.
const RECORD_BYTES: u64 = 100;

/// What the owner of a log says about one record.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct Named<'a> {
    pub name: &'a [u8],
    /// Whether a reader is known to want this very record.
    pub is_awaited: bool,
}

/// Gets a record with its offset. A record without a name is never removed.
#[doc(hidden)]
pub type Namer = dyn for<'a> Fn(&Record<'a>, i64) -> Option<Named<'a>> + Send + Sync;

/// Lets a closure infer the lifetimes of a [`Namer`].
#[doc(hidden)]
pub fn namer(name: impl for<'a> Fn(&Record<'a>, i64) -> Option<Named<'a>> + Send + Sync + 'static) -> Arc<Namer> {
    Arc::new(name)
}

/// The order to thin a log.
#[doc(hidden)]
#[derive(Clone)]
pub struct Thinning {
    pub namer: Arc<Namer>,
    /// The bytes that should become free.
    pub bytes: u64,
    /// Whether awaited records may go if nothing else frees space.
    pub may_remove_awaited: bool,
}

impl fmt::Debug for Thinning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Thinning").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

/// What a pass has removed.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Thinned {
    pub records: u64,
    /// How many of them were awaited.
    pub awaited: u64,
    /// The offsets among which they were.
    pub offsets: Range<i64>,
    /// The name with the most bytes.
    pub noisiest: String,
    /// Whether a segment was replaced, even if it has kept all its records.
    pub has_advanced: bool,
}

/// The part of a plan that only thinning has.
#[derive(Debug)]
pub(super) struct ThinningPlan {
    order: Thinning,
    /// Earlier sources are only merged.
    from: i64,
    /// Whether the sources were thinned before.
    is_repeated: bool,
    follows_thinned: bool,
}

/// The hash of a name, and whether the records are awaited.
type Group = (u64, bool);

/// Decides about the records of one pass.
#[derive(Debug)]
pub(super) struct Sieve<'a> {
    plan: &'a ThinningPlan,
    bytes: BTreeMap<Group, u64>,
    /// A group with this many bytes is noisy.
    noisy_bytes: u64,
    removes_awaited: bool,
    /// The pass ends after the segment with which it has freed this much.
    pub enough_bytes: u64,
    pub thinned: Mutex<Thinned>,
}

impl Log {
    pub(crate) fn thinned_end(&self) -> Option<i64> {
        (self.compacted_count() > 0).then(|| self.first_offset())
    }

    /// Plans a pass below the settled mark; `None` if no segment can be thinned.
    ///
    /// # Errors
    /// A segment cannot be read, or not be checked.
    pub(crate) fn plan_thinning(
        &self,
        order: &Thinning,
        settled: SettledMark,
        now_ms: i64,
    ) -> Result<Option<CompactionPlan>, CompactionError> {
        let config = CompactionConfig::WITHOUT_DELAYS;
        let size = |place: usize| u64::from(self.segments[place].size);
        let (thinned, sealed) = (self.compacted_count(), self.cleanable_count(&config, settled, now_ms));
        let sealed = sealed.map_err(unreadable)?;
        let is_repeated =
            thinned + 1 == self.segments.len() || (0..thinned).map(size).sum::<u64>() > self.size_bytes / 4 * 3;
        let (places, first_judged) = if is_repeated {
            (0..thinned, 0)
        } else if sealed <= thinned {
            return Ok(None);
        } else {
            let mut bytes = 0;
            let is_enough = |place: &usize| {
                bytes += size(*place);
                bytes >= order.bytes
            };
            let end = (thinned..sealed).find(is_enough).map_or(sealed, |last| last + 1);
            (self.first_to_merge(now_ms)?..end, thinned)
        };
        if places.is_empty() || !self.may_rewrite() {
            return Ok(None);
        }
        let from = self.segments[first_judged].base_offset;
        let thinning = Some(ThinningPlan { order: order.clone(), from, is_repeated, follows_thinned: thinned > 0 });
        Ok(Some(CompactionPlan { thinning, ..self.plan_of(places, &config, now_ms)? }))
    }

    /// Returns the first of the newest thinned segments that fit into one, if they are many. Records that are older than
    /// `segment.ms` stay apart, because a segment expires only with its newest record.
    fn first_to_merge(&self, now_ms: i64) -> Result<usize, CompactionError> {
        let (thinned, mut bytes) = (self.compacted_count(), 0);
        let mut first = thinned;
        while let Some(place) = first.checked_sub(1) {
            bytes += u64::from(self.segments[place].size);
            if bytes > self.config.segment_bytes.into()
                || self.begins_before(place, now_ms, self.config.segment_ms).map_err(unreadable)?
            {
                break;
            }
            first = place;
        }
        Ok(if thinned - first >= MERGED_MIN { first } else { thinned })
    }
}

fn hash(name: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

/// Returns the size from which a group is noisy. The noisy ones have at least half of all bytes.
fn noisy_bytes(sizes: impl Iterator<Item = u64>) -> u64 {
    let mut sizes = Vec::from_iter(sizes);
    sizes.sort_unstable();
    let (all, mut louder): (u64, u64) = (sizes.iter().sum(), 0);
    let reaches_half = |size: &u64| {
        louder += size;
        2 * louder >= all
    };
    sizes.into_iter().rev().find(reaches_half).map_or(u64::MAX, |size| size / NOISY_PART)
}

impl<'a> Sieve<'a> {
    /// Reads the sources to find the noisy names, which is slow. Returns `None` if the pass could achieve nothing.
    pub fn survey(
        of_pass: &CompactionPlan,
        plan: &'a ThinningPlan,
        pace: Pace<'_>,
    ) -> Result<Option<Self>, CompactionError> {
        let (bytes, thinned) = Default::default();
        let mut sieve = Self { plan, bytes, noisy_bytes: 0, removes_awaited: false, enough_bytes: u64::MAX, thinned };
        let mut noisiest = 0;
        for source in of_pass.sources.iter().filter(|source| source.base_offset >= plan.from) {
            let mut reader = source.open(&of_pass.disk)?;
            while let Some((header, frame)) = reader.next_frame(pace)? {
                sieve.count(&header, frame, &mut noisiest);
            }
        }
        sieve.noisy_bytes = noisy_bytes(sieve.bytes.values().copied());
        if plan.is_repeated {
            let is_free_to_go = |((_, is_awaited), bytes): &(&Group, &u64)| !is_awaited && **bytes >= sieve.noisy_bytes;
            let quarter = sieve.bytes.values().sum::<u64>() / 4;
            let free_to_go: u64 = sieve.bytes.iter().filter(is_free_to_go).map(|(_, bytes)| bytes).sum();
            sieve.removes_awaited = plan.order.may_remove_awaited && free_to_go < quarter;
            sieve.enough_bytes = plan.order.bytes.max(quarter);
            return Ok((quarter > 0 && (sieve.removes_awaited || free_to_go > 0)).then_some(sieve));
        }
        // A log whose first records have no name is not rewritten at all.
        Ok((!sieve.bytes.is_empty() || plan.follows_thinned).then_some(sieve))
    }

    fn count(&mut self, header: &BatchHeader, frame: &[u8], noisiest: &mut u64) {
        let Some(payload) =
            holds_keys(header).then(|| builder::inflated(header, frame, INFLATED_BYTES_MAX).ok()).flatten()
        else {
            return;
        };
        for record in Records::new(&payload, header.records_count).map_while(Result::ok) {
            let Some(named) = (self.plan.order.namer)(&record, offset_of(header, &record)) else { continue };
            let group = (self.bytes.len() >= NAMES_MAX).then(|| self.group_of(named));
            let bytes = self.bytes.entry(group.unwrap_or((hash(named.name), named.is_awaited))).or_default();
            *bytes +=
                RECORD_BYTES + [record.key, record.value].iter().flatten().map(|part| part.len() as u64).sum::<u64>();
            if *bytes > *noisiest {
                *noisiest = *bytes;
                String::from_utf8_lossy(named.name).as_ref().clone_into(&mut self.thinned.lock().noisiest);
            }
        }
    }

    fn group_of(&self, Named { name, is_awaited }: Named<'_>) -> Group {
        Some((hash(name), is_awaited)).filter(|group| self.bytes.contains_key(group)).unwrap_or((0, is_awaited))
    }

    /// Returns whether a record that goes was awaited, or `None` if it stays.
    fn removes(&self, header: &BatchHeader, record: &Record<'_>) -> Option<bool> {
        let offset = Some(offset_of(header, record)).filter(|offset| *offset >= self.plan.from)?;
        let named = (self.plan.order.namer)(record, offset).filter(|one| self.removes_awaited || !one.is_awaited)?;
        (*self.bytes.get(&self.group_of(named))? >= self.noisy_bytes).then_some(named.is_awaited)
    }

    pub fn keeps(&self, header: &BatchHeader, record: &Record<'_>) -> bool {
        self.removes(header, record).is_none()
    }

    /// Counts the records that a batch loses.
    pub fn note_removed(&self, header: &BatchHeader, payload: &[u8]) {
        let thinned = &mut *self.thinned.lock();
        for record in Records::new(payload, header.records_count).map_while(Result::ok) {
            let (Some(was_awaited), offset) = (self.removes(header, &record), offset_of(header, &record)) else {
                continue;
            };
            thinned.offsets = if thinned.records == 0 { offset } else { thinned.offsets.start }..offset + 1;
            thinned.records += 1;
            thinned.awaited += u64::from(was_awaited);
        }
    }
}

fn offset_of(header: &BatchHeader, record: &Record<'_>) -> i64 {
    header.base_offset.saturating_add(record.offset_delta.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_similar_noise_go_together_and_much_quieter_ones_stay() {
        let noisy = |sizes: &[u64]| {
            let limit = noisy_bytes(sizes.iter().copied());
            sizes.iter().filter(|size| **size >= limit).count()
        };
        assert_eq!(noisy(&[9000, 100, 100, 100, 100, 1]), 1);
        assert_eq!(noisy(&[100, 90, 110, 80, 100, 1]), 5);
        assert_eq!(noisy(&[4000, 4500, 200, 1]), 2);
    }
}
