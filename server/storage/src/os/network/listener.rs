//! Listeners for TCP and for connections inside the process.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use tidemark_system::memory::{self, Pool};
use tokio::{
    io::DuplexStream,
    net::{TcpListener, TcpSocket},
    sync::{mpsc, watch},
};

use super::Stream;

/// Connections the kernel may hold before they are accepted. Linux reduces it to `net.core.somaxconn`. A device that
/// finds no room waits a second or more before it tries again.
const BACKLOG: u32 = 16_384;
/// In-process connections that may wait to be accepted.
const IN_PROCESS_BACKLOG: usize = 64;

/// A source of connections.
#[derive(Debug)]
pub enum Listener {
    /// A TCP port.
    Tcp(TcpListener),
    /// A bound TCP port that refuses connections until [`Listener::listen`] is called.
    Reserved(TcpSocket),
    /// Connections made inside this process.
    InProcess(mpsc::Receiver<DuplexStream>),
}

/// Opens connections to an in-process listener; clones share it.
#[derive(Debug, Clone)]
pub struct InProcessConnector(mpsc::Sender<DuplexStream>);

/// Resolves the host of a listener. An empty one stands for all addresses of IPv4 and IPv6, as in Kafka.
///
/// # Errors
/// The host has no address.
pub fn address_to_bind(host: &str, port: u16) -> io::Result<SocketAddr> {
    if host.is_empty() {
        let all: IpAddr = if TcpSocket::new_v6().is_ok() {
            std::net::Ipv6Addr::UNSPECIFIED.into()
        } else {
            Ipv4Addr::UNSPECIFIED.into()
        };
        return Ok((all, port).into());
    }
    // Many machines list ::1 first for localhost, but the default of clients is 127.0.0.1.
    let addresses = std::net::ToSocketAddrs::to_socket_addrs(&(host, port))?;
    addresses
        .min_by_key(|address| address.is_ipv6() && address.ip().is_loopback())
        .ok_or_else(|| io::Error::other("the host has no address"))
}

/// Returns a listener without a port and its connector.
pub fn in_process() -> (Listener, InProcessConnector) {
    let (sender, receiver) = mpsc::channel(IN_PROCESS_BACKLOG);
    (Listener::InProcess(receiver), InProcessConnector(sender))
}

/// Returns the port that a local cluster should bind as its `place`th: 0 for any, unless a test has reserved some.
#[doc(hidden)]
pub fn port_to_try(place: u16) -> u16 {
    let first = cfg!(feature = "test-hooks").then(|| std::env::var("TIDEMARK_TEST_PORTS").ok()?.parse::<u16>().ok());
    first.flatten().map_or(0, |first| first + place)
}

/// Returns the two ends of a connection inside the process.
pub fn in_process_pair() -> (DuplexStream, DuplexStream) {
    tokio::io::duplex(memory::share(Pool::Connection))
}

impl InProcessConnector {
    /// Opens a connection.
    ///
    /// # Errors
    /// `ConnectionRefused` if the listener has been dropped.
    pub async fn connect(&self) -> io::Result<DuplexStream> {
        let (ours, theirs) = in_process_pair();
        self.0.send(theirs).await.map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused))?;
        Ok(ours)
    }
}

impl Listener {
    /// Opens a TCP port. Port 0 picks a free one.
    ///
    /// # Errors
    /// The port is in use, or the address does not belong to this machine.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        Self::reserve(address)?.listen()
    }

    /// Binds a TCP port but refuses connections until [`Self::listen`] is called. A refused client tries another
    /// broker, whereas one in the kernel's backlog would keep waiting.
    ///
    /// # Errors
    /// The same as for [`Self::bind`].
    pub fn reserve(address: SocketAddr) -> io::Result<Self> {
        Self::reserve_for(address, false)
    }

    /// Like [`Self::reserve`], where the address `::` may leave IPv4 to another socket.
    ///
    /// # Errors
    /// The same as for [`Self::bind`].
    pub fn reserve_for(address: SocketAddr, is_ipv6_only: bool) -> io::Result<Self> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        if address.ip() == std::net::Ipv6Addr::UNSPECIFIED {
            rustix::net::sockopt::set_ipv6_v6only(&socket, is_ipv6_only)?;
        }
        // With SO_REUSEADDR, two sockets that are not listening yet could get the same free port.
        socket.set_reuseaddr(address.port() != 0)?;
        socket.bind(address)?;
        // Connections inherit the option, so another process can bind the port as soon as they have closed.
        socket.set_reuseaddr(true)?;
        Ok(Self::Reserved(socket))
    }

    /// Starts to accept connections.
    ///
    /// # Errors
    /// Another process has taken the port in the meantime.
    pub fn listen(self) -> io::Result<Self> {
        match self {
            Self::Reserved(socket) => Ok(Self::Tcp(socket.listen(BACKLOG)?)),
            listening => Ok(listening),
        }
    }

    /// Returns the bound address, or `None` for an in-process listener.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.local_addr().ok(),
            Self::Reserved(socket) => socket.local_addr().ok(),
            Self::InProcess(_) => None,
        }
    }

    /// Accepts a connection. Returns `None` if `shutdown` is true, its sender is dropped, or the listener is closed.
    pub async fn accept_until(&mut self, shutdown: &mut watch::Receiver<bool>) -> Option<io::Result<(Stream, IpAddr)>> {
        tokio::select! {
            biased;
            // A dropped sender also means shutdown.
            _ = shutdown.wait_for(|shutdown| *shutdown) => None,
            accepted = self.accept() => match accepted {
                Err(error) if error.kind() == io::ErrorKind::NotConnected => None,
                accepted => Some(accepted),
            },
        }
    }

    /// Accepts a connection and returns it with the peer's address.
    ///
    /// # Errors
    /// `NotConnected` if the listener is closed. After any other error the caller can try again.
    pub async fn accept(&mut self) -> io::Result<(Stream, IpAddr)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                stream.set_nodelay(true)?;
                Ok((Stream::Tcp(stream), peer.ip().to_canonical()))
            }
            Self::Reserved(_) => Err(io::ErrorKind::NotConnected.into()),
            Self::InProcess(receiver) => match receiver.recv().await {
                Some(stream) => Ok((Stream::InProcess(stream), Ipv4Addr::LOCALHOST.into())),
                None => Err(io::ErrorKind::NotConnected.into()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reserved_port_is_taken_and_refuses_until_it_listens() {
        let reserved = Listener::reserve("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = reserved.local_addr().unwrap();
        let refused = Stream::connect("127.0.0.1", address.port()).await;
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        let mut listening = reserved.listen().unwrap();
        assert_eq!(listening.local_addr(), Some(address));
        assert_eq!(Listener::reserve(address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let ours = Stream::connect("127.0.0.1", address.port()).await.unwrap();
        let (theirs, _) = listening.accept().await.unwrap();
        // The port can be bound again while old connections are still closing.
        drop((listening, theirs));
        let again = Listener::bind(address).unwrap();
        assert_eq!(again.local_addr(), Some(address));
        drop(ours);
    }
}
