//! An outbound connection: connects, sends the queued calls, matches the responses, and detects stalls.

use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    time::{Instant, timeout},
};

use super::{
    close::Close,
    dial::Wire,
    error::{AdmissionError, CallError, REFUSAL_BYTES_MAX},
    frame::{Form, Frame, Header},
    hello::{Envelope, Hello, HelloResponse},
    identity::Lane,
    metrics::ConnectionGuard,
    peer_connection::{PeerConnection, ResponseSender},
    reader::FrameReader,
    shared::IdTaken,
    watchdog::Watchdog,
    writer::FrameWriter,
};

/// No more calls are taken from the queue while this many bytes wait to be written.
const WRITE_AHEAD_BYTES: usize = 1 << 20;
/// The lowest throughput that does not count as a stall, 2 Mbit/s. Much of a long call may still be in the kernel's
/// buffer after its last write.
const LINE_BYTES_PER_MS: usize = 256;
/// The correlation id of frames other than calls.
const NO_CALL: u64 = u64::MAX;

/// Connects to the peer and runs the connection until it closes.
pub(super) async fn run(peer: Arc<PeerConnection>) {
    let mut unfinished = TaskGuard(Some(peer.clone()));
    let (via, opened) = loop {
        let via = peer.detour();
        tokio::select! {
            biased;
            opened = open(&peer, via) => break (via, opened),
            () = peer.until_rerouted(via) => {}
        }
    };
    match opened {
        Err(error) => peer.on_connect_failed(&error),
        Ok(stream) => {
            peer.opened();
            let open = ConnectionGuard::new(&peer.shared.metrics.calling);
            let mut calling = OutboundConnection::new(peer.clone(), stream, via.is_none());
            let close = tokio::select! {
                biased;
                close = poll_fn(|cx| calling.poll(cx)) => close,
                () = peer.until_rerouted(via) => Close::Rerouted,
                // A forwarded request must not arrive after its failure was reported. Terms make late appends harmless.
                () = peer.until_silent(), if peer.lane == Lane::Bulk => Close::NoResponse,
            };
            peer.shared.metrics.closed(close.reason());
            peer.shared.note_end(peer.to, peer.lane, &close);
            peer.cut(&close, calling.waiting.into_iter().filter_map(|waiting| waiting.answered));
            drop(open);
        }
    }
    unfinished.0 = None;
}

/// Allows a new connection attempt if the task panics or is cancelled.
struct TaskGuard(Option<Arc<PeerConnection>>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        if let Some(peer) = &self.0 {
            peer.on_connect_failed(&CallError::Unreachable { broker_id: peer.to, why: "its task ended".to_owned() });
        }
    }
}

async fn open(peer: &PeerConnection, via: Option<i32>) -> Result<Box<dyn Wire>, CallError> {
    let unreachable = |why: String| CallError::Unreachable { broker_id: peer.to, why };
    let handshake_max = peer.shared.config.handshake_max;
    let opening = async {
        let dial = peer.shared.connect(peer.to, via);
        let dialled = timeout(handshake_max, dial)
            .await
            .map_err(|_| unreachable("the connection attempt timed out".to_owned()))?;
        let mut stream = dialled.map_err(|error| unreachable(error.to_string()))?;
        let handshake_done = timeout(handshake_max, handshake(peer, &mut stream)).await;
        handshake_done.map_err(|_| unreachable(Close::SlowHello.to_string()))?.map(|()| stream)
    };
    tokio::select! {
        opened = opening => opened,
        () = poll_fn(|cx| if peer.is_ended(cx) { Poll::Ready(()) } else { Poll::Pending }) => {
            Err(unreachable(Close::Forgotten.to_string()))
        }
    }
}

/// Sends the handshake and checks the response.
async fn handshake(peer: &PeerConnection, stream: &mut Box<dyn Wire>) -> Result<(), CallError> {
    let unreachable = |close: Close| CallError::Unreachable { broker_id: peer.to, why: close.to_string() };
    let us = peer.shared.us();
    let hello = Hello {
        lane: peer.lane,
        from: us.broker_id,
        to: peer.to,
        incarnation: us.incarnation,
        process: peer.shared.process,
        cluster_id: us.cluster_id.clone(),
    };
    stream.write_all(&hello.encode()).await.map_err(|error| unreachable(error.into()))?;
    stream.flush().await.map_err(|error| unreachable(error.into()))?;
    let envelope = Envelope::read(stream).await.map_err(unreachable)?;
    let result = HelloResponse::decode(&envelope).map_err(unreachable)?.validate(&envelope, &us, peer.to);
    match result.and_then(|_| envelope.check_versions(peer.shared.oldest_version())) {
        Ok(()) => Ok(()),
        Err(why) => {
            if why == AdmissionError::DuplicateId {
                peer.shared.id_taken.send_replace(Some(IdTaken { reported_by: peer.to }));
            }
            Err(CallError::NotAdmitted { broker_id: peer.to, why })
        }
    }
}

/// A connection and its pending calls.
struct OutboundConnection<S> {
    peer: Arc<PeerConnection>,
    stream: S,
    reader: FrameReader,
    writer: FrameWriter,
    watchdog: Watchdog,
    /// Ordered by id, starting with the oldest call that has no response.
    waiting: VecDeque<PendingCall>,
    first_id: u64,
    /// The time at which the first call became the oldest.
    first_since: Instant,
    /// When any call last got its response.
    answered_at: Instant,
    /// Whether no other broker forwards the bytes.
    is_direct: bool,
}

