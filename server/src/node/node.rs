//! Starts, runs and stops one broker.

use std::{future::Future, sync::Arc};

use tidemark_jobs::Runner;
use tidemark_wire::broker::kind;
use tokio::sync::{mpsc, watch};

use super::{
    cluster::{
        Cluster, Follower, Metadata, become_standalone, check_certified_id, end_groups, lead_metadata, until_stopped,
    },
    error::{RunError, StartError},
    local_connector::{BridgeStream, LocalConnector},
    metadata_log::{self, PartitionLog},
    ports::{Ports, advertised_endpoints, reload_keys},
};
use crate::{
    api::{BrokerServices, BrokerTxnServices, FetchSessions, Forward, HandlerMetrics, serve_queues},
    config::{ClusterConfig, Config},
    controller::{Controller, ControllerConfig, ImageHandle, Registration, own_release},
    group::GroupCoordinator,
    metadata::{Endpoint, ListenerEndpoint},
    metrics::Registry,
    net::{Authenticator, HttpAdmission, TlsAcceptor},
    os::{blocking::off_runtime, clock::Clock, descriptors, disk::SharedDisk, network::Listener, random::Random},
    partition::{self, Partitions},
    queue::Queues,
    raft::{DiskSizes, MetaProperties, ReplicaKind, Storage, StorageConfig, StorageError},
    tasks::TaskKind,
    tiering::{self, Tiering},
    transport::Dependencies,
    txn::TxnCoordinator,
};

/// A broker that is ready: its log is recovered and its listeners serve.
#[derive(Debug)]
pub struct Node {
    pub(super) storage: Arc<Storage>,
    pub(super) partitions: Arc<Partitions>,
    pub(super) registry: Registry,
    stop: watch::Sender<bool>,
    ports: Ports,
    pub(super) broker: Arc<BrokerServices>,
    cluster: Option<Cluster>,
}

/// A port for other brokers that was opened already.
pub type RaftListener = Option<Listener>;

impl Node {
    /// Recovers the data directory, joins the cluster if there is one, and starts to serve. `listeners` has one socket
    /// for each configured listener. The call blocks on the disk.
    ///
    /// # Errors
    /// The data directory cannot be used, or it conflicts with the other brokers.
    pub async fn start(
        disk: SharedDisk,
        config: &Config,
        listeners: Vec<Listener>,
        raft: RaftListener,
        clock: Clock,
        random: Random,
    ) -> Result<Self, StartError> {
        let dependencies = Dependencies { random, ..Dependencies::default() };
        Self::start_with(disk, config, (listeners, raft), clock, dependencies, Self::new_registry()).await
    }

    /// Returns a registry for [`Self::start_with`], which can be rendered while the broker starts.
    pub fn new_registry() -> Registry {
        let (registry, version) = (Registry::new(), [("version", env!("CARGO_PKG_VERSION"))]);
        registry.gauge("tidemark_build_info", "always 1; the label holds the version", &version).set(1);
        registry
    }

