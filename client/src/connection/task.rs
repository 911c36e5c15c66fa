//! The task that owns a connection's stream. It writes requests, renews the login and passes responses to their
//! callers.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::{Bytes, BytesMut};
use tidemark_system::{Mutex, memory};
use tokio::{
    io::{AsyncWriteExt, ReadHalf, WriteHalf},
    sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot},
};

use super::{
    Reply,
    progress::Progress,
    sasl::{Session, Transport},
    throttle::Throttle,
};
use crate::{
    ClientError,
    security::tls,
    stream::Stream,
    turns::{self, Pace},
    wire::frame::{FrameError, FrameReader, other_protocol, set_correlation, take_correlation},
};

/// The buffer of a larger response is kept only for another large one that follows soon.
const LARGE_FRAME_BYTES: usize = 64 << 10;
const KEEP_LARGE_BUFFER: std::time::Duration = std::time::Duration::from_secs(1);
const CLOSED_BY_BROKER: &str = "the broker closed it";

/// The state that the task shares with the handles of its connection.
#[derive(Debug)]
pub(super) struct State {
    pub throttle: Throttle,
    pub progress: Arc<Progress>,
    /// Counts this connection if it ends for another reason than that the client is done with it.
    pub losses: OnceLock<Arc<AtomicU64>>,
    /// The session after the first login, until the task takes it over.
    pub new_session: Mutex<Option<Session>>,
    closure: OnceLock<Closure>,
    closed: Notify,
}

/// The reason why a connection was closed.
#[derive(Debug, Clone)]
pub(super) enum Closure {
    /// The peer sent bytes that are not a Kafka frame.
    NotKafka(String),
    /// The peer rejected the TLS session. In TLS 1.3, a client certificate is rejected only after the handshake.
    Tls(String),
    Other(String),
}

impl From<io::Error> for Closure {
    fn from(error: io::Error) -> Self {
        match tls::explain(&error) {
            Some(cause) => Self::Tls(cause),
            None if error.kind() == io::ErrorKind::UnexpectedEof => Self::Other(CLOSED_BY_BROKER.to_owned()),
            None => Self::Other(error.to_string()),
        }
    }
}

impl State {
    pub fn new(progress: Arc<Progress>) -> Self {
        let (throttle, losses, new_session, closure, closed) = Default::default();
        Self { throttle, progress, losses, new_session, closure, closed }
    }

    /// Ends the task after a failure. Only the first reason is kept.
    pub fn close(&self, closure: Closure) {
        self.closure.get_or_init(|| {
            self.losses.get().map(|losses| losses.fetch_add(1, Ordering::Relaxed));
            closure
        });
        self.closed.notify_one();
    }

    /// Ends the task because the client is done with the connection.
    pub fn release(&self) {
        self.closure.get_or_init(|| Closure::Other("the client closed it".to_owned()));
        self.closed.notify_one();
    }

    pub fn closure(&self) -> Option<&Closure> {
        self.closure.get()
    }

    pub fn cause(&self) -> &str {
        match self.closure() {
            Some(Closure::NotKafka(cause) | Closure::Tls(cause) | Closure::Other(cause)) => cause,
            None => CLOSED_BY_BROKER,
        }
    }
}

/// A request that waits to be written.
#[derive(Debug)]
pub(super) struct OutgoingRequest {
    pub frame: BytesMut,
    pub reply: Reply,
    pub caller: Caller,
}

#[derive(Debug)]
pub(super) struct Caller {
    pub response: oneshot::Sender<Bytes>,
    /// Held until the response arrives, even if the caller has gone away. The task's own login requests have none.
    pub permit: Option<OwnedSemaphorePermit>,
}

/// The correlation ids and callers of the requests that were written, in order.
type PendingCalls = Mutex<VecDeque<(i32, Caller)>>;

pub(super) async fn run(
    address: Arc<str>,
    stream: Box<dyn Stream>,
    mut outgoing: mpsc::Receiver<OutgoingRequest>,
    (response_bytes_max, pace): (usize, Pace),
    state: Arc<State>,
) {
    let (read, stream) = tokio::io::split(stream);
    let (pending, progress) = (PendingCalls::default(), &*state.progress);
    let mut writer = Writer { address: &address, stream, pending: &pending, progress, correlation_id: 0 };
    // The reason is stored before `pending` is dropped, because that wakes the callers.
    tokio::select! {
        () = writer.write_requests(&mut outgoing, &state) => {}
        closure = read_responses(FrameReader::new(read, response_bytes_max), &pending, progress, pace) => state.close(closure),
        () = state.closed.notified() => {}
    }
    tracing::debug!(%address, cause = state.cause(), "connection ended");
}

