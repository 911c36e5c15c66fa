//! Accepts a protocol's connections within its limit, and completes their TLS and their upgrade to WebSocket.

use std::{fmt::Display, io, net::IpAddr, sync::Arc, time::Duration};

use futures_util::{
    StreamExt,
    future::BoxFuture,
    stream::{BoxStream, SelectAll, repeat},
};
use tidemark_system::memory;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};

use crate::{ByteStream, Logins, Protocol, WebSocketRules, websocket};

/// The time for the TLS handshake and the protocol's own together.
const GREETING_WITHIN: Duration = Duration::from_secs(10);
/// So many connections beyond the limit are told about it. Further ones are closed at once.
const SURPLUS_MAX: usize = 32;

/// Completes TLS if the port has it, and returns the stream with the logins that are possible on it. Those of a port
/// for devices are [`crate::Unverified`].
pub type Handshake = BoxFuture<'static, io::Result<(Box<dyn ByteStream>, Arc<dyn Logins>)>>;

/// The new connections of all ports of a protocol.
pub type Incoming = BoxStream<'static, (IpAddr, Handshake)>;

/// The connections of one port.
pub struct Port<T> {
    /// The new connections.
    pub incoming: Incoming,
    /// Who may use WebSocket.
    pub websocket: WebSocketRules,
    /// The protocol's own settings for this port.
    pub settings: T,
}

/// A connection, which counts as open until this is dropped.
pub struct Visit {
    protocol: Arc<Protocol>,
    /// The client's address.
    pub address: IpAddr,
    /// Whether the connection is within the limit. Otherwise the protocol only tells the client so.
    pub has_place: bool,
    /// The client must have presented its credential by then.
    pub deadline: Instant,
    _place: OwnedSemaphorePermit,
}

impl Protocol {
    /// Runs `serve` in a task for each connection, until all ports end.
    pub async fn listen<T: Clone + Send + 'static, F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        ports: Vec<Port<T>>,
        connections_max: usize,
        serve: impl FnOnce(Visit, Box<dyn ByteStream>, Arc<dyn Logins>, T) -> F + Clone + Send + 'static,
    ) {
        let mut all = SelectAll::new();
        for Port { incoming, websocket, settings } in ports {
            all.push(incoming.zip(repeat((Arc::new(websocket), settings))).boxed());
        }
        let places = self.places.get_or_init(|| Arc::new(Semaphore::new(connections_max)));
        let surplus = Arc::new(Semaphore::new(SURPLUS_MAX));
        while let Some(((address, handshake), (rules, settings))) = all.next().await {
            let place = places.clone().try_acquire_owned().ok().filter(|_| !memory::is_exhausted());
            let (has_place, deadline, serve) = (place.is_some(), Instant::now() + GREETING_WITHIN, serve.clone());
            let Some(_place) = place.or_else(|| surplus.clone().try_acquire_owned().ok()) else {
                (self.closed)(1);
                continue;
            };
            (self.connections)(1);
            let visit = Visit { protocol: self.clone(), address, has_place, deadline, _place };
            let handshake: Handshake = Box::pin(async move {
                let (stream, logins) = handshake.await?;
                Ok((websocket::accept(stream, &rules).await?, logins))
            });
            let task = async move {
                let (stream, logins) = match timeout_at(visit.deadline, handshake).await {
                    Ok(Ok(accepted)) => accepted,
                    Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return,
                    Ok(Err(error)) => return visit.report_refusal(&error),
                    Err(_) => {
                        return visit.report_refusal(&"the client has not completed its handshake within 10 seconds");
                    }
                };
                serve(visit, stream, logins, settings).await;
            };
            self.cluster.broker.spawn(false, Box::pin(task));
        }
    }
}

impl Visit {
    /// Counts and logs that the client was not admitted.
    pub fn report_refusal(&self, cause: &dyn Display) {
        (self.protocol.closed)(1);
        self.protocol
            .warn(format_args!("the {} connection from {} is refused: {cause}", self.protocol.name, self.address));
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        (self.protocol.connections)(-1);
    }
}
