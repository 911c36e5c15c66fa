//! Caches a leader's batches until they are applied, so that replication does not have to read them from the log.
//!
//! `pending` limits uncommitted data, and `store` reads batches that are not cached.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use tidemark_record::batch::PATCHED_LEN;
use tidemark_system::memory::{self, Pool};

use super::entry::Frame;

/// The number of bytes that the Raft groups of one broker have cached.
#[derive(Debug, Clone, Default)]
pub struct BatchCache(Arc<AtomicUsize>);

/// A cached batch.
#[derive(Debug)]
pub struct CachedBatch {
    head: Bytes,
    rest: Bytes,
    all: BatchCache,
}

impl BatchCache {
    /// Caches a client's batch if it fits. `head` holds its first bytes as patched by the log.
    pub fn keep(&self, head: &[u8; PATCHED_LEN], batch: &Bytes) -> Option<CachedBatch> {
        let kept =
            CachedBatch { head: Bytes::copy_from_slice(head), rest: batch.slice(PATCHED_LEN..), all: self.clone() };
        let before = self.0.fetch_add(kept.size(), Ordering::Relaxed);
        // Dropping a batch that does not fit subtracts its size again.
        (before + kept.size() <= memory::share(Pool::Replication)).then_some(kept)
    }
}

impl CachedBatch {
    fn size(&self) -> usize {
        self.head.len() + self.rest.len()
    }

    /// Returns `frame` with the cached bytes attached.
    pub fn fill(&self, frame: &Frame) -> Frame {
        Frame { head: self.head.clone(), bytes: self.rest.clone(), ..frame.clone() }
    }
}

impl Drop for CachedBatch {
    fn drop(&mut self) {
        self.all.0.fetch_sub(self.size(), Ordering::Relaxed);
    }
}
