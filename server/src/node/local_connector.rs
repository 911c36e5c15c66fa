//! Connects the clients inside this process, such as the HTTP bridge, to any broker as a given principal.
//!
//! These clients hold no credentials. They reach this broker through memory and other brokers through a tunnel on the
//! port for brokers, where this broker vouches for the principal. A tunnel starts with this header:
//!
//! ```text
//! target u8 | client address as IPv6 16 | length of the principal u16 | principal
//! ```
//!
//! For a forwarded port, a second such text follows, with a line `ID PORT HOST` for each broker.

use std::{
    io,
    net::{IpAddr, Ipv6Addr},
    sync::{Arc, OnceLock},
    time::Duration,
};

use tidemark_wire::direct::DirectWrites;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::{mpsc, watch},
    time::timeout,
};

use crate::{
    api::{BrokerServices, ConnectionInfo, ForwardedPort},
    auth::Principal,
    metadata::Broker,
    net::{Net, TrustedConnection, direct::DirectClient},
    os::network::{Interruptible, Stream, in_process_pair},
    transport::{Dialer, GIVEN_UP, Transport, Wire},
};

/// The bootstrap address under which a [`LocalConnector`] reaches its own broker.
pub const LOCAL_BOOTSTRAP: &str = "broker:9092";

const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const TARGET_BROKER: u8 = 0;
const TARGET_BRIDGE: u8 = 1;
/// Only the edge link uses these two, and it waits for level 1 of `tidemark.version`.
const TARGET_LINK: u8 = 2;
const TARGET_FORWARDED_PORT: u8 = 3;
/// The router of unstored messages waits for level 2.
const TARGET_ROUTER: u8 = 4;

/// A connection for the HTTP bridge, with the principal and the address of the original client.
pub type BridgeStream = (Box<dyn Wire>, Principal, IpAddr);

/// Opens connections that need no login. Clones share their state.
#[derive(Debug, Clone)]
pub struct LocalConnector {
    pub(super) broker: Arc<BrokerServices>,
    pub(super) dialer: Arc<dyn Dialer>,
    pub(super) net: Arc<Net>,
    pub(super) shutdown: watch::Receiver<bool>,
    pub(super) transport: Option<Arc<Transport>>,
    pub(super) to_broker: mpsc::Sender<TrustedConnection>,
    pub(super) to_bridge: mpsc::Sender<BridgeStream>,
    pub(super) to_link: Arc<OnceLock<mpsc::Sender<Stream>>>,
    pub(super) to_router: Arc<OnceLock<mpsc::Sender<Stream>>>,
}

impl LocalConnector {
    /// Returns the way by which a client writes to this broker without a connection.
    pub fn direct_writes(&self, client_id: &str, principal: Principal, client: IpAddr) -> Arc<dyn DirectWrites> {
        Arc::new(DirectClient {
            net: self.net.clone(),
            broker_id: self.broker.node_id,
            info: Arc::new(ConnectionInfo::new(Arc::default(), 0, client).with_principal(principal)),
            client_id: client_id.to_owned().into(),
            shutdown: self.shutdown.clone(),
        })
    }
    /// Opens a Kafka connection. `address` is [`LOCAL_BOOTSTRAP`] or an address from a response on such a connection.
    ///
    /// # Errors
    /// No broker has this address, or the broker is unreachable.
    pub async fn connect(&self, address: &str, principal: Principal, client: IpAddr) -> io::Result<Box<dyn Wire>> {
        self.connect_forwarded(address, principal, client, Vec::new()).await
    }