    /// Like [`Self::start`], with the caller's registry and its way to reach other brokers.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(
        disk: SharedDisk,
        config: &Config,
        (listeners, raft): (Vec<Listener>, RaftListener),
        clock: Clock,
        dependencies: Dependencies,
        registry: Registry,
    ) -> Result<Self, StartError> {
        let Dependencies { random, dialer } = dependencies.clone();
        let starting = registry.gauge("tidemark_starting", "1 while the broker recovers or waits for its cluster", &[]);
        starting.set(1);
        descriptors::raise_limit();
        crate::os::memory::keep_within(config.memory());
        let config = &config.fitted_to(off_runtime(|| DiskSizes::measure(&disk, &config.storage.dir)));
        let storage = off_runtime(|| open_storage(disk.clone(), config, &clock, &random))?;
        let stop = watch::Sender::new(false);
        reload_keys(&config.security, &clock, &registry, &stop);
        let voters = config.cluster.as_ref().filter(|cluster| !cluster.voters.is_empty());
        let cluster = match (voters.inspect(|_| (config.when_recovered)()), raft) {
            (Some(config), Some(listener)) => {
                renew_metadata(&storage, config, &random)?;
                Some(Cluster::gather(&storage, config, listener, (dependencies, &registry), stop.subscribe()).await?)
            }
            _ => None,
        };
        let metadata = cluster.as_ref().map_or(ReplicaKind::Solo, Cluster::metadata_replica);
        let partitions =
            Arc::new(Partitions::new(config.partitions.clone(), storage.clone(), clock.clone(), metadata)?);
        let (metadata_log, node_id) = (partitions.metadata_log().clone(), config.controller.node_id);
        if cluster.is_none() {
            lead_metadata(&storage, &partitions).await?;
        }
        let (image, applied) = off_runtime(|| metadata_log::replay(&metadata_log))?;
        if cluster.is_none() {
            become_standalone(&storage, &partitions, &image, &random).await?;
        }
        let links = cluster.as_ref().map(|cluster| cluster.links.clone());
        let groups = GroupCoordinator::new(config.group.clone(), partitions.clone(), clock.clone(), random.clone());
        groups.start(stop.subscribe());
        let transactions = TxnCoordinator::new(config.transactions.clone(), partitions.clone(), clock.clone());
        let follower =
            Follower::new(storage.clone(), partitions.clone(), groups.clone(), transactions.clone(), links.clone());
        let follower = Arc::new(follower);
        let log = Box::new(PartitionLog { partition: metadata_log, clock: clock.clone(), node_id });
        let (handle, advertised) = (ImageHandle::new(image, applied), advertised_endpoints(config, &listeners));
        let config_of_controller = controller_config(config, &advertised);
        let controller = Controller::new(config_of_controller, handle, random.clone(), log, Box::new(follower.clone()))
            .with_clock(clock.clone());
        let controller = Arc::new(match links.clone() {
            Some(links) => controller.following(links.transport.liveness().clone()).in_cluster(Box::new(links)),
            None => controller,
        });
        if cluster.is_none() {
            let metadata = Metadata { partitions: partitions.clone(), controller: controller.clone() };
            until_stopped(TaskKind::Metadata, stop.subscribe(), async move { metadata.follow_records().await });
        }
        let modules = (&partitions, &controller, &follower);
        register(cluster.as_ref(), config, &storage, modules, &advertised, (&random, stop.subscribe())).await?;

        let jobs = Runner::new(random.clone());
        let broker = Arc::new(BrokerServices {
            health: Default::default(),
            tiering: start_tiering(
                config,
                (disk, &storage, &partitions, &controller),
                (&clock, &random, &jobs),
                &stop,
            )?,
            jobs,
            node_id,
            partitions: partitions.clone(),
            controller,
            queues: Queues::new(partitions.clone(), groups.clone(), clock.clone(), random.clone(), &registry),
            groups,
            transactions,
            forward: links.map(|links| Arc::new(links) as Arc<dyn Forward>),
            metrics: HandlerMetrics::new(&registry),
            routes: Default::default(),
            tables: Default::default(),
            link: Default::default(),
            devices: Default::default(),
            mqtt: Default::default(),
            fetch_sessions: FetchSessions::new(random.clone()),
            clock,
            config: config.api.clone(),
        });
        broker.controller.setting_problems().iter().for_each(|problem| tracing::error!("{}", problem.message));
        broker.controller.log_inherited_defaults();
        cluster.iter().for_each(|cluster| cluster.serve_forwarded(&broker));
        connect_coordinators(&broker, &stop);
        let ports =
            Ports::open(config, listeners, broker.clone(), cluster.as_ref(), (&random, dialer, &registry), &stop)?;
        until_stopped(TaskKind::Retention, stop.subscribe(), partitions.clone().run_retention());
        until_stopped(
            TaskKind::Retention,
            stop.subscribe(),
            super::undo::run(broker.jobs.clone(), partitions.clone(), broker.controller.clone()),
        );
        until_stopped(TaskKind::Compaction, stop.subscribe(), partitions.clone().run_compaction());
        starting.set(0);
        Ok(Self { storage, partitions, registry, stop, ports, broker, cluster })
    }

    /// Returns the connector through which clients in this process reach all brokers.
    pub fn local_connector(&self) -> LocalConnector {
        self.ports.connector.clone()
    }

    /// Returns the routes that this broker must run.
    pub fn local_routes(&self) -> super::LocalRoutes {
        super::LocalRoutes::new(self.broker.clone())
    }

    /// Returns the work on the store, if the broker has one. The program sends its requests and writes the recovery points.
    pub fn tiering(&self) -> Option<Arc<Tiering>> {
        self.broker.tiering.clone()
    }

    /// Returns the TLS acceptor of the HTTP port, or `None` for plain HTTP.
    pub fn http_tls(&self) -> Option<TlsAcceptor> {
        self.ports.http_tls.clone()
    }

    /// Returns the rules by which HTTP callers are admitted.
    pub fn http_admission(&self) -> Arc<HttpAdmission> {
        self.ports.http_admission.clone()
    }

    /// Returns an authenticator that accepts the passwords and tokens of all listeners.
    #[deprecated = "use `http_admission`, which also applies what the listeners require beside a login"]
    pub fn http_authenticator(&self) -> Arc<Authenticator> {
        self.ports.http_authenticator.clone()
    }

    /// Takes the receiver of the connections that [`LocalConnector::connect_bridge`] opens to this broker. Later calls
    /// return a closed receiver.
    pub fn bridge_streams(&self) -> mpsc::Receiver<BridgeStream> {
        self.ports.take_bridge_streams()
    }

    /// Every metric of this broker.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Serves until `shutdown` resolves, then sends the pending responses and writes a last checkpoint.
    ///
    /// # Errors
    /// The disk failed, after which nothing was acknowledged, or another process has this broker's id.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
        let id_taken = async {
            match &self.cluster {
                Some(cluster) => cluster.id_taken().await,
                None => std::future::pending().await,
            }
        };
        let failed = tokio::select! {
            () = shutdown => None,
            reason = self.storage.failed() => Some(RunError::Disk(reason)),
            reported_by = id_taken => Some(RunError::IdTaken { broker_id: self.storage.properties().node_id, reported_by }),
        };
        if let (None, Some(cluster)) = (&failed, &self.cluster) {
            self.broker.controller.is_stopping.send_replace(true);
            cluster.hand_over().await;
        }
        self.stop.send_replace(true);
        if let Some(failed) = failed {
            return Err(failed);
        }
        for listener in self.ports.tasks {
            // A panic in a listener has already ended the process.
            let _ = listener.await;
        }
        if let Some(cluster) = &self.cluster {
            cluster.leave(&self.partitions).await;
        }
        self.partitions.remember_time(true);
        Ok(off_runtime(|| self.storage.close())?)
    }
}

