//! Wraps the stream of a connection: validates what hyper reads, and puts a timeout on every wait.

use std::{
    future::Future,
    io,
    mem::MaybeUninit,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Buf, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep},
};

use super::{
    Exchange, Refusal,
    chunked::ChunkState,
    head::{self, Framing, Limits},
};
use crate::http::keep_alive::GRACE;

/// The placeholder for a rejected head. [`Exchange`] carries the reason to the service.
const REFUSED: &[u8] = b"GET / HTTP/1.1\r\nhost: refused\r\n\r\n";
const READ_BYTES: usize = 8 * 1024;
/// How much input is discarded after the last response. Closing with unread input resets the connection, and the client
/// could lose the response.
const LINGER_BYTES: usize = 64 * 1024 * 1024;
const LINGER_MAX: Duration = Duration::from_secs(10);
/// A pause of the client that ends the lingering early.
const LINGER_PAUSE: Duration = Duration::from_secs(1);

/// The part of a request that the next bytes belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The request line and headers are being read, and `seen` bytes have been scanned.
    Head {
        seen: usize,
    },
    Body(Framing),
    /// Nothing more is read.
    Refused,
}

/// The event that the read timeout is running for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
    Nothing,
    Request,
    Head,
    Body,
}

/// A stream whose input is validated.
#[derive(Debug)]
pub(crate) struct GuardedStream<S> {
    stream: S,
    exchange: Arc<Exchange>,
    limits: Limits,
    buffer: BytesMut,
    /// How many bytes of `buffer` are validated and may be passed to hyper.
    cleared: usize,
    phase: Phase,
    /// Whether the connection has had a request.
    served: bool,
    /// Whether the client may send a body that it did not announce.
    length_unspecified: bool,
    peer_ended: bool,
    wait: Wait,
    read_by: Pin<Box<Sleep>>,
    /// The write timeout, which runs while the client reads nothing.
    write_by: Option<Pin<Box<Sleep>>>,
    linger: Option<(Pin<Box<Sleep>>, usize, Instant)>,
}

impl<S> GuardedStream<S> {
    pub(crate) fn new(stream: S, exchange: Arc<Exchange>, limits: Limits) -> Self {
        Self {
            stream,
            exchange,
            limits,
            buffer: BytesMut::new(),
            cleared: 0,
            phase: Phase::Head { seen: 0 },
            served: false,
            length_unspecified: false,
            peer_ended: false,
            wait: Wait::Nothing,
            read_by: Box::pin(tokio::time::sleep(limits.head_timeout)),
            write_by: None,
            linger: None,
        }
    }

    /// Validates the buffer. Afterwards either `cleared` is positive, or more input is needed.
    fn validate(&mut self, context: &Context<'_>) -> io::Result<()> {
        match self.phase {
            Phase::Head { .. } if self.exchange.is_busy_until(context) => {}
            Phase::Head { seen } => self.validate_head(seen),
            Phase::Body(framing) => self.validate_body(framing)?,
            Phase::Refused => {}
        }
        Ok(())
    }

    fn validate_head(&mut self, seen: usize) {
        if seen == 0 {
            self.exchange.end_idling();
            // Empty lines before a request are ignored (RFC 9112, section 2.2), such as the newline that `echo` adds to
            // a body.
            while let Some(bytes) = empty_line(&self.buffer) {
                self.buffer.advance(bytes);
            }
        }
        let found = match head::end(&self.buffer, seen, self.limits) {
            Ok(None) => {
                // A CR may still become an empty line.
                self.phase = Phase::Head { seen: if self.buffer.len() > 1 { self.buffer.len() } else { 0 } };
                return;
            }
            Ok(Some(mut end)) => {
                if let Some(encoded) = head::with_encoded_operators(&self.buffer[..end]) {
                    let rest = self.buffer.split_off(end);
                    (end, self.buffer) = (encoded.len(), BytesMut::from(&encoded[..]));
                    self.buffer.unsplit(rest);
                }
                head::validate(&self.buffer[..end], self.limits).map(|framing| (end, framing))
            }
            Err(refusal) => Err(refusal),
        };
        match found {
            Ok((end, framing)) => {
                self.cleared = end;
                self.phase = next_phase(framing);
                self.length_unspecified = framing == Framing::Unspecified;
                self.served = true;
                self.exchange.set_body_outstanding(match framing {
                    Framing::Unspecified => false,
                    Framing::Length(bytes) => bytes > (self.buffer.len() - end) as u64,
                    Framing::Chunked(_) => true,
                });
                self.exchange.begin();
            }
            Err(refusal) => self.refuse(refusal),
        }
        self.wait = Wait::Nothing;
    }

