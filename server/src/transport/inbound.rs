//! An inbound connection: passes calls to the service in order, and sends each response when it is ready.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{
    admission::Admission,
    close::Close,
    error::{REFUSAL_BYTES_MAX, Refusal},
    frame::{Form, Frame},
    identity::Caller,
    reader::FrameReader,
    shared::Shared,
    watchdog::Watchdog,
    writer::FrameWriter,
};
use crate::os::{budget::Charge, network::Stream};

/// The handler of calls from other brokers.
pub trait Service: Send + Sync {
    /// Handles a call. The futures of one connection are created and first polled in call order, and then run
    /// concurrently on the connection's task. They must not block, and they must be safe to drop when the connection
    /// ends.
    fn call(&self, from: Caller, kind: u8, body: Bytes) -> BoxFuture<'static, Result<Vec<Bytes>, Refusal>>;

    /// Takes over a tunnel that another broker has opened. The future ends as soon as the stream has a new owner.
    fn accept_tunnel(&self, _stream: Stream) -> BoxFuture<'static, io::Result<()>> {
        std::future::ready(Err(io::ErrorKind::Unsupported.into())).boxed()
    }
}

/// A connection and the calls that are being served on it.
pub(super) struct InboundConnection<S> {
    shared: Arc<Shared>,
    service: Arc<dyn Service>,
    admitted: Admission,
    stream: S,
    reader: FrameReader,
    writer: FrameWriter,
    watchdog: Watchdog,
    running: FuturesUnordered<RunningCall>,
    /// Set when reading has stopped. The connection closes after the queued frames have been sent.
    ending: Option<Close>,
}

/// A call that is being served.
struct RunningCall {
    id: u64,
    kind: u8,
    call: BoxFuture<'static, Result<Vec<Bytes>, Refusal>>,
    /// The body stays charged to the budget while the call runs.
    _charge: Option<Charge>,
}

struct CompletedCall {
    id: u64,
    kind: u8,
    result: Result<Vec<Bytes>, Refusal>,
}

impl Future for RunningCall {
    type Output = CompletedCall;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<CompletedCall> {
        let Self { id, kind, .. } = *self;
        self.call.poll_unpin(cx).map(|result| CompletedCall { id, kind, result })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> InboundConnection<S> {
    pub(super) fn new(shared: Arc<Shared>, service: Arc<dyn Service>, admitted: Admission, stream: S) -> Self {
        let reader = FrameReader::new(shared.budget.clone(), shared.config.frame_bytes_max);
        let (writer, watchdog, running) = (FrameWriter::default(), Watchdog::default(), FuturesUnordered::new());
        Self { shared, service, admitted, stream, reader, writer, watchdog, running, ending: None }
    }

    /// Serves the connection and resolves when it must close.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Close> {
        if self.admitted.must_stop(cx) {
            return Poll::Ready(Close::Replaced);
        }
        if self.admitted.take_ping() {
            self.writer.push(Form::Ping, 0, 0, Vec::new());
        }
        match self.step(cx) {
            Err(close) => Poll::Ready(close),
            Ok(()) if self.writer.is_empty() => self.ending.take().map_or(Poll::Pending, Poll::Ready),
            Ok(()) => Poll::Pending,
        }
    }

    fn step(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        loop {
            self.read(cx)?;
            let held_read = !self.may_read();
            self.finish(cx);
            let held_finish = !self.may_go_on();
            // A pending write wakes this task when it can continue.
            let bytes_out = &self.shared.metrics.bytes_out;
            let _ = self.writer.poll_write(cx, &mut self.stream, |_, len| bytes_out.add(len as u64))?;
            // Nothing wakes the task when a limit stops applying, so the loop repeats in that case.
            if !(held_read && self.may_read() || held_finish && self.may_go_on()) {
                break;
            }
        }
        let frame = self.reader.deadline(self.shared.config.frame_max).filter(|_| self.may_read());
        let write = self.writer.deadline(self.shared.config.write_max);
        if self.watchdog.poll_expired(cx, frame.into_iter().chain(write).min()) {
            return Err(if write.is_some_and(|write| frame.is_none_or(|frame| write <= frame)) {
                Close::SlowReader
            } else {
                Close::SlowFrame
            });
        }
        Ok(())
    }

    /// Returns whether the queue of responses is below its limit.
    fn may_go_on(&self) -> bool {
        self.writer.bytes() < self.shared.config.response_bytes_max
    }

    fn may_read(&self) -> bool {
        self.ending.is_none() && self.may_go_on() && self.running.len() < self.shared.config.calls_max
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        while self.may_read()
            && let Poll::Ready(frame) = self.reader.poll_next(cx, &mut self.stream)
        {
            let frame = frame?.ok_or(Close::Peer)?;
            self.shared.metrics.received(&frame);
            match frame.header.form {
                Form::Call => self.start(cx, frame),
                Form::Pong => self.admitted.pong(),
                form => return Err(Close::Form(form as u8)),
            }
        }
        Ok(())
    }

    fn start(&mut self, cx: &mut Context<'_>, frame: Frame) {
        self.shared.metrics.served.increment();
        let Frame { header, body, charge } = frame;
        let call = self.service.call(self.admitted.caller, header.kind, body);
        let mut running = RunningCall { id: header.id, kind: header.kind, call, _charge: charge };
        match running.poll_unpin(cx) {
            Poll::Ready(done) => self.response(done),
            Poll::Pending => self.running.push(running),
        }
    }

    fn finish(&mut self, cx: &mut Context<'_>) {
        while self.may_go_on()
            && self.ending.is_none()
            && let Poll::Ready(Some(done)) = self.running.poll_next_unpin(cx)
        {
            self.response(done);
        }
    }

    fn response(&mut self, done: CompletedCall) {
        let CompletedCall { id, kind, result } = done;
        match result {
            Ok(body) => {
                let (len, max) = (body.iter().map(Bytes::len).sum::<usize>(), self.shared.config.frame_bytes_max);
                if len <= max {
                    self.writer.push(Form::Response, kind, id, body);
                } else {
                    self.refuse(id, kind, format!("its response of {len} bytes is above the limit of {max}"));
                }
            }
            Err(Refusal::Response(text)) => self.refuse(id, kind, text),
            Err(Refusal::Close(text)) => {
                self.refuse(id, kind, text.clone());
                self.ending.get_or_insert(Close::Hostile(text));
            }
        }
    }

    fn refuse(&mut self, id: u64, kind: u8, mut text: String) {
        text.truncate(text.floor_char_boundary(REFUSAL_BYTES_MAX));
        self.writer.push(Form::Refusal, kind, id, vec![text.into()]);
    }
}
