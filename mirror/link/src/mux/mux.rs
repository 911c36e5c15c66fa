//! The task that owns a connection, and the handles of the connection and of its streams.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Buf, BytesMut};
use tidemark_system::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf, ReadHalf, WriteHalf},
    sync::Notify,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    frame::Frame,
    state::{FIRST, Side, State, UnreadBudget},
};
use crate::{
    error::{LinkError, Result, temporary},
    host::Wire,
    tasks,
};

const SINGLE_SILENCE_MAX: Duration = Duration::from_secs(100);
/// The part of the timeout after which a side that has sent nothing sends a heartbeat.
const HEARTBEAT_SHARE: f64 = 0.45;
/// The same for a broker of a core in which another could take its place.
const REPLACEABLE_HEARTBEAT_SHARE: f64 = 0.12;
/// A core sends a heartbeat this long after data that it has not answered, so that an edge soon notices a frozen one.
const ANSWER_MS: u64 = 3000;
const READ_BYTES: usize = 16 << 10;

struct Shared {
    state: Mutex<State>,
    begun: Instant,
    /// Wakes the writer.
    has_frames: Notify,
    /// Wakes whoever waits for a new stream or for the end.
    has_news: Notify,
}

/// The connection ends in good order when the last of these is dropped.
struct Handle(Arc<Shared>);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.change(|state, _| state.is_abandoned = true);
    }
}

/// A connection. Clones share it.
#[derive(Clone)]
pub(crate) struct Mux(Arc<Handle>);

/// Carries one stream over a connection that could not tell its end from its loss, such as one between two brokers.
pub(crate) fn single(wire: Wire) -> Wire {
    Mux::start(wire, Side::Single, SINGLE_SILENCE_MAX, UnreadBudget::new(usize::MAX)).1
}

impl Mux {
    /// Returns the connection and its first stream. It is given up after `silence_max` without a byte.
    pub fn start(wire: Wire, side: Side, silence_max: Duration, budget: Arc<UnreadBudget>) -> (Self, Wire) {
        let (state, begun) = (Mutex::new(State::new(side, budget)), Instant::now());
        let shared = Arc::new(Shared { state, begun, has_frames: Notify::new(), has_news: Notify::new() });
        let mux = Self(Arc::new(Handle(shared.clone())));
        tasks::spawn(async move {
            let (reader, writer) = tokio::io::split(wire);
            let ends_all = |ended: Result<()>| Err::<(), _>(ended.err());
            // These take turns. `select!` would poll them in a random order, and no simulated run could be repeated.
            let ended = tokio::try_join!(
                async { ends_all(Err(shared.unanswered().await)) },
                async { ends_all(Err(shared.closed().await)) },
                async { ends_all(shared.read(reader, silence_max).await) },
                async { ends_all(shared.write(writer, silence_max).await) },
            );
            shared.close(&ended.err().flatten().map(|error| error.to_string()).unwrap_or_default());
        });
        (mux.clone(), mux.stream(FIRST))
    }

    fn shared(&self) -> &Shared {
        &self.0.0
    }

    fn stream(&self, id: u32) -> Wire {
        Box::new(MuxStream { mux: self.clone(), id })
    }

    /// Opens a stream without waiting for the other side.
    pub fn open(&self, service: Option<&str>) -> Result<Wire> {
        Ok(self.stream(self.shared().change(|state, now_ms| state.open(service, now_ms))?))
    }

    /// Returns the next stream that the other side has opened, or why the connection has ended.
    pub async fn accept(&self) -> Result<Wire> {
        loop {
            let news = self.shared().has_news.notified();
            self.shared().check_open()?;
            let id = self.shared().state.lock().unaccepted.pop_front();
            match id {
                Some(id) => return Ok(self.stream(id)),
                None => news.await,
            }
        }
    }

    /// Breaks the connection and all its streams at once.
    pub fn close(&self, reason: &str) {
        self.shared().change(|state, _| {
            if state.closure.is_none() {
                state.discard();
            }
            state.close(reason);
        });
        self.shared().has_news.notify_waiters();
    }

    pub async fn closed(&self) -> LinkError {
        self.shared().closed().await
    }

    /// Sends heartbeats more often from now on, and returns the milliseconds between two.
    pub fn beat_faster(&self, silence_max: Duration) -> u64 {
        let interval = silence_max.mul_f64(REPLACEABLE_HEARTBEAT_SHARE);
        self.shared().change(|state, _| state.heartbeat = Some(interval));
        interval.as_millis() as u64
    }

