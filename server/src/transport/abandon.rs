//! Discards the unsent bytes of a connection that the view has given up.
//!
//! The kernel would deliver them when the link works again. By then the request has been repeated on a detour, and the late
//! copy could undo what has followed it, such as a newer commit of an offset.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::os::network::Stream;

/// Tells whether the way of a connection has broken.
#[doc(hidden)]
pub type IsBroken = Box<dyn Fn() -> bool + Send>;

/// A stream that is reset if its way is broken when it is dropped.
pub(super) struct Abandonable {
    pub stream: Stream,
    pub is_broken: IsBroken,
}

impl Drop for Abandonable {
    fn drop(&mut self) {
        if (self.is_broken)() {
            self.stream.reset_on_close();
        }
    }
}

impl AsyncRead for Abandonable {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for Abandonable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use crate::{
        os::network::Listener,
        transport::{Dialer, TcpDialer},
    };

    #[tokio::test]
    async fn only_a_broken_way_loses_the_bytes_that_wait_in_the_kernel() {
        let mut listener = Listener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = listener.local_addr().unwrap().port();
        for is_broken in [false, true] {
            let dialed = TcpDialer.dial_broker("127.0.0.1".to_owned(), port, Box::new(move || is_broken));
            let (mut ours, (mut theirs, _)) = (dialed.await.unwrap(), listener.accept().await.unwrap());
            let mut written = ours.write(&[0]).await.unwrap();
            while let Some(count) = tokio::task::unconstrained(ours.write(&[0; 65_536])).now_or_never() {
                written += count.unwrap();
            }
            drop(ours);
            let mut arrived = Vec::new();
            let ended = theirs.read_to_end(&mut arrived).await;
            assert_eq!((ended.is_err(), arrived.len() < written), (is_broken, is_broken));
        }
    }
}
