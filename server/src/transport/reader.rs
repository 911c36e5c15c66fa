//! Reads frames. The header is validated first, and memory is allocated only after data has arrived.
//!
//! Bytes go into a 32 KiB chunk, and small bodies are slices of it. A longer body gets one allocation of its full
//! length, so it is never moved again, but only when a whole chunk of it has arrived and the budget allows it.

use std::{
    pin::pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, BufMut, BytesMut};
use futures_util::{FutureExt, future::BoxFuture};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::Instant,
};

use super::{
    close::Close,
    frame::{Frame, HEADER_BYTES, Header},
};
use crate::os::{
    budget::{Budget, Charge},
    buffers, checksum,
};

pub(super) const CHUNK_BYTES: usize = 32 * 1024;
/// A new chunk is allocated when the current one has less spare capacity than this.
const SPARE_BYTES_MIN: usize = 4 * 1024;
/// The timeout of a frame restarts after this much progress.
const STEP_BYTES: usize = 128 * 1024;

/// The reading side of a connection.
pub(super) struct FrameReader {
    buf: BytesMut,
    /// The header of the current frame.
    header: Option<Header>,
    memory: Memory,
    /// The start of the timeout of the current frame, if part of one has arrived.
    started: Option<Instant>,
    budget: Budget,
    body_bytes_max: usize,
}

/// The current frame's use of the memory budget.
enum Memory {
    Chunk,
    Requested(BoxFuture<'static, Charge>),
    Own(Charge),
}

impl FrameReader {
    pub(super) fn new(budget: Budget, body_bytes_max: usize) -> Self {
        Self { buf: BytesMut::new(), header: None, memory: Memory::Chunk, started: None, budget, body_bytes_max }
    }

    /// Returns the next frame, or `None` if the peer closed the connection between two frames.
    pub(super) fn poll_next<S: AsyncRead + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut S,
    ) -> Poll<Result<Option<Frame>, Close>> {
        loop {
            if self.header.is_none() {
                self.header = Header::decode(&self.buf, self.body_bytes_max)?;
            }
            let whole = self.header.map_or(HEADER_BYTES, |header| HEADER_BYTES + header.body_len);
            if let Some(header) = self.header.take_if(|_| self.buf.len() >= whole) {
                return Poll::Ready(self.take(header).map(Some));
            }
            let capacity = ready!(self.poll_capacity(cx, whole));
            let steps = self.buf.len() / STEP_BYTES;
            let read = pin!(stream.read_buf(&mut (&mut self.buf).limit(capacity))).poll(cx);
            match ready!(read)? {
                0 if self.buf.is_empty() => return Poll::Ready(Ok(None)),
                0 => return Poll::Ready(Err(Close::InsideFrame)),
                _ if self.buf.len() / STEP_BYTES > steps => self.started = Some(Instant::now()),
                _ => _ = self.started.get_or_insert_with(Instant::now),
            }
        }
    }

    /// Grows the buffer for the current frame and returns how many bytes may be read.
    fn poll_capacity(&mut self, cx: &mut Context<'_>, whole: usize) -> Poll<usize> {
        if whole > CHUNK_BYTES && self.buf.len() >= CHUNK_BYTES {
            if matches!(self.memory, Memory::Chunk) {
                let budget = self.budget.clone();
                self.memory = Memory::Requested(async move { budget.charge(whole).await }.boxed());
            }
            if let Memory::Requested(requested) = &mut self.memory {
                self.memory = Memory::Own(ready!(requested.poll_unpin(cx)));
                self.move_into(whole);
                // Time spent waiting for memory does not count against the peer.
                self.started = Some(Instant::now());
            }
            // Do not read past the end of the frame, because the next frame would share its allocation.
            return Poll::Ready(whole - self.buf.len());
        }
        let capacity = self.buf.capacity() - self.buf.len();
        if capacity < SPARE_BYTES_MIN || self.buf.len() + capacity < whole.min(CHUNK_BYTES) {
            self.move_into(CHUNK_BYTES);
        }
        let end = if whole > CHUNK_BYTES { CHUNK_BYTES } else { self.buf.capacity() };
        Poll::Ready(end - self.buf.len())
    }

    fn move_into(&mut self, bytes: usize) {
        let mut new = buffers::with_capacity(bytes);
        new.extend_from_slice(&self.buf);
        self.buf = new;
    }

    fn take(&mut self, header: Header) -> Result<Frame, Close> {
        let mut body = self.buf.split_to(HEADER_BYTES + header.body_len);
        body.advance(HEADER_BYTES);
        if checksum::crc32c(&body) != header.body_crc {
            return Err(Close::BodyChecksum);
        }
        self.started = (!self.buf.is_empty()).then(Instant::now);
        let charge = match std::mem::replace(&mut self.memory, Memory::Chunk) {
            Memory::Own(charge) => Some(charge),
            Memory::Chunk | Memory::Requested(_) => None,
        };
        let body = body.freeze();
        if charge.is_some() {
            // Nothing was read past the end of this frame.
            self.buf = BytesMut::new();
            buffers::reuse_later(&body);
        }
        Ok(Frame { header, body, charge })
    }

    /// Returns the time by which the current frame must make progress.
    pub(super) fn deadline(&self, frame_max: Duration) -> Option<Instant> {
        let waits_for_peer = !matches!(self.memory, Memory::Requested(_));
        self.started.filter(|_| waits_for_peer).map(|started| started + frame_max)
    }

    /// Returns when a long body last made progress. A peer that is sending one has not stalled.
    pub(super) fn long_since(&self) -> Option<Instant> {
        match self.memory {
            Memory::Chunk => None,
            Memory::Requested(_) => Some(Instant::now()),
            Memory::Own(_) => self.started,
        }
    }

    #[cfg(test)]
    pub(super) fn held_bytes(&self) -> usize {
        self.buf.capacity()
    }
}
