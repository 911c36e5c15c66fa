//! A stream that fails when something outside it says so, because a frozen machine or a cut link closes no connection.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// `None` once it has resolved.
type Interruption = Option<Shared<BoxFuture<'static, ()>>>;

/// Reads and writes that would wait fail instead, once a future has resolved.
#[derive(Debug)]
pub struct Interruptible<S> {
    stream: S,
    cause: &'static str,
    /// Two tasks may use the two directions.
    of_reads: Interruption,
    of_writes: Interruption,
}

impl<S> Interruptible<S> {
    /// `cause` is the text of the error.
    pub fn new(stream: S, interruption: impl Future<Output = ()> + Send + 'static, cause: &'static str) -> Self {
        let interruption = Some(interruption.boxed().shared());
        Self { stream, cause, of_reads: interruption.clone(), of_writes: interruption }
    }
}

fn interrupt<T>(
    polled: Poll<io::Result<T>>,
    interruption: &mut Interruption,
    cause: &'static str,
    cx: &mut Context<'_>,
) -> Poll<io::Result<T>> {
    if polled.is_ready() || interruption.as_mut().is_some_and(|future| future.poll_unpin(cx).is_pending()) {
        return polled;
    }
    *interruption = None;
    Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, cause)))
}

impl<S: AsyncRead + Unpin> AsyncRead for Interruptible<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, cause, of_reads, .. } = self.get_mut();
        interrupt(Pin::new(stream).poll_read(cx, buf), of_reads, cause, cx)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Interruptible<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { stream, cause, of_writes, .. } = self.get_mut();
        interrupt(Pin::new(stream).poll_write(cx, bytes), of_writes, cause, cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, cause, of_writes, .. } = self.get_mut();
        interrupt(Pin::new(stream).poll_write_vectored(cx, parts), of_writes, cause, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, cause, of_writes, .. } = self.get_mut();
        interrupt(Pin::new(stream).poll_flush(cx), of_writes, cause, cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, cause, of_writes, .. } = self.get_mut();
        interrupt(Pin::new(stream).poll_shutdown(cx), of_writes, cause, cx)
    }
}