    /// Gives the connection up if nothing arrives for this long after data was sent, or after a heartbeat was due.
    pub fn expect_answers(&self, within: Option<Duration>, heartbeat_ms: Option<u64>) {
        self.shared().look(|state, _| {
            state.unanswered_ms_max = within.map(|limit| limit.as_millis() as u64);
            state.promised_heartbeat_ms = heartbeat_ms;
        });
        self.shared().has_news.notify_waiters();
    }

    /// Returns the milliseconds since the last byte arrived.
    pub fn silent_ms(&self) -> i64 {
        self.shared().look(|state, now_ms| now_ms - state.heard_ms) as i64
    }
}

impl Shared {
    /// The time is read under the lock, so it never goes back between two calls.
    fn look<T>(&self, work: impl FnOnce(&mut State, u64) -> T) -> T {
        let mut state = self.state.lock();
        work(&mut state, self.begun.elapsed().as_millis() as u64)
    }

    fn change<T>(&self, work: impl FnOnce(&mut State, u64) -> T) -> T {
        let result = self.look(work);
        self.has_frames.notify_one();
        result
    }

    fn check_open(&self) -> Result<()> {
        self.state.lock().closure.as_ref().map_or(Ok(()), |reason| Err(temporary(reason)))
    }

    fn close(&self, reason: &str) {
        self.state.lock().close(reason);
        self.has_news.notify_waiters();
    }

    async fn closed(&self) -> LinkError {
        loop {
            let news = self.has_news.notified();
            match self.check_open() {
                Ok(()) => news.await,
                Err(error) => return error,
            }
        }
    }

    async fn unanswered(&self) -> LinkError {
        loop {
            let news = self.has_news.notified();
            match self.look(|state, now_ms| state.patience_ms(now_ms)) {
                Some(0) => return temporary("its broker has stopped answering"),
                Some(ms) => sleep(Duration::from_millis(ms)).await,
                None => news.await,
            }
        }
    }

    async fn read(&self, mut reader: ReadHalf<Wire>, silence_max: Duration) -> Result<()> {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(READ_BYTES);
            let silent = |_| temporary(format!("nothing arrived for {} s", silence_max.as_secs()));
            if timeout(silence_max, reader.read_buf(&mut buffer)).await.map_err(silent)?? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            let (used, has_streams) = self.change(|state, now_ms| match state.closure {
                Some(_) => (Err("the connection is closed"), false),
                None => (state.receive(&buffer, now_ms), !state.unaccepted.is_empty()),
            });
            buffer.advance(used.map_err(temporary)?);
            if has_streams {
                self.has_news.notify_waiters();
            }
        }
    }

    async fn write(&self, mut writer: WriteHalf<Wire>, silence_max: Duration) -> Result<()> {
        let mut written = Instant::now();
        loop {
            let (mut frames, pause_ms, is_abandoned) =
                self.look(|state, now_ms| (state.transmit(now_ms), state.pacer.pause_ms(now_ms), state.is_finished()));
            if frames.is_empty() && is_abandoned {
                // The other side closes when it has read everything. Closing first could discard the last bytes.
                writer.shutdown().await?;
                sleep(silence_max).await;
                return Ok(());
            } else if frames.is_empty() && pause_ms > 0 {
                let _ = timeout(Duration::from_millis(pause_ms), self.has_frames.notified()).await;
                continue;
            } else if frames.is_empty() {
                let owed =
                    self.state.lock().owes_answer_since_ms.map(|ms| self.begun + Duration::from_millis(ms + ANSWER_MS));
                let interval = self.state.lock().heartbeat.unwrap_or(silence_max.mul_f64(HEARTBEAT_SHARE));
                match timeout_at(owed.into_iter().fold(written + interval, Instant::min), self.has_frames.notified())
                    .await
                {
                    Ok(()) => continue,
                    Err(_) => Frame::Arrived { at_ms: 0, bytes: 0 }.write(&mut frames),
                }
            }
            self.state.lock().owes_answer_since_ms = None;
            writer.write_all(&frames).await?;
            writer.flush().await?;
            written = Instant::now();
        }
    }
}

/// One stream. If it is dropped before its shutdown, the other side reads an error after what was written.
struct MuxStream {
    mux: Mux,
    id: u32,
}

impl AsyncRead for MuxStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let shared = self.mux.shared();
        let (polled, has_frames) =
            shared.look(|state, now_ms| (state.read(self.id, into, cx.waker(), now_ms), !state.control.is_empty()));
        if has_frames {
            shared.has_frames.notify_one();
        }
        polled
    }
}

impl AsyncWrite for MuxStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.mux.shared().change(|state, _| state.write(self.id, bytes, cx.waker()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.mux.shared().change(|state, _| state.end(self.id, cx.waker())).map(Ok)
    }
}

impl Drop for MuxStream {
    fn drop(&mut self) {
        self.mux.shared().change(|state, now_ms| state.remove(self.id, now_ms));
    }
}
