//! Binds the ports before the disk is touched, so that a port conflict leaves the data directory unchanged.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use tidemark_server::{
    config::{Config, ListenerConfig, OptionalPort},
    os::network::Listener,
};

use super::Network;
use crate::failure::Failure;

/// Open ports.
#[derive(Debug)]
pub(super) struct BoundPorts {
    /// One socket for each configured listener, and the address that it is bound to.
    pub kafka: Vec<(Listener, SocketAddr)>,
    pub http: Option<(Listener, SocketAddr)>,
    pub raft: Option<Listener>,
    /// The ports of other protocols, with their bound addresses. They refuse connections until [`listen`] is called.
    pub optional: Vec<(OptionalPort, Listener)>,
}

/// Binds all configured ports.
pub(super) fn bind(config: &Config, network: &dyn Network) -> Result<BoundPorts, Failure> {
    let (reserve, bind) = (|address| network.reserve(address), |address| network.reserve(address)?.listen());
    check_advertised(config)?;
    // Kafka ports refuse connections until the broker is ready, so that clients use another broker in the meantime.
    let flag = if config.security.has_only_default_listener() { "--listen" } else { "the setting `listeners`" };
    let kafka = config.security.listeners.iter().map(|listener| open(reserve, listener.address, "Kafka", flag));
    let kafka = kafka.collect::<Result<_, _>>()?;
    let http = config.http_listener.map(|address| open(bind, address, "HTTP", "--http (or --no-http)"));
    let raft = config.cluster.as_ref().map(|cluster| cluster.raft_listener);
    let raft = raft.map(|address| open(bind, address, "other brokers", "--raft")).transpose()?;
    let http = http.transpose()?;
    let mut optional = Vec::new();
    for port in &config.security.optional_ports {
        let reserve = |address| if port.is_ipv6_only { network.reserve_ipv6_only(address) } else { reserve(address) };
        let (listener, address) = open_optional(reserve, port)?;
        optional.push((OptionalPort { address, ..port.clone() }, listener));
    }
    Ok(BoundPorts { kafka, http, optional, raft: raft.map(|(listener, _)| listener) })
}

fn open_optional(
    how: impl FnOnce(SocketAddr) -> io::Result<Listener>,
    port: &OptionalPort,
) -> Result<(Listener, SocketAddr), Failure> {
    open(
        how,
        port.address,
        &if port.kind.is_for_devices() { "devices".to_owned() } else { port.kind.name().to_uppercase() },
        &port.line.as_ref().map_or_else(
            || format!("--{}", port.kind.name()),
            |line| format!("{line}, or move Tidemark's own with --http or --listen"),
        ),
    )
}

pub(super) fn listen(port: &OptionalPort, reserved: Listener) -> Result<Listener, Failure> {
    Ok(open_optional(|_| reserved.listen(), port)?.0)
}

pub fn open(
    how: impl FnOnce(SocketAddr) -> io::Result<Listener>,
    address: SocketAddr,
    what: &str,
    flag: &str,
) -> Result<(Listener, SocketAddr), Failure> {
    let listener = how(address).map_err(|cause| {
        let next = match cause.kind() {
            io::ErrorKind::AddrInUse => {
                format!("another process listens there: stop it, or choose another port with {flag}; port 0 picks a free one")
            }
            io::ErrorKind::AddrNotAvailable => format!("choose an address of this machine with {flag}"),
            io::ErrorKind::PermissionDenied => format!("choose a port above 1023 with {flag}"),
            _ => format!("choose another address with {flag}"),
        };
        Failure::new(format!("cannot listen on {address} for {what}: {cause}")).next(next)
    })?;
    let bound = listener.local_addr().unwrap_or(address);
    Ok((listener, bound))
}

/// Rejects an advertised wildcard address, because clients cannot connect to it.
fn check_advertised(config: &Config) -> Result<(), Failure> {
    for ListenerConfig { name, advertised: (host, _), .. } in &config.security.listeners {
        if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            let remedy = match config.security.listeners.len() {
                1 => "--advertise HOST:PORT".to_owned(),
                _ => format!("add {name}://HOST:PORT to advertised.listeners"),
            };
            return Err(Failure::new(format!("cannot advertise {host} to clients"))
                .next(format!("name the address at which they reach this broker: {remedy}")));
        }
    }
    Ok(())
}
