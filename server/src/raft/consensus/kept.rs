//! Batches that a leader keeps in memory until they are applied: it sends them to the others next, and need not read them for that.
//! Not here: how much may wait for its commit (`pending`), reading what is not kept (`store`).

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use tidemark_record::batch::PATCHED_LEN;

use super::entry::Frame;

/// Bytes that all groups of a broker keep, at most; what is more, they read from their logs.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// How many bytes the groups of one broker keep.
#[derive(Debug, Clone, Default)]
pub struct KeptBytes(Arc<AtomicUsize>);

/// A batch that is kept.
#[derive(Debug)]
pub struct Kept {
    head: Bytes,
    rest: Bytes,
    all: KeptBytes,
}

impl KeptBytes {
    /// Keeps a client's batch, whose first bytes are these in the log, if there is room.
    pub fn keep(&self, head: &[u8; PATCHED_LEN], batch: &Bytes) -> Option<Kept> {
        let kept = Kept { head: Bytes::copy_from_slice(head), rest: batch.slice(PATCHED_LEN..), all: self.clone() };
        let before = self.0.fetch_add(kept.size(), Ordering::Relaxed);
        // one that does not fit is dropped here, and counted out again
        (before + kept.size() <= KEPT_BYTES_MAX).then_some(kept)
    }
}

impl Kept {
    fn size(&self) -> usize {
        self.head.len() + self.rest.len()
    }

    /// The frame with its bytes.
    pub fn fill(&self, frame: &Frame) -> Frame {
        Frame { head: self.head.clone(), bytes: self.rest.clone(), ..frame.clone() }
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.all.0.fetch_sub(self.size(), Ordering::Relaxed);
    }
}
