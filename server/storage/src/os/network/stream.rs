//! A byte stream that can also send file ranges directly from the page cache.

use std::{
    io::{self, IoSlice},
    net::IpAddr,
    os::fd::AsFd,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::BytesMut;
use futures_util::FutureExt;
use tidemark_system::memory::{self, Pool};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, Interest, ReadBuf},
    net::{TcpStream, lookup_host},
};

use super::tls::TlsStream;
use crate::os::{disk::File, platform::calls};

/// The size of the copy buffer for streams that cannot use sendfile.
const COPY_BYTES: usize = 128 * 1024;
/// The most that one sendfile call may move: larger slices cost more CPU per byte (measured: 0.25 against 0.5 s/GB).
const SENDFILE_BYTES: usize = 64 * 1024;

/// Resolves a host name or an IP address.
///
/// # Errors
/// The lookup failed.
pub async fn addresses_of(host: &str) -> io::Result<Vec<IpAddr>> {
    let found = lookup_host((host.trim_matches(['[', ']']), 0)).await?;
    Ok(found.map(|address| address.ip()).collect())
}

#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub(super) async fn connect_tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A connection.
#[derive(Debug)]
pub enum Stream {
    /// Over TCP, with Nagle's algorithm off.
    Tcp(TcpStream),
    /// TLS over TCP. The state is boxed, so that plaintext connections do not pay for its size.
    Tls(Box<TlsStream>),
    /// Inside the process.
    InProcess(DuplexStream),
}

impl Stream {
    /// Opens a TCP connection, trying every address of the host.
    ///
    /// # Errors
    /// The lookup failed, or no address accepted the connection.
    pub async fn connect(host: &str, port: u16) -> io::Result<Self> {
        connect_tcp(host, port).await.map(Self::Tcp)
    }

    /// Returns the TLS session, if the connection has one.
    pub fn tls(&self) -> Option<&TlsStream> {
        if let Self::Tls(stream) = self { Some(stream) } else { None }
    }

    /// Closes the connection. A TLS peer gets a close_notify alert if the socket accepts it without waiting.
    pub fn close(mut self) {
        if self.tls().is_some() {
            let _ = self.shutdown().now_or_never();
        }
    }

    /// Makes the kernel discard the unsent bytes when the connection closes.
    #[doc(hidden)]
    pub fn reset_on_close(&self) {
        let socket = match self {
            Self::Tcp(socket) => socket,
            Self::Tls(stream) => stream.socket(),
            Self::InProcess(_) => return,
        };
        // This fails only if the connection has ended already.
        let _ = rustix::net::sockopt::set_socket_linger(socket, Some(std::time::Duration::ZERO));
    }

    /// Waits until a plain TCP stream is readable, without holding a buffer. Other streams return at once.
    ///
    /// # Errors
    /// The socket failed.
    pub async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.readable().await,
            Self::Tls(_) | Self::InProcess(_) => Ok(()),
        }
    }

    /// Reads up to `max` bytes into the spare capacity of `buf`. Returns 0 at the end of the stream.
    ///
    /// # Errors
    /// The socket failed.
    pub async fn read_some(&mut self, buf: &mut BytesMut, max: usize) -> io::Result<usize> {
        let mut limited = bytes::BufMut::limit(buf, max);
        self.read_buf(&mut limited).await
    }

    /// Reads up to `max` bytes and returns 0 at the end of the stream. Over TCP and TLS, an empty `buf` is allocated
    /// only when data is available. The method is cancellation safe.
    ///
    /// # Errors
    /// The socket failed.
    pub async fn read_fresh(&mut self, buf: &mut BytesMut, max: usize) -> io::Result<usize> {
        if let Self::Tls(stream) = self {
            return stream.read_fresh(buf, max).await;
        }
        loop {
            self.readable().await?;
            let fresh = buf.is_empty() && buf.capacity() < max;
            buf.reserve(max);
            let Self::Tcp(stream) = self else { return self.read_some(buf, max).await };
            match stream.try_read_buf(&mut bytes::BufMut::limit(&mut *buf, max)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if fresh {
                        *buf = BytesMut::new();
                    }
                }
                read => return read,
            }
        }
    }

    /// Sets TCP_CORK. While it is on, buffers and file ranges are combined into full packets, so the end of a response
    /// wakes the peer only once.
    ///
    /// # Errors
    /// The socket failed.
    pub fn hold(&self, on: bool) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => calls().cork(stream.as_fd(), on),
            Self::Tls(stream) => calls().cork(stream.socket().as_fd(), on),
            Self::InProcess(_) => Ok(()),
        }
    }

    /// Writes all parts. `more` tells the kernel that a file range follows, so it may delay a partial packet.
    ///
    /// # Errors
    /// The socket failed.
    pub async fn write_parts(&mut self, parts: &mut [IoSlice<'_>], more: bool) -> io::Result<()> {
        let mut rest = parts;
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            let written = match self {
                Self::Tcp(stream) if more => {
                    stream.async_io(Interest::WRITABLE, || calls().send_before_more(stream.as_fd(), &rest[0])).await?
                }
                _ => self.write_vectored(rest).await?,
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            IoSlice::advance_slices(&mut rest, written);
        }
        self.flush().await
    }

    /// Sends `len` bytes of a file, with sendfile on plain TCP and by copying otherwise.
    ///
    /// # Errors
    /// The socket or the file failed, or the file is too short (`UnexpectedEof`). The connection must then be closed.
    pub async fn send_file(&mut self, file: &dyn File, mut offset: u64, mut len: usize) -> io::Result<()> {
        if let (Self::Tcp(stream), Some(fd)) = (&*self, file.as_fd()) {
            while len > 0 {
                let chunk = len.min(SENDFILE_BYTES);
                let call = || calls().send_file(stream.as_fd(), fd, offset, chunk);
                match stream.async_io(Interest::WRITABLE, call).await? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    sent => (offset, len) = (offset + sent as u64, len - sent),
                }
            }
            return Ok(());
        }
        let mut buf = vec![0; len.min(COPY_BYTES).min(memory::share(Pool::Connection))];
        while len > 0 {
            let chunk = len.min(buf.len());
            file.read_exact_at(&mut buf[..chunk], offset)?;
            self.write_all(&buf[..chunk]).await?;
            offset += chunk as u64;
            len -= chunk;
        }
        self.flush().await
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => stream.pinned().poll_read(cx, buf),
            Self::InProcess(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(stream) => stream.pinned().poll_write(cx, bytes),
            Self::InProcess(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Tls(stream) => stream.pinned().poll_write_vectored(cx, parts),
            Self::InProcess(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => stream.pinned().poll_flush(cx),
            Self::InProcess(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => stream.pinned().poll_shutdown(cx),
            Self::InProcess(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
