//! Loads a shard's state from the records of its partition. Unreadable records are logged and skipped, so that the rest
//! is still served.

use std::{sync::Arc, time::Duration};

use tidemark_record::{BatchHeader, Records, batch, builder, compression::INFLATED_BYTES_MAX};
use tokio::time::Instant;

use super::state_machine::StateMachine;
use crate::partition::{FetchError, FetchWaiter, Partition};

/// How long to wait for a commit before checking the role again.
const COMMIT_WAIT: Duration = Duration::from_secs(1);
/// The pause after a spurious wake-up.
pub(super) const PAUSE: Duration = Duration::from_millis(10);
/// The maximum number of unreadable records that are logged individually.
const NAMED_MAX: u64 = 10;

/// Why a shard could not be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    /// Another broker leads the partition now, or this one in another epoch.
    #[error("the partition's leader changed during the load")]
    NotLeader,
    /// The log could not be read.
    #[error("{0}")]
    Storage(String),
}

/// Reads the partition up to its current end, one buffer at a time, waiting for uncommitted records. Stops if `leads`
/// returns false. Returns the loaded state and the number of records.
///
/// # Errors
/// See [`LoadError`].
pub(super) async fn load<M: StateMachine>(
    partition: &Arc<Partition>,
    leads: impl Fn() -> bool,
    buffer_bytes: usize,
) -> Result<(M::LoadState, u64), LoadError> {
    // Every write that an earlier leader acknowledged is below this offset.
    let end = partition.log_end_offset();
    let mut offset = partition.log_start_offset().max(0);
    let mut walk = Walk::<M> { partition: partition.partition_index(), ..Walk::default() };
    while offset < end {
        if !leads() {
            return Err(LoadError::NotLeader);
        }
        let committed = partition.high_watermark();
        if offset >= committed {
            let waiter = FetchWaiter::new(1);
            partition.watch(&waiter, committed);
            waiter.wait(Instant::now() + COMMIT_WAIT).await;
            if partition.high_watermark() == committed {
                // A failed partition wakes the waiter immediately, so pause to avoid spinning.
                tokio::time::sleep(PAUSE).await;
            }
            continue;
        }
        let next = match partition.read_batches(offset, buffer_bytes, -1).await {
            Ok(bytes) => walk.take(&bytes).unwrap_or(offset + 1),
            Err(FetchError::NotLeader) => return Err(LoadError::NotLeader),
            Err(FetchError::OffsetOutOfRange { log_start_offset, .. }) => log_start_offset,
            Err(error) => {
                let Some(to) = partition.end_of_damage(offset).await else {
                    return Err(LoadError::Storage(error.to_string()));
                };
                let partition = walk.partition;
                tracing::error!(partition, from = offset, to, "skipping damaged records of {}", M::NAME);
                to
            }
        };
        offset = next.max(offset + 1);
        // Let other tasks run between buffers.
        tokio::task::yield_now().await;
    }
    Ok(walk.finish())
}

/// The progress of a load.
struct Walk<M: StateMachine> {
    partition: i32,
    loading: M::LoadState,
    records: u64,
    unreadable: u64,
}

impl<M: StateMachine> Default for Walk<M> {
    fn default() -> Self {
        Self { partition: -1, loading: M::LoadState::default(), records: 0, unreadable: 0 }
    }
}

impl<M: StateMachine> Walk<M> {
    /// Loads the complete batches at the start of `rest`, and returns the offset after the last one.
    fn take(&mut self, mut rest: &[u8]) -> Option<i64> {
        let mut next_offset = None;
        while let Ok(header) = BatchHeader::parse(rest) {
            let Some((whole, after)) = rest.split_at_checked(header.size_in_bytes()) else { break };
            if let Err(cause) = self.take_batch(&header, whole) {
                self.leave_out(header.base_offset, &cause);
            }
            next_offset = Some(header.next_offset());
            rest = after;
        }
        next_offset
    }

    fn take_batch(&mut self, header: &BatchHeader, whole: &[u8]) -> Result<(), String> {
        batch::verify(whole).map_err(|error| error.to_string())?;
        let inflated = builder::inflated(header, whole, INFLATED_BYTES_MAX).map_err(|error| error.to_string())?;
        for record in Records::new(&inflated, header.records_count) {
            let record = record.map_err(|error| error.to_string())?;
            self.records += 1;
            if let Err(cause) = M::load(&mut self.loading, header, &record) {
                self.leave_out(header.base_offset + i64::from(record.offset_delta), &cause.to_string());
            }
        }
        Ok(())
    }

    fn leave_out(&mut self, offset: i64, cause: &str) {
        self.unreadable += 1;
        if self.unreadable <= NAMED_MAX {
            let partition = self.partition;
            tracing::error!(partition, offset, cause, "skipping an unreadable record of {}", M::NAME);
        }
    }

    fn finish(self) -> (M::LoadState, u64) {
        let Self { partition, unreadable, .. } = self;
        if unreadable > NAMED_MAX {
            tracing::error!(partition, unreadable, "skipped unreadable records of {}", M::NAME);
        }
        (self.loading, self.records)
    }
}