    fn refuse(&mut self, refusal: Refusal) {
        self.exchange.refuse(refusal);
        self.buffer = BytesMut::from(REFUSED);
        self.cleared = REFUSED.len();
        self.phase = Phase::Refused;
    }

    fn validate_body(&mut self, framing: Framing) -> io::Result<()> {
        let (taken, framing) = match framing {
            Framing::Unspecified => (0, Framing::Length(0)),
            Framing::Length(left) => {
                let taken = usize::try_from(left).unwrap_or(usize::MAX).min(self.buffer.len());
                (taken, Framing::Length(left - taken as u64))
            }
            Framing::Chunked(mut chunked) => {
                let taken = chunked.advance(&self.buffer);
                let taken = taken.map_err(|cause| io::Error::new(io::ErrorKind::InvalidData, cause))?;
                (taken, Framing::Chunked(chunked))
            }
        };
        self.cleared = taken;
        self.phase = next_phase(framing);
        if matches!(self.phase, Phase::Head { .. }) {
            self.wait = Wait::Nothing;
        }
        if framing == Framing::Length(0) {
            self.exchange.set_body_outstanding(false);
        }
        if taken > 0 {
            self.note_body_progress();
        }
        Ok(())
    }

    /// Restarts both timeouts of a long body. Its client may not read the response before it has sent everything.
    fn note_body_progress(&mut self) {
        if self.exchange.has_long_body() {
            self.wait = Wait::Nothing;
            if let Some(deadline) = &mut self.write_by {
                deadline.as_mut().reset(Instant::now() + self.limits.write_timeout);
            }
        }
    }

    fn pass_on(&mut self, into: &mut ReadBuf<'_>) {
        let bytes = self.cleared.min(into.remaining());
        into.put_slice(&self.buffer[..bytes]);
        self.buffer.advance(bytes);
        self.cleared -= bytes;
        if self.buffer.is_empty() && self.cleared == 0 && matches!(self.phase, Phase::Head { .. }) {
            // An idle connection holds no buffer.
            self.buffer = BytesMut::new();
        }
    }

    /// Whether more input may be buffered. This limits clients that pipeline requests.
    fn can_buffer(&self) -> bool {
        match self.phase {
            Phase::Head { .. } if self.exchange.is_busy() => self.buffer.len() < READ_BYTES,
            Phase::Head { .. } | Phase::Body(_) => true,
            Phase::Refused => false,
        }
    }

    /// Handles the end of the input. It is ready when hyper may see the end, or when there is a placeholder to pass on.
    fn poll_end(&mut self, context: &Context<'_>) -> Poll<()> {
        if matches!(self.phase, Phase::Body(_)) {
            return Poll::Ready(());
        }
        // hyper would treat the end as a broken connection and drop the response.
        if self.exchange.is_busy_until(context) {
            self.exchange.end();
            return Poll::Pending;
        }
        // The last part of the response may still be in hyper's buffer.
        if self.write_by.is_some() {
            return Poll::Pending;
        }
        if matches!(self.phase, Phase::Head { .. }) && !self.buffer.is_empty() {
            self.refuse(Refusal::Malformed("an empty line is missing after the headers"));
        }
        Poll::Ready(())
    }

    /// Polls the read timeout. `Ok` means that there is a placeholder or the end of the stream to pass on.
    fn poll_deadline(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (wait, timeout) = match self.phase {
            Phase::Refused => return Poll::Pending,
            Phase::Head { .. } if self.exchange.is_busy_until(context) => (Wait::Nothing, Duration::MAX),
            Phase::Head { .. } if !self.buffer.is_empty() => (Wait::Head, self.limits.head_timeout),
            Phase::Head { .. } if self.served => (Wait::Request, self.limits.idle_timeout.saturating_add(GRACE)),
            Phase::Head { .. } => (Wait::Request, self.limits.head_timeout),
            Phase::Body(_) => (Wait::Body, self.limits.body_timeout),
        };
        if wait == Wait::Request && self.served && !self.exchange.may_idle(context) {
            self.peer_ended = true;
            return Poll::Ready(Ok(()));
        }
        if self.wait != wait {
            self.wait = wait;
            if wait != Wait::Nothing {
                self.read_by.as_mut().reset(Instant::now() + timeout);
            }
        }
        if wait == Wait::Nothing {
            return Poll::Pending;
        }
        std::task::ready!(self.read_by.as_mut().poll(context));
        match wait {
            Wait::Head => self.refuse(Refusal::Slow),
            Wait::Body => return Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            Wait::Request | Wait::Nothing => self.peer_ended = true,
        }
        Poll::Ready(Ok(()))
    }
}

/// The length of an empty line at the beginning.
fn empty_line(bytes: &[u8]) -> Option<usize> {
    match bytes {
        [b'\n', ..] => Some(1),
        [b'\r', b'\n', ..] => Some(2),
        _ => None,
    }
}

