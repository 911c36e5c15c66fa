//! A read buffer between the socket and rustls, which reads only 4 KiB at a time.
//!
//! Without it a request of 1 MiB would take 256 system calls. The buffer is freed whenever the socket has no data.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::revocation::RevocationWatch;

const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct ReadAhead {
    pub(super) socket: TcpStream,
    buffer: BytesMut,
    pub(super) watch: Option<RevocationWatch>,
}

impl ReadAhead {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self { socket, buffer: BytesMut::new(), watch: None }
    }

    fn check_peer(&mut self) -> io::Result<()> {
        self.watch.as_mut().map_or(Ok(()), RevocationWatch::check)
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_peer()?;
        let Self { socket, buffer, .. } = self.get_mut();
        while buffer.is_empty() {
            ready!(socket.poll_read_ready(cx))?;
            buffer.reserve(BUFFER_BYTES);
            match socket.try_read_buf(buffer) {
                Ok(_) => break,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => *buffer = BytesMut::new(),
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        let len = buffer.len().min(out.remaining());
        out.put_slice(&buffer[..len]);
        buffer.advance(len);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_peer()?;
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_peer()?;
        Pin::new(&mut self.socket).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