/// Opens the data directory. A new single broker takes its cluster id from its broker certificate, if it has one, so
/// that the certificate stays valid when other brokers join.
fn open_storage(disk: SharedDisk, config: &Config, clock: &Clock, random: &Random) -> Result<Arc<Storage>, StartError> {
    check_settings(&disk, config)?;
    let tls = config.security.peers.as_ref();
    let given_id = tls.map(|tls| tls.name.cluster_id()).or(config.cluster_id.clone());
    let settings = StorageConfig {
        standalone: config.storage.standalone && given_id.is_none(),
        started_ms: Some(clock.wall_ms()),
        ..config.storage.clone()
    };
    let storage = Storage::open(disk, &settings, random)?;
    storage.bypass_journal_from(config.journal_bypass_bytes);
    if let Some(id) = given_id.filter(|_| config.storage.standalone && storage.properties().cluster_id.is_empty()) {
        storage.join_cluster(&id, &[], storage.properties().incarnation)?;
    }
    check_certified_id(&storage, tls.filter(|_| !config.storage.standalone))?;
    match super::cluster::check_wanted_id(&storage.properties().cluster_id, config.cluster_id.as_deref()) {
        // Release 0.1.0 has ignored the setting.
        Err(error) if storage.properties().level == 0 => tracing::error!("{error}"),
        checked => checked?,
    }
    Ok(storage)
}

/// Refuses the settings that are unsafe to ignore, before anything is written. A directory at level 0 may have been
/// running with them, and an upgrade must not take it down.
fn check_settings(disk: &SharedDisk, config: &Config) -> Result<(), StartError> {
    let (dir, unsafe_settings) = (&config.storage.dir, &config.unapplied.unsafe_to_ignore);
    if !unsafe_settings.is_empty() {
        let known = MetaProperties::are_in(disk, dir).then(|| MetaProperties::of(disk, dir)).transpose()?;
        if known.is_none_or(|known| known.level > 0 || known.cluster_id.is_empty()) {
            return Err(StartError::UnsafeSettings(unsafe_settings.clone()));
        }
    }
    for problem in &config.api.problems {
        match problem.kind.as_str() {
            kind::UNSAFE_SETTING => tracing::error!("{}", problem.message),
            kind::OPEN_PORT => tracing::warn!("{}", problem.message),
            _ => {}
        }
    }
    Ok(())
}

