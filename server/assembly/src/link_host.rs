//! The broker and the machine as the edge link sees them.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    io,
    net::{IpAddr, Ipv4Addr},
    sync::{Arc, OnceLock, Weak},
};

use futures_util::future::BoxFuture;
use tidemark_amqp::Router;
use tidemark_client::{
    Admin, ClientConfig,
    wire::{Secret, broker::kind, health::Loss, stored_queue::StoredQueue},
};
use tidemark_devices::DeviceService;
use tidemark_export::reading::remote;
use tidemark_link::{BrokerView, Caller, ClusterView, Host, Limits, RightsOfEdge, TopicView, Wire, settings::Applier};
use tidemark_mirror::CommandLedger;
use tidemark_operations::health::{ClusterState, Overview};
use tidemark_server::{
    api::ForwardedPort,
    auth::{Principal, audit},
    config::Config,
    metadata::Broker,
    node::{LOCAL_BOOTSTRAP, LocalLink, Node},
    tasks::{self, TaskKind},
};
use tokio::sync::{Semaphore, watch};
use uuid::Uuid;

use super::{Machine, connector::LocalClients, probe::Probe};
use crate::{Settings, address, managed::SiteApplier, site_certificate};

const CLIENT_ID: &str = "tidemark-link";
/// The queries that the core's users may run here at once.
const QUERIES_MAX: usize = 4;

pub(super) struct LinkHost {
    pub broker: LocalLink,
    pub clients: LocalClients,
    pub machine: Machine,
    pub probe: Arc<Probe>,
    /// The devices hold the link, because they ask it for the core's time.
    pub devices: Weak<DeviceService>,
    /// The router holds the link in the same way.
    pub router: Weak<Router>,
    pub continues_copies: bool,
    pub start_wait: std::time::Duration,
    /// The second client that the check needs.
    pub forwarding: OnceLock<Admin>,
    /// It is `None` if the operator has turned settings from the core off.
    applier: Option<Arc<dyn Applier>>,
    is_managed: bool,
    certificate: Option<std::path::PathBuf>,
    compresses: bool,
    /// The id of the broker, and the link's settings in its file.
    own_settings: (i32, std::collections::BTreeMap<String, String>),
    queries: Arc<Semaphore>,
}

impl LinkHost {
    pub fn new(
        node: &Node,
        config: &Config,
        (clients, machine): (LocalClients, Machine),
        probe: Arc<Probe>,
        (devices, router): (Weak<DeviceService>, Weak<Router>),
    ) -> Self {
        let own = config
            .controller
            .broker_defaults
            .fixed
            .clone()
            .into_iter()
            .filter(|(key, _)| key.starts_with("tidemark.link."));
        Self {
            broker: node.local_link(),
            clients,
            machine,
            probe,
            devices,
            router,
            continues_copies: config.link.continues_copies,
            start_wait: Default::default(),
            forwarding: Default::default(),
            applier: None,
            is_managed: config.link.is_managed,
            certificate: None,
            compresses: config.link.compresses,
            own_settings: (config.storage.node_id, own.collect()),
            queries: Arc::new(Semaphore::new(QUERIES_MAX)),
        }
    }

    /// Prepares what a core may give to this site: its settings and its certificate.
    pub fn serve_core(&mut self, broker: LocalLink, settings: &Settings, config: &Config, has_mqtt: bool) {
        let applier = SiteApplier { broker, has_mqtt, authorizer: config.api.authorizer.clone() };
        let is_declined = !self.is_managed && settings.get("tidemark.join.managed").is_some_and(|own| !own.is_empty());
        self.applier = (!is_declined).then(|| Arc::new(applier) as _);
        self.certificate = site_certificate::path(settings);
    }
}

struct Commands(Arc<DeviceService>);

#[deny(clippy::missing_trait_methods)]
impl CommandLedger for Commands {
    fn has_commands(&self, topic: &str) -> bool {
        self.0.has_core_commands(topic)
    }

    fn has_responses(&self, topic: &str) -> bool {
        self.0.has_responses_for_core(topic)
    }

    fn is_purged(&self, topic: &str) -> bool {
        self.0.is_purged(topic)
    }

    fn finished(&self, topic_id: Uuid, partition: i32) -> BoxFuture<'_, Result<StoredQueue, String>> {
        Box::pin(async move { self.0.finished_commands(topic_id, partition).await.map_err(|error| error.to_string()) })
    }

    fn finish(&self, topic_id: Uuid, partition: i32, finished: StoredQueue) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.0.finish_commands(topic_id, partition, &finished).await.map_err(|error| error.to_string())
        })
    }
}

