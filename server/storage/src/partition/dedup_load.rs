//! Reads stamps from a partition's log: all recent ones for the table of `dedup`, and single ones that it has evicted.

use std::time::Duration;

use tidemark_record::{
    BatchHeader,
    dedup::{Search, Table, WINDOW_MS},
};
use tokio::{task::yield_now, time::timeout};

use super::{append::AppendError, fetch::FetchError, partition::Partition};

/// How much of the log a load reads before it lets other tasks run.
const LOAD_BYTES: usize = 256 * 1024;
/// The same for a search, which usually needs only a few records from each place.
const SEARCH_BYTES: usize = 32 * 1024;
/// The offsets that a partial load reads. A write of a replaced writer is late by seconds at most.
const PARTIAL_OFFSETS: i64 = 500_000;
/// How long a load waits for the end of the log to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

impl Partition {
    pub(super) async fn load_table(&self, epoch: i32, now_ms: i64, is_partial: bool) -> Result<Table, AppendError> {
        let (end, times, since_ms) = (self.log_end_offset(), self.segment_times(), now_ms - WINDOW_MS);
        timeout(COMMIT_TIMEOUT, self.waiters.committed(end)).await.map_err(|_| AppendError::NotLeader)??;
        let recent = self.replica.read_log(|log| log.first_offset_written_since(since_ms)).await?;
        let local = times
            .first_misdated_since(since_ms)
            .map_or(recent, |first| first.min(recent))
            .max(self.local_start_offset());
        // The store is needed only if recent stamps have left the disk.
        let in_slices = self.replica.with_log(|log| {
            let slices = log.manifest().above(log.log_start_offset()).iter().take_while(|slice| slice.start < local);
            Vec::from_iter(
                slices.filter(|slice| slice.stamped_ms > since_ms.max(0)).map(|slice| slice.start..slice.end),
            )
        })?;
        let (mut table, mut offset) = (Table::default(), if is_partial { end - PARTIAL_OFFSETS } else { 0 });
        for offsets in in_slices.into_iter().chain(std::iter::once(local..end)) {
            offset = offset.max(offsets.start);
            while offset < offsets.end {
                offset = self
                    .read_stamped(offset, epoch, LOAD_BYTES, |header, batch| {
                        // The age of a stamp from a clock that was behind counts from the correction of that clock.
                        let correct = |sent_ms| times.of(header.base_offset..header.next_offset(), sent_ms, |_| true);
                        table.insert_batch_with(header, batch, now_ms, correct);
                    })
                    .await?;
                yield_now().await;
            }
        }
        Ok(table)
    }

    pub(super) async fn complete_search(&self, search: &mut Search, epoch: i32) -> Result<(), AppendError> {
        while let Some(offset) = search.next_offset() {
            let next =
                self.read_stamped(offset, epoch, SEARCH_BYTES, |header, batch| search.read(header, batch)).await?;
            search.skip_to(next);
            yield_now().await;
        }
        Ok(())
    }

    /// Visits the next batches that may have stamps, and returns the offset at which to continue.
    async fn read_stamped(
        &self,
        offset: i64,
        epoch: i32,
        max_bytes: usize,
        mut visit: impl FnMut(&BatchHeader, &[u8]),
    ) -> Result<i64, AppendError> {
        let next_offset = match self.read_batches(offset, max_bytes, epoch).await {
            Ok(bytes) => {
                let (mut bytes, mut next_offset) = (&bytes[..], i64::MAX);
                while let Ok(header) = BatchHeader::parse(bytes)
                    && let Some((batch, rest)) = bytes.split_at_checked(header.size_in_bytes())
                {
                    // Stamped batches have no producer id, so most batches of Kafka producers need not be decompressed.
                    if !header.has_producer_id() {
                        visit(&header, batch);
                    }
                    (next_offset, bytes) = (header.next_offset(), rest);
                }
                next_offset
            }
            Err(FetchError::OffsetOutOfRange { log_start_offset, .. }) => log_start_offset,
            // Consumers cannot read damaged records either, so a retry may write them again.
            Err(FetchError::Storage(cause)) => {
                self.end_of_damage(offset).await.ok_or_else(|| AppendError::Storage(cause.to_string()))?
            }
            Err(_) => return Err(AppendError::NotLeader),
        };
        Ok(next_offset.max(offset + 1))
    }
}
