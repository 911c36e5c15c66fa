//! Uses the buffers of large batches again. The allocator gives such blocks back to the system, and each page of a new one
//! then costs a fault.

use bytes::{Bytes, BytesMut};
use tidemark_system::{
    Mutex,
    memory::{self, Pool},
};

/// The allocator keeps smaller blocks by itself.
const LARGE_BYTES: usize = 128 << 10;
/// Capacities are multiples of this, so that a buffer also fits a slightly larger batch.
const STEP_BYTES: usize = 32 << 10;

static KEPT: Buffers = Buffers(Mutex::new(Vec::new()));

/// Buffers that may still be in use, each with its size.
struct Buffers(Mutex<Vec<(usize, Bytes)>>);

impl Buffers {
    /// Returns a buffer of about this size that nobody uses any more. It has its former content.
    fn take(&self, len: usize) -> Option<BytesMut> {
        let mut kept = self.0.lock();
        let place = kept.iter().position(|(size, bytes)| (len..2 * len).contains(size) && bytes.is_unique())?;
        let buffer = kept.remove(place).1.try_into_mut().ok()?;
        // The size is that of the last content, so the buffer may be much larger than the limit has counted.
        (buffer.capacity() <= 2 * len + STEP_BYTES).then_some(buffer)
    }

    fn keep(&self, bytes: &Bytes, bytes_max: usize) {
        let (mut kept, size) = (self.0.lock(), bytes.len().next_multiple_of(STEP_BYTES));
        while size + kept.iter().map(|(size, _)| size).sum::<usize>() > bytes_max {
            // An unused buffer has had the wrong size.
            let Some(unused) = kept.iter().position(|(_, bytes)| bytes.is_unique()) else { return };
            kept.remove(unused);
        }
        kept.push((size, bytes.clone()));
    }
}

/// Returns an empty buffer with room for `len` bytes.
pub fn with_capacity(len: usize) -> BytesMut {
    if len < LARGE_BYTES {
        return BytesMut::with_capacity(len);
    }
    let reused = KEPT.take(len).and_then(|mut buffer| {
        buffer.clear();
        buffer.try_reclaim(len).then_some(buffer)
    });
    reused.unwrap_or_else(|| BytesMut::with_capacity(len.next_multiple_of(STEP_BYTES)))
}

/// Returns `len` bytes that the caller must overwrite completely, because they may be those of another partition.
pub fn to_overwrite(len: usize) -> BytesMut {
    let reused = (len >= LARGE_BYTES).then(|| KEPT.take(len)).flatten().filter(|buffer| buffer.capacity() >= len);
    let mut buffer = reused.unwrap_or_else(|| with_capacity(len));
    buffer.resize(len, 0);
    buffer
}

/// Offers a buffer for the time after its last use.
pub fn reuse_later(bytes: &Bytes) {
    if bytes.len() >= LARGE_BYTES && !memory::is_scarce() {
        KEPT.keep(bytes, memory::share(Pool::Replication));
    }
}

/// Frees each buffer as soon as its last use has ended.
pub(super) fn release() {
    drop(std::mem::take(&mut *KEPT.0.lock()));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn large(len: usize) -> Bytes {
        BytesMut::zeroed(len).freeze()
    }

    #[test]
    fn a_buffer_returns_only_after_its_last_slice_is_dropped() {
        let (buffers, bytes) = (Buffers(Mutex::default()), large(LARGE_BYTES));
        let (address, slice) = (bytes.as_ptr(), bytes.slice(10..20));
        buffers.keep(&bytes, 1 << 20);
        drop(bytes);
        assert_eq!(buffers.take(LARGE_BYTES), None);
        drop(slice);
        assert_eq!(buffers.take(LARGE_BYTES + 1), None);
        assert_eq!(buffers.take(LARGE_BYTES).map(|buffer| buffer.as_ptr()), Some(address));
    }

    #[test]
    fn a_buffer_that_is_much_larger_than_its_content_is_freed() {
        let buffers = Buffers(Mutex::default());
        buffers.keep(&large(8 * LARGE_BYTES).slice(..LARGE_BYTES), 1 << 20);
        assert_eq!(buffers.take(LARGE_BYTES), None);
        assert_eq!(buffers.0.lock().len(), 0);
    }

    #[test]
    fn buffers_of_another_size_make_way_within_the_limit() {
        let (buffers, held) = (Buffers(Mutex::default()), [(); 3].map(|()| large(2 * LARGE_BYTES)));
        held.iter().for_each(|bytes| buffers.keep(bytes, 4 * LARGE_BYTES));
        assert_eq!(buffers.0.lock().len(), 2);
        drop(held);
        buffers.keep(&large(LARGE_BYTES), 4 * LARGE_BYTES);
        assert_eq!(Vec::from_iter(buffers.0.lock().iter().map(|(size, _)| size / LARGE_BYTES)), [2, 1]);
    }
}