/// Registers this broker, in a cluster or alone.
async fn register(
    cluster: Option<&Cluster>,
    config: &Config,
    storage: &Arc<Storage>,
    modules: (&Arc<Partitions>, &Arc<Controller>, &Arc<Follower>),
    advertised: &[ListenerEndpoint],
    (random, stop): (&Random, watch::Receiver<bool>),
) -> Result<(), StartError> {
    let (partitions, controller, follower) = modules;
    let (host, port) = (advertised[0].host.as_str(), advertised[0].port);
    let cluster_id = storage.properties().cluster_id.clone();
    let Some(cluster) = cluster else {
        follower.start(controller)?;
        end_groups(partitions, stop)?;
        controller.register_broker(&cluster_id, host, port, config.rack.as_deref()).await?;
        trust_new_members(storage);
        return Ok(());
    };
    let broker_id = config.controller.node_id;
    let registration = Registration {
        broker_id,
        incarnation: own_release().incarnation(random.uuid()),
        directory_id: storage.properties().directory_uuid()?,
        cluster_id,
        client: Endpoint { host: host.to_owned(), port },
        listeners: if config.security.has_only_default_listener() { Vec::new() } else { advertised.to_vec() },
        raft: cluster.raft_endpoint(),
        rack: config.rack.clone(),
    };
    tokio::select! {
        entered = cluster.enter(storage, modules, registration, stop) => entered.inspect(|()| trust_new_members(storage)),
        reason = storage.failed() => Err(StorageError::Failed { reason }.into()),
        reported_by = cluster.id_taken() => Err(StartError::IdTaken { broker_id, reported_by }),
    }
}

fn start_tiering(
    config: &Config,
    (disk, storage, partitions, controller): (SharedDisk, &Arc<Storage>, &Arc<Partitions>, &Arc<Controller>),
    (clock, random, jobs): (&Clock, &Random, &Runner),
    stop: &watch::Sender<bool>,
) -> Result<Option<Arc<Tiering>>, StartError> {
    let Some(config) = &config.remote else { return Ok(None) };
    let (storage, partitions, controller) = (storage.clone(), partitions.clone(), controller.clone());
    let parts = tiering::Parts { disk, storage, partitions, controller, clock: clock.clone(), random: random.clone() };
    let tiering = off_runtime(|| Tiering::new(config, parts))?;
    until_stopped(TaskKind::Tiering, stop.subscribe(), tiering.clone().run(jobs.clone()));
    Ok(Some(tiering))
}

fn trust_new_members(storage: &Storage) {
    if let Err(error) = off_runtime(|| storage.trust_new_members()) {
        tracing::warn!(%error, "the next start will have other brokers confirm all replicas");
    }
}

/// Replaces a damaged metadata replica if another voter can supply the log.
fn renew_metadata(storage: &Storage, config: &ClusterConfig, random: &Random) -> Result<(), StartError> {
    let own = storage.properties().node_id;
    match config.voters.iter().any(|voter| voter.id != own) {
        true => Ok(off_runtime(|| partition::renew_metadata(storage, random))?),
        false => Ok(()),
    }
}

/// Adds the advertised addresses to the settings, so that DescribeConfigs reports them even if they are not configured.
fn controller_config(config: &Config, advertised: &[ListenerEndpoint]) -> ControllerConfig {
    let mut controller = config.controller.clone();
    let urls: Vec<String> =
        advertised.iter().map(|ListenerEndpoint { name, host, port }| format!("{name}://{host}:{port}")).collect();
    controller.broker_defaults.fixed.entry("advertised.listeners".into()).or_insert_with(|| urls.join(","));
    controller
}

/// Starts the modules that send requests to other brokers.
fn connect_coordinators(broker: &Arc<BrokerServices>, stop: &watch::Sender<bool>) {
    broker.transactions.start(BrokerTxnServices::new(broker), stop.subscribe());
    until_stopped(TaskKind::Queue, stop.subscribe(), serve_queues(broker, stop.subscribe()));
}