fn next_phase(framing: Framing) -> Phase {
    match framing {
        Framing::Unspecified | Framing::Length(0) | Framing::Chunked(ChunkState::End) => Phase::Head { seen: 0 },
        framing => Phase::Body(framing),
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for GuardedStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            if this.cleared == 0 && !this.buffer.is_empty() {
                this.validate(context)?;
            }
            if this.cleared > 0 {
                this.pass_on(into);
                return Poll::Ready(Ok(()));
            }
            if this.peer_ended {
                std::task::ready!(this.poll_end(context));
                if this.cleared > 0 {
                    continue;
                }
                return Poll::Ready(Ok(()));
            }
            if !this.can_buffer() {
                return Poll::Pending;
            }
            // The middle of a body needs no validation, so it goes straight into hyper's buffer.
            if let Phase::Body(Framing::Length(left)) = this.phase
                && left > into.remaining() as u64
            {
                let before = into.filled().len();
                if Pin::new(&mut this.stream).poll_read(context, into)?.is_pending() {
                    return this.poll_deadline(context);
                }
                this.phase = Phase::Body(Framing::Length(left - (into.filled().len() - before) as u64));
                this.note_body_progress();
                return Poll::Ready(Ok(()));
            }
            match read_more(&mut this.stream, context, &mut this.buffer) {
                Poll::Ready(Ok(0)) => this.peer_ended = true,
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => std::task::ready!(this.poll_deadline(context))?,
            }
        }
    }
}

/// Reads once from the stream and appends the bytes to the buffer.
fn read_more<S: AsyncRead + Unpin>(
    stream: &mut S,
    context: &mut Context<'_>,
    buffer: &mut BytesMut,
) -> Poll<io::Result<usize>> {
    let mut piece = [MaybeUninit::uninit(); READ_BYTES];
    let mut read = ReadBuf::uninit(&mut piece);
    std::task::ready!(Pin::new(stream).poll_read(context, &mut read))?;
    buffer.extend_from_slice(read.filled());
    Poll::Ready(Ok(read.filled().len()))
}

impl<S: AsyncRead + AsyncWrite + Unpin> GuardedStream<S> {
    /// Turns a wait for the client into an error once it lasts too long.
    fn watch<T>(&mut self, context: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            if self.write_by.take().is_some() && self.peer_ended {
                context.waker().wake_by_ref();
            }
            return written;
        }
        let timeout = self.limits.write_timeout;
        let deadline = self.write_by.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        deadline.as_mut().poll(context).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    /// A client that has read an early status and closed may have left a part of its upload in the socket. A failed write
    /// would end the connection before that is read.
    fn pretend_if_uploading<T>(&self, written: Poll<io::Result<T>>, success: T) -> Poll<io::Result<T>> {
        match written {
            Poll::Ready(Err(_)) if self.exchange.has_long_body() && self.exchange.is_busy() => Poll::Ready(Ok(success)),
            written => written,
        }
    }

    /// Discards input until the client closes the connection or a limit is reached.
    fn poll_linger(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some((deadline, left, end)) = &mut self.linger else { return Poll::Ready(Ok(())) };
        let mut piece = [0; READ_BYTES];
        while *left > 0 && !self.peer_ended && Instant::now() < *end {
            let mut read = ReadBuf::new(&mut piece);
            match Pin::new(&mut self.stream).poll_read(context, &mut read) {
                Poll::Ready(Ok(())) if !read.filled().is_empty() => {
                    *left = left.saturating_sub(read.filled().len());
                    deadline.as_mut().reset(Instant::now() + LINGER_PAUSE);
                }
                Poll::Ready(_) => self.peer_ended = true,
                Poll::Pending => return deadline.as_mut().poll(context).map(Ok),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for GuardedStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes);
        let written = this.pretend_if_uploading(written, bytes.len());
        this.watch(context, written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(context, pieces);
        let written = this.pretend_if_uploading(written, pieces.iter().map(|piece| piece.len()).sum());
        this.watch(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = Pin::new(&mut this.stream).poll_flush(context);
        let flushed = this.pretend_if_uploading(flushed, ());
        this.watch(context, flushed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.linger.is_none() {
            std::task::ready!(Pin::new(&mut this.stream).poll_shutdown(context))?;
            let expects_more =
                this.length_unspecified || !matches!(this.phase, Phase::Head { .. }) || !this.buffer.is_empty();
            let bytes = if expects_more { LINGER_BYTES } else { 0 };
            this.linger = Some((Box::pin(tokio::time::sleep(LINGER_PAUSE)), bytes, Instant::now() + LINGER_MAX));
        }
        this.poll_linger(context)
    }
}
