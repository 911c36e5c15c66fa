//! Reads request frames. The length is validated first, and memory is allocated only after data has arrived.
//!
//! The start of a frame goes into a 16 KiB buffer that is allocated when the socket is readable. After a frame that was
//! not tiny, the buffer has 64 KiB, so one read serves several frames of a busy client. A longer frame gets one
//! allocation of its full length, so that records can be slices of it, but only when the first buffer is full and the
//! budget allows it. Merely announcing a length costs no memory.
//!
//! All methods are cancellation safe.

use std::{future::pending, time::Duration};

use bytes::{Buf, Bytes, BytesMut};
use tidemark_wire::mirror::expects_progress_notices;
use tokio::time::{Instant, timeout_at};

use super::{close::Close, config::NetConfig};
use crate::os::{
    budget::{Budget, Charge},
    buffers,
    network::Stream,
};

/// The size of the buffer for the start of a frame, or for several small frames.
const FIRST_BYTES: usize = 16 * 1024;
/// The size of that buffer for a client that sends records.
const FIRST_BYTES_MAX: usize = 64 * 1024;
/// A frame without records is seldom longer.
const TINY_BYTES: usize = 2 * 1024;
/// How long the memory of a large frame is kept for the next one.
const KEEP: Duration = Duration::from_secs(1);
/// The timeout of a frame restarts after this much progress, unless memory is short, so slow networks still work.
const STEP_BYTES: usize = 1024;
/// The time between two progress notices for a request that expects them.
const NOTICE_INTERVAL: Duration = Duration::from_millis(500);
/// The longest frame of a client that has not authenticated.
pub(super) const LOGIN_FRAME_BYTES_MAX: usize = 64 * 1024;
const LEN_BYTES: usize = 4;
/// The smallest request holds an API key, a version and a correlation id.
const FRAME_BYTES_MIN: i32 = 8;

/// A whole frame, without its length.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) bytes: Bytes,
    /// The frame's share of the memory budget. Small frames are not charged.
    pub(super) charge: Option<Charge>,
}

/// The reading side of a connection.
#[derive(Debug)]
pub(super) struct FrameReader {
    buf: BytesMut,
    charge: Option<Charge>,
    /// The start of the timeout of the current frame, if part of one has arrived.
    started: Option<Instant>,
    /// When the sender of the current frame gets its next progress notice, if it expects any.
    notice_due: Option<Instant>,
    /// The time of the last activity.
    quiet_since: Instant,
    /// The number of bytes that are read before the full length is allocated.
    first_bytes: usize,
}

impl FrameReader {
    pub(super) fn new() -> Self {
        Self {
            buf: BytesMut::new(),
            charge: None,
            started: None,
            notice_due: None,
            quiet_since: Instant::now(),
            first_bytes: FIRST_BYTES,
        }
    }

    /// Restarts the idle timeout.
    pub(super) fn touch(&mut self) {
        self.quiet_since = Instant::now();
    }

    /// Returns the next frame, or `None` if more of it has arrived and its sender is due a progress notice.
    pub(super) async fn next(
        &mut self,
        stream: &mut Stream,
        config: &NetConfig,
        budget: &Budget,
    ) -> Result<Option<Frame>, Close> {
        let mut has_read = false;
        loop {
            let len = frame_len(&self.buf, config.request_bytes_max)?;
            let whole = len.map_or(self.first_bytes, |len| LEN_BYTES + len);
            if len.is_some() && self.buf.len() >= whole {
                return Ok(Some(self.take(whole)));
            }
            if has_read && self.is_notice_due() {
                return Ok(None);
            }
            if whole > self.buf.capacity() && self.buf.len() >= self.first_bytes {
                // Release the previous charge first, or two connections could deadlock on each other's memory.
                self.charge = None;
                self.charge = Some(budget.charge(whole).await);
                let start = std::mem::replace(&mut self.buf, buffers::with_capacity(whole));
                self.buf.extend_from_slice(&start);
                // Time spent waiting for memory does not count against the peer.
                self.started = Some(Instant::now());
            }
            // Do not read past the end of a long frame, because the extra bytes would have to be copied.
            let end = if whole <= self.first_bytes { self.first_bytes } else { whole.min(self.buf.capacity()) };
            let capacity = end.max(self.first_bytes) - self.buf.len();
            let steps = self.buf.len() / STEP_BYTES;
            self.fill(stream, config, capacity).await?;
            has_read = true;
            if self.buf.len() / STEP_BYTES > steps && budget.has_headroom() {
                self.started = Some(Instant::now());
            }
        }
    }

    fn is_notice_due(&mut self) -> bool {
        if !self.buf.get(LEN_BYTES..).is_some_and(expects_progress_notices) {
            return false;
        }
        let now = Instant::now();
        let is_due = self.notice_due.take_if(|due| *due <= now).is_some();
        self.notice_due.get_or_insert(now + NOTICE_INTERVAL);
        is_due
    }

