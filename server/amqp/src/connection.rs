//! The loop of a connection in either protocol. One task reads the frames in their order. While one of them waits, the task
//! goes on with outcomes, deliveries and heartbeats.

use std::{
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::Traffic;
use tidemark_server_gateway::{Buffered, Timer};
use tidemark_system::memory;
use tokio::time::Instant;

use crate::{
    fault::{Fault, LIMIT, Outcome, Result, UNAVAILABLE},
    links::{Client, RECHECK, STOPPING, Unsettled},
    outlet::instant_of,
};

/// The limits of one connection.
pub(crate) const LINKS_MAX: usize = 1000;
pub(crate) const NODES_MAX: usize = 100;
pub(crate) const TRANSACTIONS_MAX: usize = 512;
pub(crate) const PENDING_MAX: usize = 10_000;
/// No delivery is added to this much output.
pub(crate) const OUTPUT_BYTES: usize = 128 << 10;
/// A client is not read while it leaves this much unread besides one message, or while this much waits for its commit.
const BACKLOG_BYTES_MAX: usize = 4 << 20;
const NEVER: Duration = Duration::from_secs(365 * 86_400);

/// The result of a greeting, which is `None` if the client has left. The function takes the stream and the unsent output,
/// and serves the connection.
pub(crate) type Greeted = Result<Option<Box<dyn FnOnce(Buffered, Vec<u8>) -> BoxFuture<'static, ()> + Send>>>;

/// Sends the output of a greeting, and reads until `len_of` finds what comes next. Returns `None` if the client leaves.
pub(crate) async fn exchange(
    stream: &mut Buffered,
    out: &mut Vec<u8>,
    mut len_of: impl FnMut(&mut Buffered) -> Result<Option<usize>>,
) -> Result<Option<bytes::Bytes>> {
    poll_fn(|context| stream.poll_flush(context, out)).await;
    loop {
        if let Some(len) = len_of(stream)? {
            return Ok(Some(stream.take(len)));
        } else if poll_fn(|context| stream.poll_read(context)).await == 0 {
            return Ok(None);
        }
    }
}

pub(crate) const NO_PLACE: &str =
    "the broker has as many connections as tidemark.amqp.connections.max or its memory allows";

/// What both protocols keep for a connection.
pub(crate) struct Wire {
    pub stream: Buffered,
    pub out: Vec<u8>,
    pub client: Arc<Client>,
    /// The messages that count as accepted once the output is sent.
    pub written: Vec<Unsettled>,
    /// The size of what waits for a commit, with something for each message.
    pub uncommitted_bytes: usize,
    /// The earliest time at which a receiver has something to do.
    pub due: Option<Instant>,
    pub is_stopping: bool,
    timer: Timer,
    heard_at: Instant,
    sent_at: Instant,
    silence_max: Duration,
    heartbeat_every: Duration,
    login_ends: Option<Instant>,
    refused: Option<BoxFuture<'static, Fault>>,
}

impl Wire {
    pub fn new(
        stream: Buffered,
        out: Vec<u8>,
        client: Arc<Client>,
        silence_max: Option<Duration>,
        heartbeat_every: Option<Duration>,
    ) -> Self {
        let (now, (written, uncommitted_bytes, due, is_stopping)) = (Instant::now(), Default::default());
        Self {
            timer: Timer::new(NEVER),
            heard_at: now,
            sent_at: now,
            silence_max: silence_max.unwrap_or(NEVER),
            heartbeat_every: heartbeat_every.unwrap_or(NEVER),
            login_ends: client.expires_ms.map(|ms| instant_of(ms, client.services.cluster.now_ms())),
            refused: client.until_refused(),
            stream: stream.within(client.services.arriving.clone()),
            out,
            client,
            written,
            uncommitted_bytes,
            due,
            is_stopping,
        }
    }

    pub fn wake_at(&mut self, time: Option<Instant>) {
        self.due = self.due.into_iter().chain(time).min();
    }

    /// Returns whether there was output, and all of it is sent.
    fn poll_flush(&mut self, context: &mut Context<'_>, now: Instant) -> bool {
        let is_sent = !self.out.is_empty() && self.stream.poll_flush(context, &mut self.out).is_ready();
        if is_sent {
            let outcome = if self.stream.is_broken { Outcome::Failed } else { Outcome::Accepted };
            std::mem::take(&mut self.written)
                .into_iter()
                .for_each(|message| message.settle(&self.client, outcome.clone()));
            self.sent_at = now;
        }
        is_sent
    }

    /// Whether receivers may add messages to the output.
    pub fn has_room(&self) -> bool {
        memory::cost(self.out.len()) < OUTPUT_BYTES && !self.stream.is_broken
    }

    /// Logs why the broker ends the connection, and sends the last output.
    pub async fn close(&mut self, fault: Option<&Fault>) {
        if let Some(fault) = fault.filter(|_| !self.is_stopping) {
            (self.client.services.protocol.closed)(1);
            self.client.warn("the broker closes the connection", fault);
        }
        poll_fn(|context| Poll::Ready(self.poll_flush(context, Instant::now()))).await;
        self.stream.close(&mut self.out).await;
    }
}

pub(crate) trait Connection: Send {
    const HEARTBEAT: &'static [u8];

    fn wire(&mut self) -> &mut Wire;
    /// Writes the outcomes and the deliveries that are ready. With `rechecks`, permissions may have changed.
    fn poll_work(&mut self, context: &mut Context<'_>, now: Instant, rechecks: bool) -> Result;
    /// Whether a whole frame has arrived.
    fn has_frame(&mut self) -> Result<bool>;
    /// Handles that frame, and returns false if the client has closed the connection with it.
    fn handle_frame(&mut self) -> impl Future<Output = Result<bool>> + Send;

    /// Does all that needs no input. The client's silence counts only while the broker `listens`.
    fn poll_background(&mut self, context: &mut Context<'_>, listens: bool) -> Result {
        // Other tasks get their turn after some rounds.
        for _ in 0..16 {
            let (now, wire) = (Instant::now(), self.wire());
            let flags = wire.client.flags.take(context);
            wire.is_stopping |= flags & STOPPING != 0;
            UNAVAILABLE.unless(flags & STOPPING == 0, "the broker is stopping")?;
            if flags & RECHECK != 0 || wire.login_ends.is_some_and(|end| end <= now) {
                wire.client.check_login()?;
                wire.login_ends = wire.login_ends.map(|end| end.max(now + Duration::from_secs(1)));
            }
            if let Some(Poll::Ready(fault)) = wire.refused.as_mut().map(|refused| refused.poll_unpin(context)) {
                wire.refused = None;
                return Err(fault);
            }
            (wire.due, wire.heard_at) =
                (wire.client.access.paused_until(Traffic::Fetch), if listens { wire.heard_at } else { now });
            self.poll_work(context, now, flags & RECHECK != 0)?;
            let wire = self.wire();
            if wire.sent_at + wire.heartbeat_every <= now {
                wire.out.extend_from_slice(if wire.out.is_empty() { Self::HEARTBEAT } else { &[] });
                wire.sent_at = now;
            }
            let (has_sent, silent_at) = (wire.poll_flush(context, now), wire.heard_at + wire.silence_max);
            if silent_at <= now {
                return Err(
                    LIMIT.because(format!("the client has sent no frame and no heartbeat for {:?}", wire.silence_max))
                );
            }
            let next = [wire.due, wire.login_ends, Some(wire.sent_at + wire.heartbeat_every)]
                .into_iter()
                .flatten()
                .fold(silent_at, Instant::min);
            if !has_sent && wire.timer.poll_until(context, next, silent_at).is_none() {
                return Ok(());
            }
        }
        context.waker().wake_by_ref();
        Ok(())
    }

    /// Waits for an operation, without reading.
    fn during<T>(&mut self, operation: impl Future<Output = T> + Send) -> impl Future<Output = Result<T>> + Send {
        async {
            let mut operation = pin!(operation);
            poll_fn(|context| match operation.as_mut().poll(context) {
                Poll::Pending => self
                    .poll_background(context, false)
                    .map_or_else(|fault| Poll::Ready(Err(fault)), |()| Poll::Pending),
                done => done.map(Ok),
            })
            .await
        }
    }

    /// Waits until a condition holds, without reading.
    fn until(&mut self, holds: impl Fn(&mut Self) -> bool + Send) -> impl Future<Output = Result> + Send {
        poll_fn(move |context| {
            if !holds(self) {
                self.poll_background(context, false)?;
            }
            if holds(self) { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
    }

    /// Returns false at the end of the stream. Reading comes first, so that a client which has left gets no message.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<bool>> {
        let is_congested =
            |wire: &Wire| wire.out.len() >= BACKLOG_BYTES_MAX + 4 * wire.client.services.config.message_bytes_max;
        loop {
            let may_read = !is_congested(self.wire());
            while may_read
                && !self.has_frame()?
                && let Poll::Ready(len) = self.wire().stream.poll_read(context)
            {
                if len == 0 {
                    let cause = self.wire().stream.crowded_out();
                    return Poll::Ready(cause.map_or(Ok(false), |cause| Err(LIMIT.because(cause.to_string()))));
                }
                self.wire().heard_at = Instant::now();
            }
            let has_frame = may_read && self.has_frame()?;
            let listens = !has_frame && !self.wire().stream.waits_for_room();
            self.poll_background(context, listens)?;
            if has_frame {
                return Poll::Ready(Ok(true));
            } else if may_read || is_congested(self.wire()) {
                return Poll::Pending;
            }
        }
    }

    /// Returns true if the client has closed the connection, and false if the connection is lost.
    fn run(&mut self) -> impl Future<Output = Result<bool>> + Send {
        async {
            while poll_fn(|context| self.poll_frame(context)).await? {
                // The box keeps an idle connection small.
                let handling: BoxFuture<'_, Result<bool>> = Box::pin(async {
                    while self.has_frame()? {
                        if !self.handle_frame().await? {
                            return Ok(false);
                        }
                    }
                    self.wire().stream.note_passed_on();
                    self.until(|own| memory::cost(own.wire().uncommitted_bytes) < BACKLOG_BYTES_MAX)
                        .await
                        .map(|()| true)
                });
                if !handling.await? {
                    return Ok(true);
                }
            }
            Ok(false)
        }
    }
}