#[deny(clippy::missing_trait_methods)]
impl Host for LinkHost {
    fn client_config(&self) -> ClientConfig {
        self.clients.config(CLIENT_ID, Principal::broker(), Ipv4Addr::LOCALHOST.into())
    }

    fn connect_broker(
        &self,
        address: &str,
        caller: &Caller,
        ports: Vec<ForwardedPort>,
    ) -> BoxFuture<'static, io::Result<Wire>> {
        let address = if address.is_empty() { LOCAL_BOOTSTRAP } else { address }.to_owned();
        // Whatever another site has sent, it never gets the principal of a user or of the broker.
        let principal = Principal::parse(&caller.principal).filter(|principal| principal.link_role().is_some());
        let (brokers, client) = (self.clients.brokers.clone(), caller.address);
        Box::pin(async move {
            let principal = principal.ok_or(io::ErrorKind::PermissionDenied)?;
            Ok(Box::new(brokers.connect_forwarded(&address, principal, client, ports).await?) as Wire)
        })
    }

    fn connect_peer(&self, broker: i32) -> BoxFuture<'static, io::Result<Wire>> {
        let brokers = self.clients.brokers.clone();
        Box::pin(async move { Ok(Box::new(brokers.connect_link(broker).await?) as Wire) })
    }

    fn dial(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Wire>> {
        self.machine.network.dial_for_link(host.to_owned(), port)
    }

    fn changes(&self) -> watch::Receiver<i64> {
        self.broker.changes()
    }

    fn cluster(&self) -> ClusterView {
        let image = self.broker.image();
        let view = |broker: &Broker| BrokerView {
            id: broker.id,
            address: address::join(&broker.host, broker.port),
            is_up: self.probe.state.is_in_service(broker.id),
        };
        ClusterView { id: image.cluster_id().to_owned(), brokers: image.brokers().map(view).collect() }
    }

    fn topic(&self, name: &str) -> Option<TopicView> {
        let image = self.broker.image();
        let topic = image.topic(name)?;
        Some(TopicView {
            leader: topic.partition(0).and_then(|first| Some((image.leader_of(first)?, first.leader_epoch))),
            source: topic.mirror.as_ref().map(|mirror| (mirror.source_cluster_id.clone(), mirror.source_topic.clone())),
        })
    }

    fn topic_names(&self, prefix: &str) -> Vec<String> {
        self.broker.image().topics_under(prefix).map(|topic| topic.name.clone()).collect()
    }

    fn fingerprint(&self, prefix: &str) -> u64 {
        let (image, mut all) = (self.broker.image(), 0);
        for topic in image.topics_under(prefix) {
            let mut hasher = DefaultHasher::new();
            let mirror = topic.mirror.as_ref().map(|mirror| (mirror.epoch, std::mem::discriminant(&mirror.state)));
            (topic.id, &topic.configs, mirror).hash(&mut hasher);
            topic.partitions.iter().for_each(|partition| image.leader_of(partition).hash(&mut hasher));
            all ^= hasher.finish();
        }
        all
    }

    fn limits(&self, edge: &str) -> Option<Limits> {
        self.broker
            .image()
            .namespace(edge)
            .map(|own| Limits { partitions: own.partitions_max, disk_bytes: own.bytes_max })
    }

    fn secret(&self) -> Option<Secret> {
        self.broker.image().login_secret().cloned()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.broker.free_bytes()
    }

    fn disk_full_in_days(&self) -> Option<u64> {
        Some(self.probe.state.partitions().disk_full_in()?.as_secs() / 86_400)
    }

    fn machine_ms(&self) -> i64 {
        self.machine.clock.read().machine_ms
    }

    fn audit(&self, caller: &Caller, event: &'static str, subject: &str) {
        audit::changed(
            &Principal::parse(&caller.principal).unwrap_or_else(Principal::anonymous),
            caller.address,
            event,
            &subject,
        );
    }

    fn jobs(&self) -> tidemark_jobs::Runner {
        self.probe.state.jobs()
    }

    fn check(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async {
            let Some(client) = self.probe.client().await else { return Vec::new() };
            let (admin, forwarding) =
                (client.admin(), self.forwarding.get_or_init(|| client.with_own_connections().admin()));
            let state = match Overview::query(&admin, forwarding).await {
                Some(overview) => Ok(overview.state),
                None => ClusterState::settled(&admin, forwarding).await,
            };
            match state {
                Ok(state) => state
                    .concerns()
                    .into_iter()
                    .filter(|one| ![kind::EDGE, kind::LOSS].contains(&&*one.kind))
                    .map(|one| one.message)
                    .collect(),
                Err(error) => vec![format!("the brokers cannot be checked: {error}")],
            }
        })
    }

    fn open_losses(&self) -> Vec<Loss> {
        self.probe.state.open_losses()
    }

    fn open_losses_of(&self, edge: &str) -> Vec<Loss> {
        self.broker.image().losses().of_edge(edge).iter().filter(|loss| !loss.is_acknowledged).cloned().collect()
    }

    fn acknowledgements(&self, edge: &str) -> Option<u64> {
        let (image, mut hasher) = (self.broker.image(), DefaultHasher::new());
        image
            .losses()
            .of_edge(edge)
            .iter()
            .filter(|loss| loss.is_acknowledged)
            .for_each(|loss| (&loss.id, loss.version, loss.at_ms).hash(&mut hasher));
        image.records_losses().then(|| hasher.finish())
    }

    fn start_wait(&self) -> std::time::Duration {
        self.start_wait
    }

    fn release_work(&self) {
        self.probe.state.set_awaits_takeover(false);
    }

    fn continues_copies(&self) -> bool {
        self.continues_copies
    }

    fn unless_given_up<'a>(&'a self, left: BoxFuture<'a, ()>, change: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        Box::pin(async { self.probe.state.liveness().unless_given_up(left, change).await.unwrap_or_default() })
    }

    fn compresses(&self) -> bool {
        self.compresses
    }

    fn setting(&self, topic: Option<&str>, key: &str) -> Option<String> {
        let (image, (id, in_file)) = (self.broker.image(), &self.own_settings);
        let of_topic = topic.and_then(|name| image.topic(name)?.configs.get(key)).map(String::as_str);
        of_topic
            .or(image.broker_config(*id, key))
            .or(in_file.get(key).map(String::as_str))
            .map(|value| value.trim().to_ascii_lowercase())
    }

    fn applier(&self) -> Option<Arc<dyn Applier>> {
        self.applier.clone().filter(|_| self.is_managed)
    }

    fn applier_unless_declined(&self) -> Option<Arc<dyn Applier>> {
        self.applier.clone()
    }

    fn has_ownership(&self) -> bool {
        self.broker.image().allows(tidemark_server::metadata::Format::Ownership, 0)
    }

    fn wants_certificate(&self) -> bool {
        self.certificate.is_some()
    }

    fn install_certificate(&self, pem: &str) -> Result<(), String> {
        let install = || self.certificate.iter().try_for_each(|path| site_certificate::install(path, pem));
        tidemark_server::os::blocking::off_runtime(install).map_err(|failure| failure.in_one_line())
    }

    fn open_query(&self, caller: &Caller) -> io::Result<Wire> {
        let principal = Principal::parse(&caller.principal).filter(|principal| principal.link_role().is_some());
        let client =
            self.clients.config("tidemark-query", principal.ok_or(io::ErrorKind::PermissionDenied)?, caller.address);
        let busy = |_| io::Error::other(format!("it runs {QUERIES_MAX} queries, which is the limit"));
        let (turn, (own, other)) =
            (self.queries.clone().try_acquire_owned().map_err(busy)?, tokio::io::duplex(16 << 10));
        tasks::spawn(TaskKind::Connection, async move {
            Box::pin(remote::serve(Box::new(own), client)).await;
            drop(turn);
        });
        Ok(Box::new(other))
    }

    fn until_messages_wanted(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(router) = self.router.upgrade() {
                router.until_active().await
            } else {
                std::future::pending().await
            }
        })
    }

    fn carry_messages(&self, wire: Wire, rights: Option<RightsOfEdge>) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(router) = self.router.upgrade() {
                router.serve_site(Box::new(wire), rights).await;
            }
        })
    }

    fn commands(&self) -> Option<Arc<dyn CommandLedger>> {
        Some(Arc::new(Commands(self.devices.upgrade()?)))
    }

    fn own_tenants(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async {
            let Some(devices) = self.devices.upgrade() else { return Vec::new() };
            devices.own_tenants().await
        })
    }

    fn meet_tenants<'a>(&'a self, edge: &'a str, ids: &'a [String]) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let Some(devices) = self.devices.upgrade() else { return Ok(()) };
            devices.meet_tenants(edge, ids).await.map_err(|error| error.to_string())
        })
    }

    fn has_unconfirmed_restore(&self) -> bool {
        self.broker.image().restore() != tidemark_server::metadata::Restore::None
    }

    fn restore_of(&self, topic: &str) -> i32 {
        self.broker.image().topic(topic).map_or(0, |topic| topic.restored_epoch)
    }

    fn audit_refusal(&self, address: IpAddr, reason: &str) {
        audit::login_failed(None, address, "edge link", &reason);
    }
}
