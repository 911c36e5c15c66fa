//! Joins the cluster, from opening the port to registering the broker, and leaves it at shutdown.

use std::{sync::Arc, time::Duration};

use tokio::sync::watch;

use super::{
    discovery::{Origin, discover_cluster, foreign_cluster, introduce},
    failover::{elect_successors, follow_view},
    follower::Follower,
    join::{JoinClient, JoinRequest},
    links::Links,
    member::{HAND_OVER_MAX, Member},
    metadata::Metadata,
    peer_service::{Modules, PeerService},
    pings::Pings,
    reconcile::reconcile,
};
use crate::{
    api::BrokerServices,
    config::ClusterConfig,
    controller::{Controller, Registration},
    metadata::{Broker, Endpoint, Format, Image},
    metrics::Registry,
    node::{LocalConnector, StartError},
    os::{network::Listener, random::Random},
    partition::{METADATA_LOG, Partitions},
    raft::{NodeId, RaftGroupTiming, RaftGroups, ReplicaKind, SessionConfig, Storage},
    tasks::{self, TaskKind},
    transport::{Dependencies, Identity, Transport, TransportConfig},
};

/// The longest wait for the controlled shutdown, whose own timeout is shorter.
const HAND_OVER_WITHIN: Duration = HAND_OVER_MAX.saturating_add(Duration::from_secs(3));

/// A broker that knows which cluster it belongs to.
#[derive(Debug)]
pub(in crate::node) struct Cluster {
    config: ClusterConfig,
    pub links: Links,
    peer_service: Arc<PeerService>,
    origin: Origin,
    /// The Raft id of this broker's metadata replica.
    node: NodeId,
    voters: Vec<NodeId>,
    raft: Endpoint,
    random: Random,
    /// Set once this broker wants to stop.
    leaving: watch::Sender<bool>,
    /// Set when the controlled shutdown is complete.
    stopped: watch::Sender<bool>,
}

impl Cluster {
    /// Opens the port for other brokers and waits until the cluster id is known.
    ///
    /// # Errors
    /// The brokers' configurations or directories conflict, or the disk failed.
    pub async fn gather(
        storage: &Arc<Storage>,
        config: &ClusterConfig,
        listener: Listener,
        (dependencies, registry): (Dependencies, &Registry),
        stop: watch::Receiver<bool>,
    ) -> Result<Self, StartError> {
        let properties = storage.properties();
        let broker_id = properties.node_id;
        let bound = listener.local_addr().unwrap_or(config.raft_listener);
        let (host, port) = config.raft_advertised.clone().unwrap_or((bound.ip().to_string(), bound.port()));
        let raft = Endpoint { host, port };
        // No other broker knows the cluster id of a former single broker.
        let cluster_id = if properties.quorum.is_empty() { String::new() } else { properties.cluster_name() };
        let incarnation = properties.directory_uuid()?;
        let identity = Identity { cluster_id, broker_id, incarnation };
        let random = &dependencies.random.clone();
        let limits = TransportConfig {
            tls: config.tls.clone(),
            ..TransportConfig::on_machine_of(tidemark_system::memory::Limit::of_process().0)
        };
        let transport = Transport::new(identity, limits, dependencies, registry);
        transport.require_version(Format::PeerProtocol.newest_at(properties.level));
        let peer_service = PeerService::new(storage.clone(), config.clone());
        let _serving = transport.serve(listener, peer_service.clone(), stop);
        introduce(&transport, config);
        let origin = tokio::select! {
            origin = discover_cluster(&transport, storage, config, random) => origin?,
            reported_by = taken(&transport) => return Err(StartError::IdTaken { broker_id, reported_by }),
        };
        let properties = storage.properties();
        transport.join_cluster(&properties.cluster_name());
        let links = Links { transport, peer_service: Arc::downgrade(&peer_service), broker_id };
        let (node, voters) = (NodeId::new(broker_id, properties.incarnation), properties.quorum.iter());
        let voters = voters.map(|(id, _)| NodeId::new(*id, 0)).collect();
        let (config, leaving, stopped) = (config.clone(), watch::Sender::new(false), watch::Sender::new(false));
        Ok(Self { config, links, peer_service, origin, node, voters, raft, random: random.clone(), leaving, stopped })
    }

