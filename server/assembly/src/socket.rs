//! TCP connections and ports for the edge link, its services, MQTT, AMQP and STOMP.

use std::{
    io,
    net::SocketAddr,
    os::unix::fs::{FileTypeExt, PermissionsExt},
    path::Path,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{StreamExt, stream::unfold};
use rustix::net::sockopt;
use tidemark_link::{Incoming, Wire};
use tidemark_server::os::network::{Listener, Stream};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpStream, UnixListener, UnixStream},
};

/// The pause after a failed accept, for example when file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A socket that is reset if it is closed before its shutdown, also by the end of the process. A download that the link
/// has cut short would otherwise look complete.
struct Socket(TcpStream);

/// Lets the kernel end an idle connection a minute after its other machine has vanished.
pub(crate) fn probe_when_idle(stream: &Stream) {
    if let Stream::Tcp(socket) = stream {
        // The connection also works without these options.
        let _ = sockopt::set_socket_keepalive(socket, true)
            .and(sockopt::set_tcp_keepidle(socket, Duration::from_secs(30)))
            .and(sockopt::set_tcp_keepintvl(socket, Duration::from_secs(10)))
            .and(sockopt::set_tcp_keepcnt(socket, 3));
    }
}

/// Prepares a connection for the link.
pub(crate) fn wire(stream: Stream) -> Wire {
    let Stream::Tcp(socket) = stream else { return Box::new(stream) };
    // The connection also works without these options.
    let _ = sockopt::set_socket_linger(&socket, Some(Duration::ZERO));
    let _ = sockopt::set_socket_keepalive(&socket, true);
    Box::new(Socket(socket))
}

/// Returns the connections of a port that listens.
pub fn incoming(listener: Listener) -> Incoming {
    accepted(listener).map(|(stream, peer)| (wire(stream), peer)).boxed()
}

/// Like [`incoming`], with the sockets as they are.
pub(crate) fn accepted(listener: Listener) -> futures_util::stream::BoxStream<'static, (Stream, std::net::IpAddr)> {
    let next = |mut listener: Listener| async move {
        let mut has_warned = false;
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => return Some(((stream, peer.to_canonical()), listener)),
                Err(error) if error.kind() == io::ErrorKind::NotConnected => return None,
                Err(error) if !std::mem::replace(&mut has_warned, true) => {
                    tracing::warn!(%error, "cannot accept a connection")
                }
                Err(_) => {}
            }
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    };
    unfold(listener, next).boxed()
}

/// Returns the connections of a Unix socket for this user and its group. It replaces one that nobody listens on.
#[allow(clippy::disallowed_methods, reason = "the socket is not in a data directory")]
pub(crate) async fn unix(path: &Path) -> io::Result<impl futures_util::Stream<Item = UnixStream> + use<>> {
    if path.symlink_metadata().is_ok_and(|file| file.file_type().is_socket())
        && UnixStream::connect(path).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        std::fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o770))?;
    Ok(unfold(listener, |listener| async {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => return Some((stream, listener)),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }))
}

/// Listens on a port that was reserved for `address`.
pub fn listen(reserved: Listener, address: SocketAddr) -> io::Result<(Incoming, SocketAddr)> {
    let address = reserved.local_addr().unwrap_or(address);
    Ok((incoming(reserved.listen()?), address))
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, into)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let _ = sockopt::set_socket_linger(&self.0, None);
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
