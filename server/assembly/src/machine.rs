//! Everything that an assembly takes from the world around it.

use std::{io, net::SocketAddr, sync::Arc};

use futures_util::{FutureExt, TryFutureExt, future::BoxFuture};
use tidemark_client::{Connector, Environment};
use tidemark_link::Wire;
use tidemark_server::{
    os::{
        clock::Clock,
        disk::SharedDisk,
        network::{Listener, Stream},
        random::Random,
    },
    transport::{self, Dialer, IsBroken, TcpDialer},
};
use tidemark_store::{SharedStore, StoreConfig, StoreError};

use crate::socket;

/// The disk, the clock, the random numbers and the network. Durations and timeouts come from tokio's clock.
#[derive(Debug, Clone)]
pub struct Machine {
    /// The disk of the data directory, or `None` for the file system.
    pub disk: Option<SharedDisk>,
    /// The wall clock. The broker gives it a floor when it opens its directory.
    pub clock: Clock,
    /// The source of ids and of jitter. TLS and the logins of clients do not use it.
    pub random: Random,
    /// The network. TLS between brokers and requests to identity providers always use TCP.
    pub network: Arc<dyn Network>,
}

/// Opens ports, and connections to other brokers and clusters.
pub trait Network: Dialer {
    /// Binds a port, which may refuse connections until [`Listener::listen`] is called.
    ///
    /// # Errors
    /// The port is in use, or the address does not belong to the machine.
    fn reserve(&self, address: SocketAddr) -> io::Result<Listener>;

    /// Like [`Self::reserve`], for the address `::` without IPv4.
    ///
    /// # Errors
    /// As [`Self::reserve`].
    fn reserve_ipv6_only(&self, address: SocketAddr) -> io::Result<Listener> {
        self.reserve(address)
    }

    /// Returns the connector with which the mirror reaches its target.
    fn connector(&self) -> Connector;

    /// Checks the settings of the broker's store, without a request.
    ///
    /// # Errors
    /// The settings are wrong or incomplete.
    fn open_store(&self, config: &StoreConfig) -> Result<SharedStore, StoreError> {
        tidemark_store::open(config)
    }

    /// Opens a connection for the edge link: to the core, a proxy or a service.
    fn dial_for_link(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Wire>> {
        self.dial(host, port).map_ok(|wire| Box::new(wire) as Wire).boxed()
    }
}

#[deny(clippy::missing_trait_methods)]
impl Network for TcpDialer {
    fn reserve_ipv6_only(&self, address: SocketAddr) -> io::Result<Listener> {
        Listener::reserve_for(address, true)
    }

    fn reserve(&self, address: SocketAddr) -> io::Result<Listener> {
        Listener::reserve(address)
    }

    fn connector(&self) -> Connector {
        Connector::tcp()
    }

    fn dial_for_link(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Wire>> {
        Box::pin(async move { Stream::connect(&host, port).await.map(socket::wire) })
    }

    fn open_store(&self, config: &StoreConfig) -> Result<SharedStore, StoreError> {
        tidemark_store::open(config)
    }
}

impl Machine {
    /// The machine on which the program runs.
    pub fn real() -> Self {
        Self { disk: None, clock: Clock::system(), random: Random::os(), network: Arc::new(TcpDialer) }
    }

    /// Returns the clock and the random numbers for clients.
    #[doc(hidden)]
    pub fn environment(&self) -> Environment {
        let clock = self.clock.clone();
        Environment::new(move || clock.wall_ms(), self.random.clone())
    }
}

impl Machine {
    /// Returns the real machine with a network that only notes the ports, so that a running broker keeps them.
    pub(super) fn without_ports() -> Self {
        Self { network: Arc::new(NotedPorts::default()), ..Self::real() }
    }
}

#[derive(Debug, Default)]
struct NotedPorts(tidemark_system::Mutex<Vec<SocketAddr>>);

#[deny(clippy::missing_trait_methods)]
impl Dialer for NotedPorts {
    fn dial(&self, _: String, _: u16) -> BoxFuture<'static, io::Result<Box<dyn transport::Wire>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn dial_broker(
        &self,
        host: String,
        port: u16,
        _: IsBroken,
    ) -> BoxFuture<'static, io::Result<Box<dyn transport::Wire>>> {
        self.dial(host, port)
    }
}

#[deny(clippy::missing_trait_methods)]
impl Network for NotedPorts {
    fn reserve_ipv6_only(&self, _: SocketAddr) -> io::Result<Listener> {
        Ok(tidemark_server::os::network::in_process().0)
    }

    fn reserve(&self, address: SocketAddr) -> io::Result<Listener> {
        let mut taken = self.0.lock();
        let overlaps = |other: &SocketAddr| {
            other.ip() == address.ip() || other.ip().is_unspecified() || address.ip().is_unspecified()
        };
        if address.port() != 0 && taken.iter().any(|other| other.port() == address.port() && overlaps(other)) {
            return Err(io::Error::other("another setting has the same port"));
        }
        taken.push(address);
        Ok(tidemark_server::os::network::in_process().0)
    }

    fn connector(&self) -> Connector {
        Connector::default()
    }

    fn open_store(&self, config: &StoreConfig) -> Result<SharedStore, StoreError> {
        tidemark_store::open(config)
    }

    fn dial_for_link(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Wire>> {
        self.dial(host, port).map_ok(|wire| Box::new(wire) as Wire).boxed()
    }
}
