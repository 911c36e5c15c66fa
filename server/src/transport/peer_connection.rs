//! The ordered queue of calls to one broker on one lane. `outbound` runs its connection.
//!
//! ```text
//!   idle --call--> connecting --> open --close, stall--> backing off --call after the backoff--> connecting
//!                      '-----------failed-------------------^
//! ```
//! A task runs only while the connection is connecting or open. During the backoff, calls fail at once, unless the
//! broker has connected to this one in the meantime.

use std::{collections::VecDeque, sync::Arc, task::Context, time::Duration};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use tidemark_system::Mutex;
use tokio::{
    sync::{Semaphore, oneshot},
    time::Instant,
};

use super::{
    close::Close,
    error::{AdmissionError, CallError},
    frame::HEADER_BYTES,
    identity::Lane,
    shared::Shared,
};
use crate::liveness::Route;

/// The fixed cost of a call, which bounds the number of small calls in the queue.
const CALL_BYTES: usize = 128;
/// After a failover, all clients in this broker connect at once, and the other one admits only so many handshakes.
const OPENINGS_MAX: usize = 16;

pub(super) type ResponseSender = oneshot::Sender<Result<Bytes, CallError>>;

/// A call that waits to be sent.
#[derive(Debug)]
pub(super) struct QueuedCall {
    pub(super) kind: u8,
    pub(super) body: Vec<Bytes>,
    /// The CRC-32C of the body, if the caller knows it.
    pub(super) checksum: Option<u32>,
    pub(super) answered: ResponseSender,
}

/// Calls to one broker on one lane.
#[derive(Debug)]
pub(super) struct PeerConnection {
    pub(super) shared: Arc<Shared>,
    pub(super) to: i32,
    pub(super) lane: Lane,
    pub(super) host: String,
    pub(super) port: u16,
    /// Limits the tunnels that are being opened.
    pub(super) openings: Semaphore,
    state: Mutex<LineState>,
    /// Wakes the connection's task.
    waker: AtomicWaker,
}

#[derive(Debug)]
struct LineState {
    queue: VecDeque<QueuedCall>,
    /// The size of the calls that are not completely sent.
    bytes: usize,
    /// The number of calls without a response, including queued ones.
    calls: usize,
    /// Whether a task is connecting or connected.
    has_task: bool,
    /// Until this time, calls fail with `last`.
    retry_at: Instant,
    failed_at: Instant,
    /// When the broker last responded without a detour.
    answered_at: Option<Instant>,
    back_off: Duration,
    last: Option<CallError>,
    /// The kind of failure that was logged last, which is not logged again.
    last_logged: Option<&'static str>,
    ended: Option<CallError>,
}

impl PeerConnection {
    pub(super) fn new(shared: Arc<Shared>, to: i32, lane: Lane, host: String, port: u16) -> Self {
        let state = LineState {
            queue: VecDeque::new(),
            bytes: 0,
            calls: 0,
            has_task: false,
            retry_at: Instant::now(),
            failed_at: Instant::now(),
            answered_at: None,
            back_off: shared.config.back_off_min,
            last: None,
            last_logged: None,
            ended: None,
        };
        Self {
            shared,
            to,
            lane,
            host,
            port,
            openings: Semaphore::new(OPENINGS_MAX),
            state: Mutex::new(state),
            waker: AtomicWaker::new(),
        }
    }

    /// Queues a call; true if the caller must start a task that makes the connection.
    pub(super) fn push(&self, call: QueuedCall) -> Result<bool, CallError> {
        let config = &self.shared.config;
        let len = cost(&call.body);
        let mut state = self.state.lock();
        if let Some(error) = &state.ended {
            return Err(error.clone());
        }
        if !state.has_task
            && let Some(error) = &state.last
            && Instant::now() < state.retry_at
            && !self.shared.has_arrived_since(self.to, state.failed_at)
        {
            return Err(error.clone());
        }
        if state.calls >= config.calls_max || (state.bytes > 0 && state.bytes + len > config.queue_bytes_max) {
            return Err(CallError::QueueFull(self.to));
        }
        state.queue.push_back(call);
        state.bytes += len;
        state.calls += 1;
        let first = !std::mem::replace(&mut state.has_task, true);
        drop(state);
        self.waker.wake();
        Ok(first)
    }

    /// Moves about `bytes_max` bytes of calls from the queue to a connection, and skips cancelled calls.
    pub(super) fn take(
        &self,
        cx: &Context<'_>,
        bytes_max: usize,
        mut connection: impl FnMut(QueuedCall),
    ) -> Result<(), Close> {
        self.waker.register(cx.waker());
        let mut taken = 0;
        while taken < bytes_max {
            let mut state = self.state.lock();
            if let Some(error) = &state.ended {
                return Err(if *error == CallError::Stopped { Close::Shutdown } else { Close::Forgotten });
            }
            let Some(call) = state.queue.pop_front() else { break };
            let len = cost(&call.body);
            if call.answered.is_closed() {
                state.bytes -= len;
                state.calls -= 1;
                continue;
            }
            drop(state);
            // The connection computes the checksum, so the lock must not be held here.
            taken += len;
            connection(call);
        }
        Ok(())
    }

    /// Records that frames with a total size of `bytes` were written.
    pub(super) fn sent(&self, frames: usize, bytes: usize) {
        self.state.lock().bytes -= bytes + frames * (CALL_BYTES - HEADER_BYTES);
    }

