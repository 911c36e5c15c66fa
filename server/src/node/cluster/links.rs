//! Implements the network interfaces of `raft` and `controller` on top of the transport.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use uuid::Uuid;

use super::{kind::Kind, peer_service::PeerService};
use crate::{
    controller::{MessageKind, PeerCallFuture, Peers},
    liveness::Route,
    metadata::{Broker, Endpoint, Format},
    raft::{Lane as GroupLane, NodeId, RaftTransport, RaftTransportError},
    transport::{CallError, Caller, Lane, Service, Transport},
};

/// The timeout of an append, which allows for a full queue at 1 Mbit/s. The transport detects a stalled connection
/// within seconds, and votes have a shorter timeout.
const APPEND_WITHIN: Duration = Duration::from_secs(600);
/// The timeout for one chunk of a snapshot.
const BULK_WITHIN: Duration = Duration::from_secs(30);
/// The timeout of controller requests and orders. A leadership transfer waits for the new leader.
const MESSAGE_WITHIN: Duration = Duration::from_secs(10);

/// Sends calls to any broker, including this one.
#[derive(Debug, Clone)]
pub(in crate::node) struct Links {
    pub transport: Arc<Transport>,
    pub peer_service: Weak<PeerService>,
    pub broker_id: i32,
}

impl Links {
    /// Updates a broker's address from its registration.
    pub fn set_peer(&self, broker: &Broker) {
        if let Some(Endpoint { host, port }) = &broker.raft {
            self.transport.set_peer(broker.id, host, *port);
        }
    }

    /// Calls a broker, and waits until the view gives it up. A call to this broker bypasses the network.
    pub fn call(&self, to: i32, lane: Lane, kind: Kind, body: Bytes) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if to != self.broker_id {
            if self.transport.liveness().peer(to).route == Route::Silent {
                let why = "it does not answer the pings".to_owned();
                return std::future::ready(Err(CallError::Unreachable { broker_id: to, why })).boxed();
            }
            let given_up = self.transport.liveness().until_given_up(to);
            let called = self.transport.call(to, lane, kind as u8, vec![body], MESSAGE_WITHIN);
            return Box::pin(async move {
                tokio::select! {
                    biased;
                    response = called => response,
                    () = given_up => Err(CallError::Stalled(to)),
                }
            });
        }
        let Some(peer_service) = self.peer_service.upgrade() else {
            return std::future::ready(Err(CallError::Stopped)).boxed();
        };
        let own = Caller { broker_id: to, incarnation: Uuid::nil(), is_unjoined: false };
        let served = peer_service.call(own, kind as u8, body);
        async move {
            let served = tokio::time::timeout(MESSAGE_WITHIN, served).await.map_err(|_| CallError::Timeout)?;
            let parts = served.map_err(|refusal| CallError::Refused(format!("{refusal:?}")))?;
            Ok(Bytes::from(parts.concat()))
        }
        .boxed()
    }
}

impl RaftTransport for Links {
    fn call(
        &self,
        to: NodeId,
        lane: GroupLane,
        body: Vec<Bytes>,
    ) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        let (lane, within) = match lane {
            GroupLane::Append => (Lane::Append, APPEND_WITHIN),
            GroupLane::Bulk => (Lane::Bulk, BULK_WITHIN),
        };
        let called = self.transport.call(to.broker(), lane, Kind::Raft as u8, body, within);
        async move { called.await.map_err(|error| carrier_error(&error)) }.boxed()
    }

    fn append(
        &self,
        to: NodeId,
        body: Vec<Bytes>,
        checksum: u32,
    ) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        let (broker, body) = (to.broker(), (body, Some(checksum)));
        let called = self.transport.call_with_checksum(broker, Lane::Append, Kind::Raft as u8, body, APPEND_WITHIN);
        async move { called.await.map_err(|error| carrier_error(&error)) }.boxed()
    }
}

fn carrier_error(error: &CallError) -> RaftTransportError {
    match error {
        CallError::Timeout | CallError::Stalled(_) => RaftTransportError::Timeout,
        CallError::Cut { .. } | CallError::Refused(_) => RaftTransportError::Lost(error.to_string()),
        _ => RaftTransportError::Unreachable(error.to_string()),
    }
}

#[deny(clippy::missing_trait_methods)]
impl Peers for Links {
    fn call(&self, broker_id: i32, kind: MessageKind, message: Vec<u8>) -> PeerCallFuture {
        let kind = match kind {
            MessageKind::Request => Kind::Controller,
            MessageKind::LeaderRequest => Kind::LeaderRequest,
        };
        let called = Self::call(self, broker_id, Lane::Bulk, kind, message.into());
        Box::pin(async move { called.await.map(Vec::from).map_err(|error| error.to_string()) })
    }

    fn foreign_caller(&self) -> Option<String> {
        self.transport.foreign_caller()
    }

    fn level_max(&self) -> i16 {
        Format::PeerProtocol.first_level(self.transport.common_version()).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures_util::future::try_join_all;
    use tokio::{sync::watch, time::sleep};

    use super::*;
    use crate::{
        metrics::Registry,
        os::{
            network::{InProcessConnector, in_process},
            random::Random,
        },
        transport::{Dependencies, Dialer, Identity, Refusal, TransportConfig, Wire},
    };

    #[derive(Debug)]
    struct InProcess(InProcessConnector);

    impl Dialer for InProcess {
        fn dial(&self, _: String, _: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
            let connector = self.0.clone();
            async move { Ok(Box::new(connector.connect().await?) as Box<dyn Wire>) }.boxed()
        }
    }

    /// Handles one call per second.
    #[derive(Default)]
    struct SlowService(Arc<tokio::sync::Mutex<()>>);

    impl Service for SlowService {
        fn call(&self, _: Caller, _: u8, _: Bytes) -> BoxFuture<'static, Result<Vec<Bytes>, Refusal>> {
            let turns = self.0.clone();
            async move {
                let _turn = turns.lock().await;
                sleep(Duration::from_secs(1)).await;
                Ok(Vec::new())
            }
            .boxed()
        }
    }

    /// With a shorter timeout, retries would queue behind the original appends for ever.
    #[tokio::test(start_paused = true)]
    async fn appends_behind_a_slow_link_have_the_time_that_they_need() {
        let (listener, connector) = in_process();
        let broker = |broker_id| {
            let identity = Identity { cluster_id: "a".to_owned(), broker_id, incarnation: Uuid::nil() };
            let dependencies =
                Dependencies { random: Random::seeded(1), dialer: Arc::new(InProcess(connector.clone())) };
            Transport::new(identity, TransportConfig::default(), dependencies, &Registry::new())
        };
        let (transport, other, (_running, stop)) = (broker(1), broker(2), watch::channel(false));
        let _serving = other.serve(listener, Arc::new(SlowService::default()), stop);
        transport.set_peer(2, "two", 2);
        let links = Links { transport, peer_service: Weak::new(), broker_id: 1 };
        let append =
            |_| RaftTransport::call(&links, NodeId::new(2, 0), GroupLane::Append, vec![Bytes::from_static(b"x")]);
        let responses = try_join_all((0..20).map(append)).await;
        assert_eq!(responses.map(|responses| responses.len()), Ok(20));
    }
}