struct PendingCall {
    /// `None` after the response has arrived.
    answered: Option<ResponseSender>,
    /// The time at which the last byte was written.
    sent_at: Option<Instant>,
    len: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> OutboundConnection<S> {
    fn new(peer: Arc<PeerConnection>, stream: S, is_direct: bool) -> Self {
        let reader = FrameReader::new(peer.shared.budget.clone(), peer.shared.config.frame_bytes_max);
        let (writer, watchdog) = (FrameWriter::default(), Watchdog::default());
        let (waiting, first_since) = (VecDeque::new(), Instant::now());
        Self {
            peer,
            stream,
            reader,
            writer,
            watchdog,
            waiting,
            first_id: 0,
            first_since,
            answered_at: first_since,
            is_direct,
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Close> {
        let stepped = self.read(cx).and_then(|()| self.write(cx)).and_then(|()| self.watch(cx));
        stepped.map_or_else(Poll::Ready, |()| Poll::Pending)
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        while let Poll::Ready(frame) = self.reader.poll_next(cx, &mut self.stream) {
            let frame = frame?.ok_or(Close::Peer)?;
            self.peer.shared.metrics.received(&frame);
            match frame.header.form {
                Form::Response | Form::Refusal => self.response(frame)?,
                // A peer that does not read gets no further pongs.
                Form::Ping if self.writer.bytes() >= WRITE_AHEAD_BYTES => {}
                Form::Ping => self.writer.push(Form::Pong, 0, NO_CALL, Vec::new()),
                Form::Call | Form::Pong => return Err(Close::Form(frame.header.form as u8)),
            }
        }
        Ok(())
    }

    fn response(&mut self, frame: Frame) -> Result<(), Close> {
        let place =
            usize::try_from(frame.header.id.wrapping_sub(self.first_id)).map_err(|_| Close::UnexpectedResponse)?;
        let waiting = self.waiting.get_mut(place).filter(|waiting| waiting.sent_at.is_some());
        let answered = waiting.and_then(|waiting| waiting.answered.take()).ok_or(Close::UnexpectedResponse)?;
        let result = match frame.header.form {
            Form::Response => Ok(frame.body),
            _ => {
                self.peer.shared.metrics.failed("refused");
                let text = &frame.body[..frame.body.len().min(REFUSAL_BYTES_MAX)];
                Err(CallError::Refused(String::from_utf8_lossy(text).into_owned()))
            }
        };
        // The caller may have stopped waiting.
        let _ = answered.send(result);
        let done = self.waiting.iter().take_while(|waiting| waiting.answered.is_none()).count();
        self.answered_at = Instant::now();
        if done > 0 {
            self.waiting.drain(..done);
            self.first_id += done as u64;
            self.first_since = self.answered_at;
            self.peer.record_responses(done, self.is_direct.then_some(self.answered_at));
        }
        Ok(())
    }

    /// Writes until the queue is empty or the socket is full.
    fn write(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        loop {
            self.take(cx)?;
            if self.writer.is_empty() {
                return Ok(());
            }
            let (now, mut frames, mut bytes) = (Instant::now(), 0, 0);
            let Self { writer, stream, waiting, first_id, .. } = self;
            let written = writer.poll_write(cx, stream, |id, len| {
                if id != NO_CALL
                    && let Some(waiting) = waiting.get_mut((id - *first_id) as usize)
                {
                    (waiting.sent_at, waiting.len) = (Some(now), len);
                    frames += 1;
                    bytes += len;
                }
            });
            self.peer.shared.metrics.bytes_out.add(bytes as u64);
            self.peer.sent(frames, bytes);
            match written {
                Poll::Ready(written) => written?,
                Poll::Pending => return Ok(()),
            }
        }
    }

    fn take(&mut self, cx: &Context<'_>) -> Result<(), Close> {
        let Self { peer, writer, waiting, first_id, .. } = self;
        peer.take(cx, WRITE_AHEAD_BYTES.saturating_sub(writer.bytes()), |call| {
            let id = *first_id + waiting.len() as u64;
            writer.push_frame(Header::with_checksum(Form::Call, call.kind, id, &call.body, call.checksum), call.body);
            waiting.push_back(PendingCall { answered: Some(call.answered), sent_at: None, len: 0 });
        })
    }

    fn watch(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        let stall_max = self.peer.shared.config.stall_max(self.peer.lane);
        let mut deadline = self.deadline(stall_max);
        if deadline.as_ref().is_some_and(|(at, _)| *at <= Instant::now()) {
            deadline = self.deadline(stall_max + self.allowance(stall_max));
        }
        match deadline {
            Some((at, close)) if self.watchdog.poll_expired(cx, Some(at)) => Err(close),
            _ => Ok(()),
        }
    }

    /// Returns how much longer a stalled connection is kept.
    fn allowance(&self, stall_max: Duration) -> Duration {
        let view = self.peer.shared.liveness.view();
        // While later calls get responses, the connection works, and the oldest call waits for a disk.
        let works = view.is_active() && self.answered_at.elapsed() < stall_max;
        view.slack
            + if works { self.peer.shared.config.bulk_stall_max.saturating_sub(stall_max) } else { Duration::ZERO }
    }

    fn deadline(&self, stall_max: Duration) -> Option<(Instant, Close)> {
        let frame = self.reader.deadline(self.peer.shared.config.frame_max);
        let write = self.writer.deadline(stall_max);
        let response = self.waiting.front().and_then(|oldest| {
            // Time spent on earlier calls, or on a long response that is still arriving, does not count.
            let since = oldest.sent_at?.max(self.first_since);
            let since = self.reader.long_since().map_or(since, |moved| moved.max(since));
            Some(since + stall_max + Duration::from_millis((oldest.len / LINE_BYTES_PER_MS) as u64))
        });
        let next = [frame, write, response].into_iter().flatten().min();
        let close = match next {
            next if next == write => Close::SlowReader,
            next if next == response => Close::NoResponse,
            _ => Close::SlowFrame,
        };
        Some((next?, close))
    }
}