struct Writer<'a> {
    address: &'a str,
    stream: WriteHalf<Box<dyn Stream>>,
    pending: &'a PendingCalls,
    progress: &'a Progress,
    correlation_id: i32,
}

impl Writer<'_> {
    async fn write_requests(&mut self, outgoing: &mut mpsc::Receiver<OutgoingRequest>, state: &State) {
        let mut session = None;
        while let Some(request) = outgoing.recv().await {
            state.throttle.over().await;
            session = session.or_else(|| state.new_session.lock().take());
            // The timeout of the waiting request also limits the login. An idle connection needs no renewal: brokers
            // accept a new login after the session has expired.
            if let Some(session) = session.as_mut().filter(|session| session.needs_renewal())
                && let Err(error) = Box::pin(session.log_in(self)).await
            {
                return state.close(Closure::Other(format!("re-authentication failed: {error}")));
            }
            if let Err(error) = self.write(request).await {
                return state.close(error.into());
            }
        }
        state.release();
    }

    async fn write(&mut self, OutgoingRequest { mut frame, reply, caller }: OutgoingRequest) -> io::Result<()> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        set_correlation(&mut frame, self.correlation_id);
        let waits_for_write = match reply {
            Reply::Frame => {
                self.pending.lock().push_back((self.correlation_id, caller));
                self.progress.begin_request(frame.len());
                None
            }
            Reply::None => Some(caller),
        };
        self.stream.write_all(&frame).await?;
        self.stream.flush().await?;
        self.progress.end_request();
        if let Some(caller) = waits_for_write {
            drop(caller.permit);
            let _ = caller.response.send(Bytes::new());
        }
        Ok(())
    }
}

impl Transport for Writer<'_> {
    async fn round_trip(&mut self, frame: BytesMut) -> Result<Bytes, ClientError> {
        let address = self.address;
        let lost = |cause| ClientError::Disconnected { address: address.to_owned(), cause };
        let (response, received) = oneshot::channel();
        let request = OutgoingRequest { frame, reply: Reply::Frame, caller: Caller { response, permit: None } };
        self.write(request).await.map_err(|cause| lost(cause.to_string()))?;
        received.await.map_err(|_| lost(CLOSED_BY_BROKER.to_owned()))
    }
}

async fn read_responses(
    mut frames: FrameReader<ReadHalf<Box<dyn Stream>>>,
    pending: &PendingCalls,
    progress: &Progress,
    pace: Pace,
) -> Closure {
    let mut was_large = false;
    loop {
        let turn = match frames.await_len().await {
            Ok(len) if len > LARGE_FRAME_BYTES => Box::pin(pace.turn(len)).await,
            Ok(_) => None,
            Err(error) => return error.into(),
        };
        let mut frame = match frames.next().await {
            Ok(Some(frame)) if frame.is_empty() && progress.has_notices() => continue,
            Ok(Some(frame)) => frame,
            Ok(None) => return Closure::Other(CLOSED_BY_BROKER.to_owned()),
            Err(error @ FrameError::Length { len, .. }) => {
                return Closure::NotKafka(other_protocol(len).map_or_else(|| error.to_string(), ToOwned::to_owned));
            }
            Err(FrameError::Io(error)) => return error.into(),
        };
        let (expected, is_large) = (pending.lock().pop_front(), frame.len() > LARGE_FRAME_BYTES);
        if std::mem::replace(&mut was_large, is_large) && !is_large {
            frames.shrink();
        }
        match (take_correlation(&mut frame), expected) {
            (Some(found), Some((expected, caller))) if found == expected => {
                progress.answer();
                // The caller may start its next request at once, or may have gone away.
                drop(caller.permit);
                let _ = caller.response.send(match turn {
                    Some(turn) => turns::attach(turn, frame),
                    None => frame,
                });
            }
            (found, expected) => {
                let expected = expected.map(|(correlation_id, _)| correlation_id);
                return Closure::Other(format!(
                    "a response has correlation id {found:?}, but {expected:?} was expected"
                ));
            }
        }
        if is_large && memory::is_scarce() {
            frames.shrink();
        } else if is_large {
            match tokio::time::timeout(KEEP_LARGE_BUFFER, frames.await_len()).await {
                Ok(Err(error)) => return error.into(),
                Ok(Ok(_)) => {}
                Err(_) => frames.shrink(),
            }
        }
    }
}
