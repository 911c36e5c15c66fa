//! Where the connections of clients come from.

use std::{
    io,
    net::{IpAddr, Ipv4Addr},
};

use tokio::{
    io::DuplexStream,
    net::{TcpListener, TcpStream},
    sync::mpsc,
};

/// A source of connections.
#[derive(Debug)]
#[non_exhaustive]
pub enum Port {
    /// A TCP port.
    Tcp(TcpListener),
    /// Connections inside the process, as a simulation makes them. They count as local, and never use TLS.
    InProcess(mpsc::Receiver<DuplexStream>),
}

/// An accepted connection.
pub(super) enum Socket {
    Tcp(TcpStream),
    InProcess(DuplexStream),
}

impl Port {
    /// Waits for a connection, and returns it with the client's address.
    pub(super) async fn accept(&mut self) -> io::Result<(Socket, IpAddr)> {
        match self {
            Self::Tcp(listener) => listener.accept().await.map(|(stream, peer)| (Socket::Tcp(stream), peer.ip())),
            Self::InProcess(streams) => match streams.recv().await {
                Some(stream) => Ok((Socket::InProcess(stream), Ipv4Addr::LOCALHOST.into())),
                None => std::future::pending().await,
            },
        }
    }
}
