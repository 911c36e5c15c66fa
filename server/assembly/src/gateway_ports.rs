//! Opens a port for MQTT, AMQP or STOMP with its TLS and its logins.

use std::{io, sync::Arc};

use futures_util::{FutureExt, StreamExt, TryFutureExt, future::BoxFuture};
use tidemark_bridge_http::{AllowedOrigin, BridgeConfig};
use tidemark_server::{
    config::{Config, OptionalPort, PortKind},
    node::Node,
    os::network::{Listener, Stream},
};
use tidemark_server_gateway::{ByteStream, Incoming, Unverified};
use tokio::sync::watch;

use super::{bound, connector::LocalClients, devices, http_host, outage::Connections};
use crate::{failure::Failure, socket};

/// The running broker, as these ports need it.
pub(super) struct GatewayPorts<'a> {
    pub node: &'a Node,
    pub config: &'a Config,
    pub clients: &'a LocalClients,
    pub stopped: &'a watch::Receiver<bool>,
}

/// Returns the origins of the pages that may use WebSocket.
pub(super) fn origins(http: &BridgeConfig) -> Vec<String> {
    http.allowed_origins
        .iter()
        .map(|allowed| if let AllowedOrigin::One(one) = allowed { one.clone() } else { "*".to_owned() })
        .collect()
}

impl GatewayPorts<'_> {
    pub fn until_stopped(&self) -> BoxFuture<'static, ()> {
        let mut stopped = self.stopped.clone();
        async move { drop(stopped.wait_for(|stopped| *stopped).await) }.boxed()
    }

    pub fn listen(
        &self,
        port: OptionalPort,
        reserved: Listener,
        login_required: Option<bool>,
    ) -> Result<Incoming, Failure> {
        let listener = bound::listen(&port, reserved)?;
        let (tls, logins) = if port.kind.is_for_devices() || port.line.is_some() {
            (devices::tls(&port), Arc::new(Unverified::default()) as _)
        } else {
            let admission = Arc::new(self.node.mqtt_admission(&port, self.clients.environment.random().clone()));
            http_host::admission(
                admission,
                (port.security.tls, &port.ways_in),
                self.config,
                self.clients.clone(),
                login_required,
            )
        };
        let connections = Connections::new(self.node.local_state());
        // A single broker is never out of service.
        let cluster = self.config.cluster.as_ref().map(|_| connections.clone());
        let begin = move |(stream, address)| {
            // Most of its clients have no heartbeats, and a lost one would keep its messages for ever.
            if port.kind == PortKind::Stomp {
                socket::probe_when_idle(&stream);
            }
            let (tls, logins) = (tls.clone(), logins.clone());
            let handshake = async move {
                match (tls, stream) {
                    (None, stream) => Ok((Box::new(stream) as Box<dyn ByteStream>, logins)),
                    (Some(tls), Stream::Tcp(socket)) => {
                        let (accepted, own) = tls.accept_with_logins(socket, address).await?;
                        Ok((accepted.stream, own.unwrap_or(logins)))
                    }
                    (Some(_), _) => Err(io::ErrorKind::Unsupported.into()),
                }
            };
            let cluster = cluster.clone();
            let guard = move |(stream, logins)| match cluster {
                Some(connections) => (Box::new(connections.guard(stream)) as Box<dyn ByteStream>, logins),
                None => (stream, logins),
            };
            (address, handshake.map_ok(guard).boxed())
        };
        Ok(connections.admit(socket::accepted(listener)).map(begin).boxed())
    }
}
