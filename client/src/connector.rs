//! Opens streams to brokers, over TCP or through a function that the caller provides.

use std::{fmt, future::Future, io, pin::Pin, sync::Arc};

use tidemark_system::Environment;

use crate::{
    Security,
    hidden_bytes::HiddenBytes,
    stream::{self, Stream},
    turns::Pace,
    wire::direct::DirectWrites,
};

type ConnectFuture = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// Opens streams to brokers by their `host:port`. Clones share their state.
#[derive(Clone)]
pub struct Connector {
    open: Arc<dyn Fn(String) -> ConnectFuture + Send + Sync>,
    /// Applied to each stream by `Connection::open`.
    pub(crate) security: Security,
    /// Set by [`ClientConfig::for_slow_link`](crate::ClientConfig::for_slow_link).
    pub(crate) hidden_bytes: Option<Arc<HiddenBytes>>,
    /// Set by [`ClientConfig::with_environment`](crate::ClientConfig::with_environment).
    pub(crate) environment: Environment,
    pub(crate) direct_writes: Option<Arc<dyn DirectWrites>>,
    pub(crate) has_own_broker: bool,
    pub(crate) is_for_own_requests: bool,
    pub(crate) pace: Pace,
}

impl Connector {
    /// Plain TCP with TCP_NODELAY.
    pub fn tcp() -> Self {
        Self::new(stream::tcp)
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
        Self {
            open: Arc::new(open),
            security: Security::default(),
            hidden_bytes: None,
            environment: Environment::default(),
            direct_writes: None,
            has_own_broker: false,
            is_for_own_requests: false,
            pace: Pace::AtOnce,
        }
    }

    /// Lets producers hand their batches to the broker in this process, for the partitions that it leads.
    #[must_use]
    pub fn with_direct_writes(self, writes: Arc<dyn DirectWrites>) -> Self {
        Self { direct_writes: Some(writes), ..self }
    }

    /// Declares that all streams pass through the bootstrap broker, which ends those to a broker that fails. The client then
    /// takes its metadata from there alone.
    #[doc(hidden)]
    #[must_use]
    pub fn through_own_broker(self) -> Self {
        Self { has_own_broker: true, ..self }
    }

    /// Declares that the streams lead to Tidemark's brokers. A new connection then asks for the versions of their own
    /// requests together with Kafka's, which saves a round trip.
    #[doc(hidden)]
    #[must_use]
    pub fn for_own_requests(self) -> Self {
        Self { is_for_own_requests: true, ..self }
    }

    /// Lets large responses take turns with those of the other clients in this process. A slow link would hold these up.
    #[doc(hidden)]
    #[must_use]
    pub fn taking_turns(self) -> Self {
        Self { pace: Pace::InTurn, ..self }
    }

    /// Uses this connector for the given addresses, and plain TCP for all others.
    #[must_use]
    pub fn only_for(self, addresses: impl IntoIterator<Item = String>) -> Self {
        let (tcp, addresses) = (Self::tcp(), addresses.into_iter().collect::<Vec<_>>());
        let settings = self.clone();
        let open = move |address| {
            let connector = if addresses.contains(&address) { &self } else { &tcp };
            (connector.open)(address)
        };
        Self { open: Arc::new(open), ..settings }
    }

    /// Opens a stream.
    pub(crate) async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        (self.open)(address.to_owned()).await
    }
}

impl Security {
    /// Opens a stream to `address` (`host:port`) for any protocol, and does not log in. The caller limits the duration.
    ///
    /// # Errors
    /// The connection or the handshake fails.
    pub async fn open(&self, connector: &Connector, address: &str) -> io::Result<Box<dyn Stream>> {
        let stream = connector.connect(address).await?;
        let Some(tls) = &self.tls else { return Ok(stream) };
        tls.encrypt(address, stream).await
    }

    /// Connects to `address` (`host:port`), and returns the server's verified certificate in DER. Returns `None`
    /// without TLS. The caller limits the duration.
    ///
    /// # Errors
    /// The connection or the handshake fails.
    pub async fn server_certificate(&self, connector: &Connector, address: &str) -> io::Result<Option<Vec<u8>>> {
        let Some(tls) = &self.tls else { return Ok(None) };
        tls.certificate_of(address, connector.connect(address).await?).await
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
