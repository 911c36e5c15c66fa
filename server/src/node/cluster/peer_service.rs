//! Routes calls from other brokers to the module that handles their kind.

use std::{
    io,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};

use super::{discovery::hello, forward, join, kind::Kind, links::Links, pings::Pings};
use crate::{
    api::BrokerServices,
    config::ClusterConfig,
    controller::{Controller, LeaderRequest, LeaderResponse},
    node::LocalConnector,
    os::network::Stream,
    partition::Partitions,
    raft::{NodeId, RaftGroups, ServeError, Storage},
    tasks::{self, TaskKind},
    transport::{Caller, Refusal, Service},
};

/// The modules that handle calls.
#[derive(Debug, Clone)]
pub(in crate::node) struct Modules {
    pub groups: RaftGroups,
    pub controller: Arc<Controller>,
    pub partitions: Arc<Partitions>,
    pub links: Links,
    pub pings: Arc<Pings>,
}

/// Handles `Hello` from the start, and all other calls once the modules exist.
#[derive(Debug)]
pub(in crate::node) struct PeerService {
    storage: Arc<Storage>,
    config: ClusterConfig,
    modules: OnceLock<Modules>,
    tunnels: OnceLock<LocalConnector>,
    broker: OnceLock<Arc<BrokerServices>>,
}

pub(super) type ResponseFuture = BoxFuture<'static, Result<Vec<Bytes>, Refusal>>;

impl PeerService {
    pub fn new(storage: Arc<Storage>, config: ClusterConfig) -> Arc<Self> {
        Arc::new(Self { storage, config, modules: OnceLock::new(), tunnels: OnceLock::new(), broker: OnceLock::new() })
    }

    /// Starts to serve forwarded client requests.
    pub fn serve_forwarded(&self, broker: Arc<BrokerServices>) {
        let _first_wins = self.broker.set(broker);
    }

    /// Starts to accept tunnels from other brokers.
    pub fn accept_tunnels(&self, connector: LocalConnector) {
        let _first_wins = self.tunnels.set(connector);
    }

    /// Starts to serve the calls that need the modules.
    pub fn open(&self, modules: Modules) {
        let _first_wins = self.modules.set(modules);
    }
}

#[deny(clippy::missing_trait_methods)]
impl Service for PeerService {
    fn accept_tunnel(&self, stream: Stream) -> BoxFuture<'static, io::Result<()>> {
        let connector = self.tunnels.get().cloned();
        async move { connector.ok_or(io::ErrorKind::ConnectionRefused)?.accept_tunnel(stream).await }.boxed()
    }

    fn call(&self, from: Caller, kind: u8, body: Bytes) -> ResponseFuture {
        let Some(kind) = Kind::from_byte(kind) else {
            return refused(Refusal::Close(format!("there is no call of kind {kind}")));
        };
        if kind == Kind::Hello {
            let hello = hello(&self.storage, &self.config).encode();
            return std::future::ready(Ok(vec![hello.into()])).boxed();
        }
        if from.is_unjoined {
            return refused(Refusal::Response("the caller belongs to no cluster yet".to_owned()));
        }
        let Some(modules) = self.modules.get() else {
            return refused(Refusal::Response("this broker is starting".to_owned()));
        };
        match kind {
            Kind::Hello => refused(Refusal::Response(String::new())),
            Kind::Raft => raft(modules, from, body),
            Kind::Ping => std::future::ready(modules.pings.answer(from.broker_id, &body)).boxed(),
            Kind::Controller => {
                let controller = modules.controller.clone();
                // A separate task completes the request even if the caller disconnects.
                let served =
                    tasks::spawn(TaskKind::Decision, async move { controller.serve(from.broker_id, &body).await });
                async move {
                    let response = served.await.map_err(|error| Refusal::Response(error.to_string()))?;
                    Ok(vec![response.into()])
                }
                .boxed()
            }
            Kind::LeaderRequest => {
                let partitions = modules.partitions.clone();
                async move { Ok(vec![order(&partitions, &body).await?.encode().into()]) }.boxed()
            }
            Kind::Join => {
                let modules = modules.clone();
                async move { join::admit(&modules, from, &body).await }.boxed()
            }
            Kind::Forward => match self.broker.get() {
                Some(broker) => forward::response(broker.clone(), from, body),
                None => refused(Refusal::Response("this broker is starting".to_owned())),
            },
        }
    }
}

fn refused(refusal: Refusal) -> ResponseFuture {
    std::future::ready(Err(refusal)).boxed()
}

/// Delivers the request before it returns, so that a Raft group receives requests in call order.
fn raft(modules: &Modules, from: Caller, body: Bytes) -> ResponseFuture {
    let serving = modules.groups.serve(NodeId::new(from.broker_id, 0), body);
    async move {
        serving.await.map_err(|error| match error {
            ServeError::Malformed(_) => Refusal::Close(error.to_string()),
            ServeError::DamagedFrame { .. }
            | ServeError::UnknownFrame { .. }
            | ServeError::NoSuchMember
            | ServeError::Unconfirmed
            | ServeError::Stopped(_) => Refusal::Response(error.to_string()),
        })
    }
    .boxed()
}

async fn order(partitions: &Partitions, body: &[u8]) -> Result<LeaderResponse, Refusal> {
    let LeaderRequest::Transfer { topic_id, partition, to } =
        LeaderRequest::decode(body).map_err(|error| Refusal::Close(error.to_string()))?;
    let Some(partition) = partitions.get(topic_id, partition).filter(|partition| partition.role().leads()) else {
        return Ok(LeaderResponse::NotLeader);
    };
    Ok(partition.transfer(to.into()).await.map_or_else(LeaderResponse::Failed, |()| LeaderResponse::Done))
}