    /// Reads a frame of a SASL exchange, which may be a bare token and thus shorter than a request. The caller limits
    /// the duration.
    pub(super) async fn next_login_frame(&mut self, stream: &mut Stream) -> Result<Bytes, Close> {
        loop {
            let len = match frame_len(&self.buf, LOGIN_FRAME_BYTES_MAX) {
                Err(Close::Length(len @ 0..)) => Some(len as usize),
                Err(Close::TooLong { len, .. }) => return Err(Close::LoginFrameTooLong(len)),
                len => len?,
            };
            if let Some(len) = len.filter(|len| self.buf.len() >= LEN_BYTES + len) {
                return Ok(self.take(LEN_BYTES + len).bytes);
            }
            if stream.read_fresh(&mut self.buf, TINY_BYTES).await? == 0 {
                return Err(Close::Peer);
            }
        }
    }

    /// Resolves when the peer closes the connection while reading is paused. Reads at most the start of the next frame.
    pub(super) async fn look_ahead(&mut self, stream: &mut Stream) -> Close {
        while self.buf.len() < FIRST_BYTES {
            let capacity = FIRST_BYTES - self.buf.len();
            match stream.read_fresh(&mut self.buf, capacity).await {
                Ok(0) => return Close::Peer,
                Ok(_) => {}
                Err(error) => return error.into(),
            }
        }
        pending().await
    }

    async fn fill(&mut self, stream: &mut Stream, config: &NetConfig, capacity: usize) -> Result<(), Close> {
        let begun = !self.buf.is_empty();
        let read = if begun {
            let started = *self.started.get_or_insert_with(Instant::now);
            let read = stream.read_fresh(&mut self.buf, capacity);
            timeout_at(started + config.frame_max, read).await.map_err(|_| Close::SlowFrame)??
        } else {
            self.started = None;
            self.read_first(stream, config, capacity).await?
        };
        match read {
            0 if begun => Err(Close::InsideFrame),
            0 => Err(Close::Peer),
            _ => Ok(()),
        }
    }

    /// Waits for the start of a frame. A large buffer is kept for a short time, and a small one is freed at once.
    async fn read_first(&mut self, stream: &mut Stream, config: &NetConfig, capacity: usize) -> Result<usize, Close> {
        if self.charge.is_some() {
            let read = stream.read_fresh(&mut self.buf, capacity);
            if let Ok(read) = timeout_at(Instant::now() + KEEP, read).await {
                return Ok(read?);
            }
        }
        self.charge = None;
        self.buf = BytesMut::new();
        let read = stream.read_fresh(&mut self.buf, capacity);
        Ok(timeout_at(self.quiet_since + config.idle_max, read).await.map_err(|_| Close::Idle)??)
    }

    fn take(&mut self, whole: usize) -> Frame {
        (self.started, self.notice_due) = (None, None);
        self.touch();
        self.first_bytes = if whole > TINY_BYTES { FIRST_BYTES_MAX } else { FIRST_BYTES };
        let mut bytes = self.buf.split_to(whole);
        bytes.advance(LEN_BYTES);
        if self.buf.is_empty() {
            // Drop the reference to the buffer, so that the frame is its only owner.
            self.buf = BytesMut::new();
        }
        Frame { bytes: bytes.freeze(), charge: self.charge.take() }
    }

    /// Keeps the buffer of a large frame for the next frame, unless it is still shared or memory is short.
    pub(super) fn reuse(&mut self, frame: Frame, budget: &Budget) -> Option<Charge> {
        let Frame { bytes, charge } = frame;
        match bytes.try_into_mut() {
            Ok(mut buf) => {
                if self.buf.is_empty() && budget.has_headroom() {
                    buf.clear();
                    self.buf = buf;
                    self.charge = charge;
                }
                None
            }
            // A handler holds a slice, so the memory stays charged until the response is sent.
            Err(shared) => {
                buffers::reuse_later(&shared);
                charge
            }
        }
    }
}

/// Validates and returns the length of the first frame, or `None` if its prefix is incomplete.
fn frame_len(buf: &[u8], max: usize) -> Result<Option<usize>, Close> {
    let Some(prefix) = buf.first_chunk::<LEN_BYTES>() else { return Ok(None) };
    if [b"GET ", b"POST", b"PUT ", b"HEAD", b"OPTI", b"DELE", b"PATC", b"CONN", b"PRI "].contains(&prefix) {
        return Err(Close::Http);
    }
    if matches!(prefix, [0x16, 0x03, 0..=4, _]) && i32::from_be_bytes(*prefix) as usize > max {
        return Err(Close::Tls);
    }
    match i32::from_be_bytes(*prefix) {
        len if len < FRAME_BYTES_MIN => Err(Close::Length(len)),
        len if len as usize > max => Err(Close::TooLong { len: len as usize, max }),
        len => Ok(Some(len as usize)),
    }
}