    pub(super) fn record_responses(&self, calls: usize, directly_at: Option<Instant>) {
        let mut state = self.state.lock();
        state.calls -= calls;
        state.answered_at = state.answered_at.max(directly_at);
    }

    /// Returns when the broker last responded without a detour.
    pub(super) fn answered_at(&self) -> Option<Instant> {
        self.state.lock().answered_at
    }

    /// Returns the broker that must forward a new connection.
    pub(super) fn detour(&self) -> Option<i32> {
        self.shared.detour_to(self.to).filter(|_| self.lane != Lane::Ping)
    }

    /// Resolves when a new connection would not go through `via`.
    pub(super) async fn until_rerouted(&self, via: Option<i32>) {
        self.shared.liveness.until(|view| self.lane != Lane::Ping && view.peer(self.to).route.detour() != via).await;
    }

    /// Resolves when the broker turns silent.
    pub(super) async fn until_silent(&self) {
        self.shared.liveness.until_next(|view| view.peer(self.to).route == Route::Silent).await;
    }

    /// Records a successful handshake.
    pub(super) fn opened(&self) {
        let mut state = self.state.lock();
        state.back_off = self.shared.config.back_off_min;
        if state.last_logged.take().is_some() {
            tracing::info!(broker = self.to, lane = self.lane.name(), "the broker is reachable again");
        }
    }

    /// Fails all queued calls and starts the backoff.
    pub(super) fn on_connect_failed(&self, error: &CallError) {
        self.log_once(error);
        let calls = self.back_off(error);
        self.fail(calls, error);
    }

    /// Handles a closed connection. Its calls fail as interrupted, and the queued ones as not sent.
    pub(super) fn cut(&self, close: &Close, on_connection: impl Iterator<Item = ResponseSender>) {
        let why = close.to_string();
        let error = if close.is_stall() {
            CallError::Stalled(self.to)
        } else {
            CallError::Cut { broker_id: self.to, why: why.clone() }
        };
        if close.is_stall() {
            self.log_once(&error);
        } else if !close.is_notable() {
            tracing::debug!(broker = self.to, lane = self.lane.name(), %close, "the connection to a broker ended");
        } else if let Some(suppressed) = self.shared.log_limit.allow() {
            tracing::warn!(broker = self.to, lane = self.lane.name(), %close, suppressed, "the connection to a broker was closed");
        }
        let calls = self.back_off(&CallError::Unreachable { broker_id: self.to, why: why.clone() });
        let unsent = if close.is_stall() { error.clone() } else { CallError::Unreachable { broker_id: self.to, why } };
        for answered in on_connection {
            self.fail_one(answered, &error);
        }
        self.fail(calls, &unsent);
    }

    /// Closes the connection permanently.
    pub(super) fn end(&self, error: &CallError) {
        let calls = {
            let mut state = self.state.lock();
            state.ended = Some(error.clone());
            if state.has_task { VecDeque::new() } else { std::mem::take(&mut state.queue) }
        };
        self.waker.wake();
        self.fail(calls, error);
    }

    /// Returns whether the connection is permanently closed, and registers the task to be woken when that happens.
    pub(super) fn is_ended(&self, cx: &Context<'_>) -> bool {
        self.waker.register(cx.waker());
        self.state.lock().ended.is_some()
    }

    fn back_off(&self, last: &CallError) -> VecDeque<QueuedCall> {
        let config = &self.shared.config;
        let mut state = self.state.lock();
        let half_us = (state.back_off.as_micros() as u64) / 2;
        let jitter_us = self.shared.random.below(half_us + 1);
        state.failed_at = Instant::now();
        state.retry_at = state.failed_at + Duration::from_micros(half_us + jitter_us);
        state.back_off = (state.back_off * 2).min(config.back_off_max);
        state.last = Some(last.clone());
        state.has_task = false;
        state.bytes = 0;
        state.calls = 0;
        std::mem::take(&mut state.queue)
    }

    fn fail(&self, calls: VecDeque<QueuedCall>, error: &CallError) {
        for call in calls {
            self.fail_one(call.answered, error);
        }
    }

    fn fail_one(&self, answered: ResponseSender, error: &CallError) {
        if !answered.is_closed() {
            self.shared.metrics.failed(error.reason());
            // The caller may have stopped waiting.
            let _ = answered.send(Err(error.clone()));
        }
    }

    fn log_once(&self, error: &CallError) {
        let last_logged = match error {
            CallError::NotAdmitted { why, .. } => why.reason(),
            error => error.reason(),
        };
        if self.state.lock().last_logged.replace(last_logged) == Some(last_logged) {
            return;
        }
        let (broker, lane, host, port) = (self.to, self.lane.name(), &self.host, self.port);
        match error {
            CallError::NotAdmitted { why: why @ AdmissionError::DuplicateId, .. } => {
                tracing::error!(broker, lane, %host, port, %why, next_step = why.next_step(), "a broker rejects calls from this broker");
            }
            CallError::NotAdmitted { why, .. } if *why != AdmissionError::NoCluster => {
                tracing::warn!(broker, lane, %host, port, %why, next_step = why.next_step(), "a broker rejects calls from this broker");
            }
            error => tracing::info!(broker, lane, %host, port, %error, "cannot connect to a broker"),
        }
    }
}

fn cost(body: &[Bytes]) -> usize {
    CALL_BYTES + body.iter().map(Bytes::len).sum::<usize>()
}
