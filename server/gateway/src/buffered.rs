//! A client's stream with the bytes that have arrived. An idle one has no buffers.

use std::{
    future::poll_fn,
    mem::MaybeUninit,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use tidemark_system::memory;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep, timeout},
};

use crate::{Arrivals, ByteStream, CrowdedOut, FREE_BYTES, arriving::Arrival};

const READ_BYTES: usize = 16 << 10;
/// How long a client has to read its last bytes and to close its side.
const LINGER: Duration = Duration::from_secs(1);
/// While memory is scarce, a client is given up if it takes nothing of a large output for this long.
const STALL_MAX: Duration = Duration::from_secs(10);

/// A stream whose protocol keeps the output itself.
pub struct Buffered {
    stream: Box<dyn ByteStream>,
    /// The bytes that have arrived and are not taken yet.
    pub input: BytesMut,
    /// The part of the output that the stream has taken.
    written: usize,
    /// A write has failed. The client may have sent more before it left, so reading goes on.
    pub is_broken: bool,
    /// Runs while the client takes nothing of a large output.
    stall: Option<Pin<Box<Sleep>>>,
    is_given_up: bool,
    arrivals: Option<Arc<Arrivals>>,
    /// The bytes of incomplete messages that the protocol has taken from the input.
    parts_bytes: usize,
    arrival: Option<Box<Arrival>>,
    /// The room of a large message that the protocol has taken, until it has passed the message on.
    taken: Option<Box<Arrival>>,
    crowded_out: Option<CrowdedOut>,
}

impl Buffered {
    /// Wraps a stream.
    pub fn new(stream: Box<dyn ByteStream>) -> Self {
        let (input, written, is_broken, stall, is_given_up, arrivals, parts_bytes, arrival, taken, crowded_out) =
            Default::default();
        Self {
            stream,
            input,
            written,
            is_broken,
            stall,
            is_given_up,
            arrivals,
            parts_bytes,
            arrival,
            taken,
            crowded_out,
        }
    }

    /// Reads a large message only while `arrivals` has room for it.
    #[doc(hidden)]
    #[must_use]
    pub fn within(self, arrivals: Arc<Arrivals>) -> Self {
        Self { arrivals: Some(arrivals), ..self }
    }

    /// States the bytes of incomplete messages that are kept outside the input.
    #[doc(hidden)]
    pub fn keep_parts(&mut self, bytes: usize) {
        // A message is complete, so the next one needs a turn of its own.
        self.end_arrival(bytes < self.parts_bytes);
        self.parts_bytes = bytes;
    }

    fn end_arrival(&mut self, is_complete: bool) {
        self.taken = self.arrival.take_if(|_| is_complete).or(self.taken.take());
    }

    /// States that another pool counts the messages that were taken, so that others can have their room. A read implies it.
    #[doc(hidden)]
    pub fn note_passed_on(&mut self) {
        self.taken = None;
    }

    /// Whether the stream is not read, because there is no room for its message.
    #[doc(hidden)]
    pub fn waits_for_room(&self) -> bool {
        self.arrival.as_ref().is_some_and(|arrival| arrival.waits_since.is_some())
    }

    /// Returns why the stream seems to have ended, if the cause is a large message.
    #[doc(hidden)]
    pub fn crowded_out(&self) -> Option<CrowdedOut> {
        self.crowded_out
    }

    /// Removes the first bytes of the input.
    pub fn take(&mut self, len: usize) -> Bytes {
        self.end_arrival(self.parts_bytes == 0);
        if len == self.input.len() { std::mem::take(&mut self.input) } else { self.input.split_to(len) }.freeze()
    }

    /// Reads some bytes, and returns their number. That is 0 at the end of the stream.
    pub fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<usize> {
        self.note_passed_on();
        let held_bytes = self.input.len() + self.parts_bytes;
        if self.is_given_up {
            return Poll::Ready(0);
        }
        let Some(all) = self.arrivals.as_ref().filter(|all| !all.is_small(held_bytes)).cloned() else {
            self.arrival = None;
            return self.poll_input(context);
        };
        let mut arrival = self.arrival.take().unwrap_or_else(|| Box::new(Arrival::new()));
        let read = match arrival.poll_room(context, &all, held_bytes) {
            Poll::Ready(Ok(())) => match self.poll_input(context) {
                Poll::Ready(len) => Poll::Ready(Ok(len).inspect(|_| arrival.note_input())),
                Poll::Pending => arrival.poll_silence(context, &all).map(Err),
            },
            refused => refused.map_ok(|()| 0),
        };
        self.arrival = Some(arrival);
        Poll::Ready(ready!(read).unwrap_or_else(|cause| {
            (self.is_given_up, self.crowded_out, self.arrival) = (true, Some(cause), None);
            self.input = BytesMut::new();
            0
        }))
    }

    #[inline(never)]
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<usize> {
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut space = ReadBuf::uninit(&mut space);
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, &mut space));
        self.input.extend_from_slice(space.filled());
        Poll::Ready(read.map_or(0, |()| space.filled().len()))
    }

    /// Sends the output, or discards it if the stream is broken. Until then it may only grow. Returns the bytes sent.
    pub fn poll_flush(&mut self, context: &mut Context<'_>, output: &mut Vec<u8>) -> Poll<usize> {
        let sent = ready!(self.poll_send(context, output, output.len()));
        *output = Vec::new();
        Poll::Ready(sent)
    }

    /// Like [`Self::poll_flush`], for a part of an output that has `held_bytes` in all.
    #[doc(hidden)]
    pub fn poll_send(&mut self, context: &mut Context<'_>, output: &[u8], held_bytes: usize) -> Poll<usize> {
        while !output.is_empty() && !self.is_broken {
            let (stream, rest) = (Pin::new(&mut self.stream), &output[self.written..]);
            let written = match rest.is_empty() {
                true => stream.poll_flush(context).map_ok(|()| 0),
                false => stream.poll_write(context, rest),
            };
            match written {
                Poll::Ready(Ok(0)) if rest.is_empty() => break,
                Poll::Ready(Ok(len @ 1..)) => (self.written, self.stall) = (self.written + len, None),
                Poll::Ready(_) => self.is_broken = true,
                Poll::Pending if memory::cost(held_bytes) > FREE_BYTES => ready!(self.poll_stall(context)),
                Poll::Pending => return Poll::Pending,
            }
        }
        self.stall = None;
        Poll::Ready(std::mem::take(&mut self.written))
    }

    /// Resolves when the client is given up. Its stream then seems to have ended.
    fn poll_stall(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.stall.get_or_insert_with(|| Box::pin(sleep(STALL_MAX))).as_mut().poll(context));
            self.stall = None;
            if memory::is_scarce() {
                memory::note_stalled_client();
                tracing::warn!("memory is scarce, so a client is disconnected that has read nothing for {STALL_MAX:?}");
                (self.is_broken, self.is_given_up) = (true, true);
                context.waker().wake_by_ref();
                return Poll::Ready(());
            }
        }
    }

    /// Sends the last output. Closing with unread input would reset the connection, and the client would lose it.
    pub async fn close(&mut self, output: &mut Vec<u8>) {
        (self.arrivals, self.arrival, self.taken) = Default::default();
        let _ = timeout(LINGER, async {
            poll_fn(|context| self.poll_flush(context, output)).await;
            let _ = poll_fn(|context| Pin::new(&mut self.stream).poll_shutdown(context)).await;
            while poll_fn(|context| self.poll_read(context)).await > 0 {
                self.input.clear();
            }
        })
        .await;
    }
}