    /// Like [`Self::connect`]. If `ports` is not empty, responses name these in place of the brokers' addresses.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_forwarded(
        &self,
        address: &str,
        principal: Principal,
        client: IpAddr,
        ports: Vec<ForwardedPort>,
    ) -> io::Result<Box<dyn Wire>> {
        let target = if ports.is_empty() { TARGET_BROKER } else { TARGET_FORWARDED_PORT };
        let (image, own_id) = (self.broker.controller.image(), self.broker.node_id);
        let matches = |broker: &&Broker| address.replace(['[', ']'], "") == format!("{}:{}", broker.host, broker.port);
        if address == LOCAL_BOOTSTRAP || image.broker(own_id).filter(matches).is_some() {
            return self.open(own_id, target, principal, client, ports).await;
        }
        let other = image.brokers().filter(matches).min_by_key(|broker| broker.fenced);
        let other =
            other.ok_or_else(|| io::Error::other(format!("no broker of this cluster has the address {address}")))?;
        let has_identity =
            self.broker.config.authorizer.is_some() || !(principal.is_broker() || principal == Principal::anonymous());
        // The view knows only the way to the port for brokers.
        let liveness = self.broker.controller.liveness();
        if other.listeners.is_empty() && !has_identity && !liveness.view().is_active() {
            // The plaintext listener also works with an older broker that has no tunnels. The connection may outlast the upgrade
            // that begins the pings.
            let stream = self.dialer.dial(other.host.clone(), other.port).await?;
            return Ok(Box::new(Interruptible::new(stream, liveness.until_given_up(other.id), GIVEN_UP)));
        }
        self.open(other.id, target, principal, client, ports).await
    }

    /// Opens a connection to the HTTP bridge of a broker. It closes at once if that broker runs no bridge.
    ///
    /// # Errors
    /// The broker is unknown or unreachable.
    pub async fn connect_bridge(
        &self,
        node_id: i32,
        principal: Principal,
        client: IpAddr,
    ) -> io::Result<Box<dyn Wire>> {
        self.open(node_id, TARGET_BRIDGE, principal, client, Vec::new()).await
    }

    /// Opens a connection to the edge link of a broker. It closes at once if that broker runs none.
    ///
    /// # Errors
    /// The broker is unknown or unreachable.
    pub async fn connect_link(&self, node_id: i32) -> io::Result<Box<dyn Wire>> {
        self.open(node_id, TARGET_LINK, Principal::broker(), Ipv6Addr::LOCALHOST.into(), Vec::new()).await
    }

    /// Opens a connection to the router of unstored messages in another broker.
    ///
    /// # Errors
    /// The broker is unknown or unreachable.
    pub async fn connect_router(&self, node_id: i32) -> io::Result<Box<dyn Wire>> {
        self.open(node_id, TARGET_ROUTER, Principal::broker(), Ipv6Addr::LOCALHOST.into(), Vec::new()).await
    }

    /// Begins to accept such connections. Later calls return a closed receiver.
    pub fn router_streams(&self) -> mpsc::Receiver<Stream> {
        let (sender, streams) = mpsc::channel(1);
        self.to_router.get_or_init(|| sender);
        streams
    }

    async fn open(
        &self,
        node_id: i32,
        target: u8,
        principal: Principal,
        client: IpAddr,
        forwarded_ports: Vec<ForwardedPort>,
    ) -> io::Result<Box<dyn Wire>> {
        if node_id == self.broker.node_id {
            let (ours, theirs) = in_process_pair();
            let stream = Stream::InProcess(theirs);
            self.deliver(target, TrustedConnection { stream, principal, client, forwarded_ports }).await?;
            return Ok(Box::new(ours));
        }
        let address = match client {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        let mut header = [&[target][..], &address.octets()].concat();
        let ports: String = forwarded_ports.iter().map(|(id, host, port)| format!("{id} {port} {host}\n")).collect();
        for text in [principal.as_str(), &ports].into_iter().filter(|text| !text.is_empty()) {
            header.extend(u16::try_from(text.len()).map_err(io::Error::other)?.to_be_bytes());
            header.extend(text.as_bytes());
        }
        let mut tunnel = self.transport.as_ref().ok_or(io::ErrorKind::HostUnreachable)?.open_tunnel(node_id).await?;
        tunnel.write_all(&header).await?;
        tunnel.flush().await?;
        Ok(tunnel)
    }

    /// Reads the header of a tunnel from another broker and passes the connection to its target.
    pub(super) async fn accept_tunnel(self, mut stream: Stream) -> io::Result<()> {
        let accept = async {
            let (target, client) = (stream.read_u8().await?, Ipv6Addr::from(stream.read_u128().await?).to_canonical());
            let principal = Principal::parse(&read_text(&mut stream).await?).ok_or(io::ErrorKind::InvalidData)?;
            let ports = if target == TARGET_FORWARDED_PORT { read_text(&mut stream).await? } else { String::new() };
            let forwarded_ports = ports.lines().filter_map(forwarded_port).collect();
            self.deliver(target, TrustedConnection { stream, principal, client, forwarded_ports }).await
        };
        timeout(HEADER_TIMEOUT, accept).await?
    }

    async fn deliver(&self, target: u8, connection: TrustedConnection) -> io::Result<()> {
        let is_delivered = match target {
            TARGET_LINK | TARGET_ROUTER => {
                match if target == TARGET_LINK { &self.to_link } else { &self.to_router }.get() {
                    Some(part) => part.send(connection.stream).await.is_ok(),
                    None => false,
                }
            }
            TARGET_BROKER | TARGET_FORWARDED_PORT => self.to_broker.send(connection).await.is_ok(),
            TARGET_BRIDGE => {
                let TrustedConnection { stream, principal, client, .. } = connection;
                self.to_bridge.send((Box::new(stream), principal, client)).await.is_ok()
            }
            _ => false,
        };
        if is_delivered { Ok(()) } else { Err(io::ErrorKind::ConnectionRefused.into()) }
    }
}

async fn read_text(stream: &mut Stream) -> io::Result<String> {
    let mut text = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut text).await?;
    String::from_utf8(text).map_err(io::Error::other)
}

fn forwarded_port(line: &str) -> Option<ForwardedPort> {
    let (id, rest) = line.split_once(' ')?;
    let (port, host) = rest.split_once(' ')?;
    Some((id.parse().ok()?, host.to_owned(), port.parse().ok()?))
}
