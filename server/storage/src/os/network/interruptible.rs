//! A stream that fails when something outside it says so, because a frozen machine or a cut link closes no connection.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use tidemark_system::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

type Interruption = Shared<BoxFuture<'static, ()>>;

/// Reads and writes that would wait fail instead, once a future has resolved. That also closes the stream.
#[derive(Debug)]
pub struct Interruptible<S> {
    stream: Arc<Mutex<Option<S>>>,
    cause: &'static str,
    /// There is one for each direction, because two tasks may use them.
    interruptions: [Interruption; 2],
}

/// Closes an interrupted stream that nobody is polling.
#[derive(Debug)]
pub struct Closer<S>(Weak<Mutex<Option<S>>>);

impl<S> Closer<S> {
    /// Whether the stream still exists.
    pub fn is_needed(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// This wakes no task, because the interruption does.
    pub fn close(&self) {
        self.0.upgrade().inspect(|stream| *stream.lock() = None);
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

impl<S> Interruptible<S> {
    /// `cause` is the text of the error.
    pub fn new(stream: S, interruption: impl Future<Output = ()> + Send + 'static, cause: &'static str) -> Self {
        let interruption = interruption.boxed().shared();
        Self { stream: Arc::new(Mutex::new(Some(stream))), cause, interruptions: [interruption.clone(), interruption] }
    }

    /// Returns a handle that does not keep the stream open.
    pub fn closer(&self) -> Closer<S> {
        Closer(Arc::downgrade(&self.stream))
    }
}

impl<S: Unpin> Interruptible<S> {
    fn poll<T>(
        &mut self,
        direction: Direction,
        cx: &mut Context<'_>,
        call: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut open = self.stream.lock();
        if let Some(stream) = &mut *open {
            let polled = call(Pin::new(stream), cx);
            if polled.is_ready() || self.interruptions[direction as usize].poll_unpin(cx).is_pending() {
                return polled;
            }
        }
        *open = None;
        Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, self.cause)))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Interruptible<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(Direction::Read, cx, |stream, cx| stream.poll_read(cx, buf))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Interruptible<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll(Direction::Write, cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll(Direction::Write, cx, |stream, cx| stream.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.lock().as_ref().is_some_and(S::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(Direction::Write, cx, |stream, cx| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(Direction::Write, cx, |stream, cx| stream.poll_shutdown(cx))
    }
}