    /// Returns the role with which the metadata replica is created if it does not exist.
    pub fn metadata_replica(&self) -> ReplicaKind<'_> {
        match self.origin {
            Origin::Founder => ReplicaKind::Voter { node: self.node, voters: &self.voters },
            Origin::Joiner => ReplicaKind::Learner { node: self.node },
        }
    }

    /// Starts the metadata's Raft group, registers this broker, and creates its replicas.
    ///
    /// # Errors
    /// The metadata log cannot be read, or the disk failed.
    pub async fn enter(
        &self,
        storage: &Arc<Storage>,
        modules: (&Arc<Partitions>, &Arc<Controller>, &Arc<Follower>),
        registration: Registration,
        stop: watch::Receiver<bool>,
    ) -> Result<(), StartError> {
        let (partitions, controller, follower) = modules;
        self.start_raft(storage, partitions, controller, &stop)?;
        partitions.start_metadata_group(self.node).await?;
        // Add the brokers that are not in the list of voters.
        for known in controller.image().brokers().filter(|known| !self.config.names(known.id)) {
            self.links.set_peer(known);
        }
        let (voters, learners) = partitions.metadata_log().members();
        let known = voters.contains(&self.node) || learners.contains(&self.node);
        let mut join_client = JoinClient {
            links: &self.links,
            config: &self.config,
            joining: JoinRequest { node: self.node, was_in: known, raft: self.raft.clone() },
            others: voters.iter().map(|voter| voter.broker()).collect(),
            replaced: false,
        };
        tokio::select! {
            () = join_client.join(), if !known => {}
            foreign_cluster = foreign_cluster(&self.links.transport, storage, &self.config), if !known => return Err(foreign_cluster),
            else => {}
        }
        if known {
            join_client.come_back().await?;
        }
        let metadata = Metadata { partitions: partitions.clone(), controller: controller.clone() };
        until_stopped(TaskKind::Metadata, stop.clone(), metadata.run());
        let incarnation = registration.incarnation;
        let member = Member {
            links: self.links.clone(),
            partitions: partitions.clone(),
            controller: controller.clone(),
            registration,
            heartbeat_interval_ms: self.config.heartbeat_interval_ms,
            stop: self.leaving.subscribe(),
            stopped: self.stopped.clone(),
        };
        tasks::spawn(TaskKind::Membership, member.run());
        tokio::select! {
            () = self.await_registration(controller, |own| own.incarnation == incarnation) => {}
            replaced = join_client.stay_known() => return Err(replaced),
            foreign_cluster = foreign_cluster(&self.links.transport, storage, &self.config) => return Err(foreign_cluster),
        }
        follower.start(controller)?;
        until_stopped(TaskKind::RaftGroups, stop.clone(), partitions.clone().run_groups());
        let image = controller.image_handle().clone();
        until_stopped(TaskKind::Reconcile, stop, reconcile(partitions.clone(), image));
        // A topic that is created while this broker is fenced would never prefer it as a leader.
        self.await_registration(controller, |own| !own.fenced).await;
        Ok(())
    }

    /// Creates the set of Raft groups, and starts the tasks that find out when their leaders fail.
    fn start_raft(
        &self,
        storage: &Arc<Storage>,
        partitions: &Arc<Partitions>,
        controller: &Arc<Controller>,
        stop: &watch::Receiver<bool>,
    ) -> Result<(), StartError> {
        let Links { transport, broker_id, .. } = &self.links;
        let sessions = SessionConfig {
            ticking: Some(METADATA_LOG),
            loaded_max: self.config.loaded_members_max,
            followers_serve_reads: self.config.followers_serve_reads,
            random: self.random.clone(),
            liveness: transport.liveness().clone(),
        };
        let timing = RaftGroupTiming::with_lease_ms(self.config.lease_ms);
        let groups = RaftGroups::with_sessions(Arc::new(self.links.clone()), timing, sessions)?;
        self.config.recovery_wait.inspect(|wait| groups.release_after(*wait));
        partitions.join_groups(groups.clone());
        let pings = Pings::new(*broker_id, &self.config, transport.clone());
        self.peer_service.open(Modules {
            groups: groups.clone(),
            controller: controller.clone(),
            partitions: partitions.clone(),
            links: self.links.clone(),
            pings: pings.clone(),
        });
        let image = controller.image_handle();
        until_stopped(TaskKind::Liveness, stop.clone(), pings.clone().follow_voters(partitions.clone()));
        until_stopped(TaskKind::Liveness, stop.clone(), pings.run(image.clone(), storage.clone()));
        let following = follow_view(transport.liveness().clone(), groups.clone(), image.clone());
        until_stopped(TaskKind::Failover, stop.clone(), following);
        until_stopped(TaskKind::Failover, stop.clone(), elect_successors(transport.clone(), groups));
        Ok(())
    }

    /// Waits until the image has such a registration of this broker, and therefore all earlier records.
    async fn await_registration(&self, controller: &Controller, is_awaited: impl Fn(&Broker) -> bool) {
        let mut followed = controller.image_handle().follow();
        let known = |image: &Image| image.broker(self.links.broker_id).is_some_and(&is_awaited);
        while !known(&controller.image()) {
            if followed.changed().await.is_err() {
                return;
            }
        }
    }

    /// Starts to serve requests that other brokers forward.
    pub fn serve_forwarded(&self, broker: &Arc<BrokerServices>) {
        self.peer_service.serve_forwarded(broker.clone());
    }

    /// Starts to accept tunnels from other brokers.
    pub fn accept_tunnels(&self, connector: LocalConnector) {
        self.peer_service.accept_tunnels(connector);
    }

    /// The address for other brokers.
    pub fn raft_endpoint(&self) -> Endpoint {
        self.raft.clone()
    }

    /// Resolves with the id of a broker which reports that another process has this broker's id.
    pub async fn id_taken(&self) -> i32 {
        taken(&self.links.transport).await
    }

    /// Waits, up to a timeout, until other brokers lead this broker's partitions.
    pub async fn hand_over(&self) {
        self.leaving.send_replace(true);
        let mut stopped = self.stopped.subscribe();
        if tokio::time::timeout(HAND_OVER_WITHIN, stopped.wait_for(|stopped| *stopped)).await.is_err() {
            tracing::warn!("the controlled shutdown timed out; stopping anyway");
        }
    }

    /// Stops all Raft groups and calls.
    pub async fn leave(&self, partitions: &Partitions) {
        partitions.stop_groups().await;
        self.links.transport.close();
    }
}

async fn taken(transport: &Transport) -> i32 {
    let mut taken = transport.id_taken();
    match taken.wait_for(Option::is_some).await.map(|taken| *taken) {
        Ok(taken) => taken.map_or(-1, |taken| taken.reported_by),
        Err(_) => std::future::pending().await,
    }
}

/// Runs `work` in a task that is cancelled at shutdown.
pub(in crate::node) fn until_stopped(
    kind: TaskKind,
    mut stop: watch::Receiver<bool>,
    work: impl Future<Output = ()> + Send + 'static,
) {
    tasks::spawn(kind, async move {
        tokio::select! {
            () = work => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    });
}
