//! Reads only the records with certain keys. It skips what the index rules out, and indexes what it has to read.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_wire::wanted_keys::WantedKeys;
use tokio::{task::yield_now, time::Instant};

use super::{FetchError, FetchParams, Partition, key_index::STEP_BYTES};
use crate::{
    log::keys::{Lookup, Thinned, hashes_of, whole_batches},
    os::cached::when_cached,
};

/// One request reads about this much, or for this long. The reader then asks for the rest.
const READ_BYTES_MAX: usize = 32 * STEP_BYTES;
const READ_TIME_MAX: Duration = Duration::from_millis(200);
/// Unlike that of an ordinary fetch, the response is in memory.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// The read at an offset from the index also takes the small batches after it.
const WINDOW_BYTES: usize = STEP_BYTES / 128;

/// The search of one request, in any number of partitions.
#[doc(hidden)]
pub struct KeySearch<'a> {
    wanted: &'a WantedKeys,
    read_committed: bool,
    may_index: bool,
    read_bytes: usize,
    kept_bytes: usize,
    deadline: Instant,
}

impl<'a> KeySearch<'a> {
    pub fn new(wanted: &'a WantedKeys, read_committed: bool, may_index: bool) -> Self {
        Self {
            wanted,
            read_committed,
            may_index,
            read_bytes: 0,
            kept_bytes: 0,
            deadline: Instant::now() + READ_TIME_MAX,
        }
    }

    #[cfg(test)]
    pub fn without_deadline(self) -> Self {
        Self { deadline: self.deadline + Duration::from_secs(3600), ..self }
    }

    /// Whether the request has done its share of work.
    pub fn is_spent(&self) -> bool {
        self.read_bytes >= READ_BYTES_MAX || self.kept_bytes >= KEPT_BYTES_MAX || Instant::now() >= self.deadline
    }

    /// Returns thinned batches from the start of `offsets` on, without aborted ones for a reader of committed records.
    /// It returns none if anything is wrong with the first, which an ordinary read then reports.
    pub async fn read(&mut self, partition: &Partition, offsets: Range<i64>, bytes_max: usize) -> Bytes {
        let mut out = Thinned::new(offsets.start, bytes_max.min(KEPT_BYTES_MAX));
        let _ = self.fill(partition, &mut out, offsets.end).await;
        let kept = out.finish();
        self.kept_bytes += kept.len();
        kept
    }

    async fn fill(&mut self, partition: &Partition, out: &mut Thinned, end: i64) -> Result<(), FetchError> {
        let damage =
            partition.replica.with_log(|log| log.quarantined().iter().find(|(_, to)| *to > out.position).copied())?;
        let end = damage.map_or(end, |(from, _)| end.min(from));
        let needs_gaps = Some(partition.settings.load()).is_some_and(|settings| settings.is_copy || settings.was_copy);
        let (index, start) = (partition.key_index().filter(|_| self.may_index), out.position);
        let hashes: Arc<[u32]> = hashes_of(self.wanted, needs_gaps).into();
        while out.position < end && (out.position == start || !self.is_spent()) {
            let from = out.position;
            let lookup = match &index {
                Some(index) => partition.look_up_keys(index, from, &hashes).await?,
                None => Lookup::Unknown { end },
            };
            match lookup {
                Lookup::Unknown { end: until } => {
                    let bytes = partition.read(&FetchParams::whole_batch(from, STEP_BYTES)).await?;
                    if let Some(index) = &index {
                        partition.index_keys(index, bytes.clone(), from, until).await?;
                    }
                    if !self.add(partition, out, &bytes, from..end).await? {
                        return Ok(());
                    }
                }
                Lookup::Found { offsets, end: until, .. } => {
                    // The index has only the first offset of a gap, and the reader may stand in the middle of one.
                    for offset in (needs_gaps && from == start).then_some(from).into_iter().chain(offsets) {
                        if (out.position..end).contains(&offset) {
                            let bytes = partition.read(&FetchParams::whole_batch(offset, WINDOW_BYTES)).await?;
                            if !self.add(partition, out, &bytes, offset..end).await? || self.is_spent() {
                                return Ok(());
                            }
                        }
                    }
                    out.skip_to(until.min(end), partition.epoch_before(until.min(end))?);
                }
            }
        }
        Ok(())
    }

    /// Skips to a read from the start of `offsets`, and adds its batches. Returns whether the search can go on.
    async fn add(
        &mut self,
        partition: &Partition,
        out: &mut Thinned,
        bytes: &[u8],
        offsets: Range<i64>,
    ) -> Result<bool, FetchError> {
        let batches: Vec<_> = whole_batches(bytes, offsets.start, offsets.end).collect();
        let Some(((first, _), (last, _))) = batches.first().zip(batches.last()) else { return Ok(false) };
        let (start, mut aborted) = (offsets.start.min(first.base_offset), Vec::new());
        out.skip_to(start, partition.epoch_before(start)?);
        if self.read_committed && batches.iter().any(|(header, _)| header.attributes.is_transactional()) {
            aborted = when_cached(|| partition.aborted_between(offsets.start..last.next_offset())).await?;
        }
        self.read_bytes += bytes.len().max(WINDOW_BYTES);
        // A reader shows its progress and checks its limits between records, so a long search gives it one now and then.
        let (mut yielded_at, mut owes_record) = (Instant::now(), self.is_spent());
        for (header, batch) in &batches {
            if !header.is_control() && aborted.iter().any(|one| one.includes(header)) {
                out.skip(header);
            } else if !out.add(header, batch, |record| std::mem::take(&mut owes_record) || self.wanted.includes(record))
            {
                return Ok(false);
            } else if batch.len() >= WINDOW_BYTES / 8 && yielded_at.elapsed() >= Duration::from_millis(1) {
                // A small batch can be large when it is decompressed.
                yield_now().await;
                yielded_at = Instant::now();
            }
        }
        tokio::task::coop::consume_budget().await;
        Ok(true)
    }
}
