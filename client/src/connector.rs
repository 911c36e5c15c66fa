//! Opens streams to brokers, over TCP or through a function that the caller provides.

use std::{fmt, future::Future, io, pin::Pin, sync::Arc};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

use crate::{Security, connection::HiddenBytes};

/// The kernel takes no more bytes while it has this many that it has not sent. It would otherwise take megabytes, and a
/// slow link would look like a dead one until they are sent.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 32 << 10;

/// The byte stream of a connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

type ConnectFuture = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// Opens streams to brokers by their `host:port`. Clones share their state.
#[derive(Clone)]
pub struct Connector {
    open: Arc<dyn Fn(String) -> ConnectFuture + Send + Sync>,
    /// Applied to each stream by `Connection::open`.
    pub(crate) security: Security,
    /// Set by [`ClientConfig::for_slow_link`](crate::ClientConfig::for_slow_link).
    pub(crate) hidden_bytes: Option<Arc<HiddenBytes>>,
}

impl Connector {
    /// Plain TCP with TCP_NODELAY.
    #[allow(clippy::disallowed_methods, reason = "this is the only place where the client makes this call")]
    pub fn tcp() -> Self {
        Self::new(|address| async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            // Some sandboxes lack the option, and the connection works without it.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
            Ok(stream)
        })
    }

    /// Opens streams with a closure that receives the broker's `host:port`. For a single broker in the same process,
    /// the closure can ignore the address. For more brokers, see [`Self::only_for`].
    ///
    /// ```
    /// use tidemark_client::Connector;
    /// let (to_broker, mut accepts) = tokio::sync::mpsc::channel::<tokio::io::DuplexStream>(16);
    /// let connector = Connector::new(move |_address| {
    ///     let to_broker = to_broker.clone();
    ///     async move {
    ///         let (ours, theirs) = tokio::io::duplex(64 * 1024);
    ///         to_broker.send(theirs).await.map_err(|_| std::io::ErrorKind::ConnectionRefused)?;
    ///         Ok(ours)
    ///     }
    /// });
    /// ```
    pub fn new<O, F, S>(open: O) -> Self
    where
        O: Fn(String) -> F + Send + Sync + 'static,
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: Stream + 'static,
    {
        let open = move |address| -> ConnectFuture {
            let opening = open(address);
            Box::pin(async move { Ok(Box::new(opening.await?) as Box<dyn Stream>) })
        };
        Self { open: Arc::new(open), security: Security::default(), hidden_bytes: None }
    }

    /// Uses this connector for the given addresses, and plain TCP for all others.
    #[must_use]
    pub fn only_for(self, addresses: impl IntoIterator<Item = String>) -> Self {
        let (tcp, addresses) = (Self::tcp(), addresses.into_iter().collect::<Vec<_>>());
        let (security, hidden_bytes) = (self.security.clone(), self.hidden_bytes.clone());
        let open = move |address| {
            let connector = if addresses.contains(&address) { &self } else { &tcp };
            (connector.open)(address)
        };
        Self { open: Arc::new(open), security, hidden_bytes }
    }

    /// Opens a stream.
    pub(crate) async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        (self.open)(address.to_owned()).await
    }
}

impl Default for Connector {
    fn default() -> Self {
        Self::tcp()
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("security", &self.security).finish_non_exhaustive()
    }
}
