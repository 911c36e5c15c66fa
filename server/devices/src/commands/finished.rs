//! Tells the edge link which of the core's commands are finished, and takes that over from a former machine. In these
//! states, `written_ms` is the timestamp of the newest command.

use tidemark_client::wire::stored_queue::StoredQueue;

use super::{
    Router,
    progress::{PROGRESS, Progress},
};
use crate::error::{Cause, Result};

/// The row must fit into a record. No broker keeps that many commands waiting.
const OPEN_MAX: i64 = 1 << 20;

fn state_of(progress: &Progress) -> StoredQueue {
    StoredQueue {
        written_ms: progress.latest_ms.max(0),
        ..StoredQueue::finished_before(progress.next_offset, progress.open.iter().copied())
    }
}

impl Router {
    /// `partition` is `TOPIC-ID/PARTITION`.
    pub async fn finished(&self, partition: &str) -> Result<StoredQueue> {
        let own = self.pending.lock().partitions.get(partition).map(state_of);
        if own.is_none() {
            self.claims.refresh().await?;
        }
        let mut state = state_of(&Progress::stored(&self.claims.rows(), partition));
        own.inspect(|own| state.advance(own));
        Ok(state)
    }

    pub async fn finish(&self, partition: &str, finished: &StoredQueue) -> Result {
        self.claims.refresh().await?;
        let stored = Progress::stored(&self.claims.rows(), partition);
        let mut state = state_of(&stored);
        state.advance(finished);
        let open: i64 = state.unfinished.iter().map(|one| one.offsets.end - one.offsets.start).sum();
        Cause::Invalid.unless(open <= OPEN_MAX, "the core's report has too many waiting commands")?;
        let next = Progress {
            number: stored.number.wrapping_add(1),
            next_offset: state.next_offset,
            latest_ms: state.written_ms,
            open: state.unfinished.into_iter().flat_map(|one| one.offsets).collect(),
        };
        let is_written = self.write([PROGRESS, partition].concat(), next.number, next.encode()).await?;
        Cause::Unavailable.unless(is_written, "another broker has changed the progress of the commands meanwhile")
    }
}
