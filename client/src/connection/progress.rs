//! Tracks when a connection last moved bytes, so that a timeout means a lack of progress and not a slow link.
//!
//! Responses arrive in order, so all requests wait for the oldest one. Progress is any byte that is read, or a byte of
//! the oldest request that is written. The writes of later requests do not count, because the kernel accepts them even
//! if the link is dead. `hidden_bytes` handles buffers between the client and the broker.

use std::{
    collections::VecDeque,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, timeout_at},
};

use super::throttle::Throttle;
use crate::{hidden_bytes::HiddenBytes, retry::later, stream::Stream};

/// The shortest time between two checks of a deadline.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The progress of one connection.
#[derive(Debug)]
pub(super) struct Progress(Mutex<Activity>);

#[derive(Debug)]
struct Activity {
    read: Instant,
    written: Instant,
    /// The requests whose write has begun and that wait for a response, the oldest first.
    unanswered: VecDeque<Request>,
    /// The longest timeout of a caller since one found all requests answered.
    longest_wait: Duration,
    hidden_bytes: Option<Arc<HiddenBytes>>,
    /// The broker sends an empty frame while a request arrives slowly.
    has_notices: bool,
}

#[derive(Debug)]
struct Request {
    bytes: usize,
    begun: Instant,
    written: Option<Instant>,
}

impl Progress {
    pub fn new(hidden_bytes: Option<Arc<HiddenBytes>>) -> Self {
        let (now, unanswered) = (Instant::now(), VecDeque::new());
        Self(Mutex::new(Activity {
            read: now,
            written: now,
            unanswered,
            longest_wait: Duration::ZERO,
            hidden_bytes,
            has_notices: false,
        }))
    }

    /// Relies on the broker's notices from here on. They show the progress exactly, whatever the link buffers.
    pub fn expect_notices(&self) {
        self.0.lock().has_notices = true;
    }

    pub fn has_notices(&self) -> bool {
        self.0.lock().has_notices
    }

    /// Records that the write of a request with a response begins.
    pub fn begin_request(&self, bytes: usize) {
        self.0.lock().unanswered.push_back(Request { bytes, begun: Instant::now(), written: None });
    }

    /// Records that the stream has accepted the whole request.
    pub fn end_request(&self) {
        if let Some(request) = self.0.lock().unanswered.back_mut() {
            request.written.get_or_insert_with(Instant::now);
        }
    }

    /// Records the response to the oldest request.
    pub fn answer(&self) {
        let mut activity = self.0.lock();
        if let (Some(request), Some(hidden)) = (activity.unanswered.pop_front(), &activity.hidden_bytes) {
            hidden.on_response(request.bytes, request.begun.elapsed());
        }
    }

    /// Records that the oldest request has timed out.
    pub fn give_up(&self) {
        let (silent_since, mut activity) = (self.last().0, self.0.lock());
        if let (Some(hidden), Some(request)) = (activity.hidden_bytes.take(), activity.unanswered.front()) {
            hidden.on_timeout(request.bytes, silent_since);
        }
    }

    /// Whether nothing was read since another connection of a slow link fell silent for good.
    pub fn is_doubtful(&self) -> bool {
        let activity = self.0.lock();
        activity.hidden_bytes.as_ref().is_some_and(|hidden| hidden.has_failed_after(activity.read))
    }

    /// Waits for `reply`, or returns `None` after `wait_max` without progress. Throttle time does not count.
    pub async fn within<T>(
        &self,
        wait_max: Duration,
        throttle: &Throttle,
        reply: impl Future<Output = T>,
    ) -> Option<T> {
        let (mut reply, begun) = (pin!(reply), self.begin_wait(wait_max));
        let mut check = later(begun, wait_max);
        loop {
            if let Ok(reply) = timeout_at(check, &mut reply).await {
                return Some(reply);
            }
            let (moved, allowance) = self.last();
            let since = moved.max(throttle.last().unwrap_or(begun));
            let (deadline, now) = (later(since, wait_max.saturating_add(allowance)), Instant::now());
            if deadline <= now {
                return None;
            }
            // The allowance ends with its request, so the deadline can also move closer.
            check = deadline.min(later(now, wait_max.max(CHECK_INTERVAL_MIN)));
        }
    }

    /// Returns the time from which a wait counts. It ends no later than the timeout of the oldest request, whose caller may
    /// have gone away. Callers that all give up early would otherwise keep a dead connection for ever.
    fn begin_wait(&self, wait_max: Duration) -> Instant {
        let (mut activity, now) = (self.0.lock(), Instant::now());
        let oldest = activity.unanswered.front().map(|request| request.begun);
        activity.longest_wait = oldest.map_or(wait_max, |_| activity.longest_wait.max(wait_max));
        oldest.map_or(now, |begun| later(begun, activity.longest_wait - wait_max).min(now))
    }

    /// Returns the time of the last progress, and how long the oldest request may need to leave the link's buffers.
    pub fn last(&self) -> (Instant, Duration) {
        let activity = self.0.lock();
        let oldest = activity.unanswered.front();
        let written = oldest.and_then(|request| request.written).unwrap_or(activity.written);
        let hidden = activity.hidden_bytes.as_ref().filter(|_| !activity.has_notices);
        let allowance = oldest.zip(hidden).map(|(request, hidden)| hidden.time(request.bytes));
        (activity.read.max(written), allowance.unwrap_or_default())
    }
}

/// A stream that records its reads and writes. It lies below TLS, which delivers only whole records.
pub(super) struct WatchedStream {
    pub stream: Box<dyn Stream>,
    pub progress: Arc<Progress>,
}

impl AsyncRead for WatchedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        if polled.is_ready() {
            self.progress.0.lock().read = Instant::now();
        }
        polled
    }
}

impl AsyncWrite for WatchedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        if polled.is_ready() {
            self.progress.0.lock().written = Instant::now();
        }
        polled
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
