//! A local port whose connections lead to a service. The log of an edge gets one port for each of its brokers.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use futures_util::{
    StreamExt,
    future::BoxFuture,
    stream::{BoxStream, FuturesUnordered, SelectAll},
};
use tidemark_client::wire::splice;
use tidemark_system::Mutex;
use tokio::sync::mpsc;

use crate::{
    config::{KAFKA, check_service},
    error::{LinkError, Result},
    host::{Incoming, Wire},
    message::{Opened, ServiceRequest},
};

/// An edge cannot make the other side open more ports than this.
const BROKERS_MAX: usize = 32;

/// Opens a port, and returns it with its address.
pub type Bind = Arc<dyn Fn(SocketAddr) -> io::Result<(Incoming, SocketAddr)> + Send + Sync>;
/// Opens a stream for a client at an address.
pub(crate) type Open<'a> = dyn Fn(ServiceRequest, IpAddr) -> BoxFuture<'a, Result<Opened>> + Sync + 'a;
/// The connections of one port, each with the number of that port.
type Connections = BoxStream<'static, (Wire, IpAddr, u16)>;

/// An open port, and where it leads.
pub struct ServicePort {
    /// `SITE/NAME` or `NAME`.
    pub service: String,
    /// The connections.
    pub incoming: Incoming,
    /// The address of the port.
    pub address: SocketAddr,
    /// Opens the ports for further brokers.
    pub bind: Bind,
}

struct Forwarder<'a> {
    service: String,
    address: SocketAddr,
    bind: Bind,
    open: &'a Open<'a>,
    ports: Mutex<Vec<(i32, String, u16)>>,
    new_ports: mpsc::Sender<Connections>,
}

fn numbered(incoming: Incoming, port: u16) -> Connections {
    incoming.map(move |(wire, client)| (wire, client, port)).boxed()
}

impl ServicePort {
    /// Serves until the future is dropped. `report` gets the reason for a refused connection, unless it is the same as
    /// for the one before.
    pub(crate) async fn serve<'a>(self, open: &'a Open<'a>, report: &(dyn Fn(&LinkError) + Sync)) {
        let Self { service, incoming, address, bind } = self;
        let (new_ports, mut added) = mpsc::channel(BROKERS_MAX);
        let forwarder = Forwarder { service, address, bind, open, ports: Mutex::default(), new_ports };
        let (mut ports, mut running, mut last) = (SelectAll::new(), FuturesUnordered::new(), None);
        ports.push(numbered(incoming, address.port()));
        loop {
            tokio::select! {
                Some(port) = added.recv() => ports.push(port),
                Some((wire, client, port)) = ports.next() => running.push(forwarder.forward(wire, client, port)),
                Some(outcome) = running.next() => {
                    let error = outcome.err();
                    error.iter().filter(|_| error != last).for_each(report);
                    last = error;
                }
            }
        }
    }
}

impl Forwarder<'_> {
    async fn forward(&self, wire: Wire, client: IpAddr, port: u16) -> Result<()> {
        let mut request = ServiceRequest { service: self.service.clone(), ..ServiceRequest::default() };
        let is_log = check_service(&self.service)?.1 == KAFKA;
        if is_log && self.ports.lock().is_empty() {
            self.add_ports(&(self.open)(ServiceRequest { is_check: true, ..request.clone() }, client).await?.brokers)?;
        }
        request.ports = self.ports.lock().clone();
        request.broker_id = request.ports.iter().find(|(.., own)| *own == port).map(|(id, ..)| *id);
        let opened = (self.open)(request, client).await?;
        if is_log {
            self.add_ports(&opened.brokers)?;
        }
        splice(wire, opened.wire).await;
        Ok(())
    }

    /// The first broker gets the given port, and the others get those after it where these are free.
    fn add_ports(&self, brokers: &[i32]) -> Result<()> {
        let (mut ports, ip) = (self.ports.lock(), self.address.ip());
        for id in brokers {
            if ports.len() == BROKERS_MAX || ports.iter().any(|(known, ..)| known == id) {
                continue;
            }
            let mut port = self.address.port().saturating_add(ports.len() as u16);
            if !ports.is_empty() {
                let (incoming, bound) = (self.bind)((ip, port).into()).or_else(|_| (self.bind)((ip, 0).into()))?;
                port = bound.port();
                // The channel has room for every broker.
                let _ = self.new_ports.try_send(numbered(incoming, port));
            }
            ports.push((*id, ip.to_string(), port));
        }
        Ok(())
    }
}
