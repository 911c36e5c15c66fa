//! The broker as MQTT, AMQP and the devices see it.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tidemark_client::{
    Client, ClientConfig, Traffic,
    wire::{
        Secret,
        edge::DOWN_PREFIX,
        health::{HealthSource, Loss},
        queue_admin::QueueReceiver,
        scram::Mechanism,
        tenancy::Tenancy,
    },
};
use tidemark_link::{ErrorKind, Link, Operator};
use tidemark_server::{
    auth::{Principal, audit},
    config::Config,
    metadata::{
        CLUSTER_NAME, ConfigOwner, EntityType, Format, Image, MirrorState, Operation, QuotaEntity, ResourceType, Topic,
        TopicMirror, TopicSettings,
    },
    metrics::Registry,
    node::{LocalAccess, LocalLink, LocalState, Node},
    os::{clock::Clock, thread},
    tasks::{self, TaskKind},
};
use tidemark_server_gateway::{
    Actor, AutoCreation, ByteStream, Keeping, LocalBroker, LoginWatch, Metric, PartitionId, Permission, Reached,
    TopicView,
};
use tokio::{sync::watch, task::JoinHandle};

use super::{connector::LocalClients, gateway_losses::GatewayLosses, http::client_config};

const LASTING_MS: i64 = 3_600_000;
const BAD_SYNC: Duration = Duration::from_secs(1);

pub(super) struct ThisBroker {
    id: i32,
    voters: usize,
    auto_creation: AutoCreation,
    metadata: LocalLink,
    state: LocalState,
    access: LocalAccess,
    clients: LocalClients,
    registry: Registry,
    has_acls: bool,
    losses: Arc<GatewayLosses>,
    clock: Clock,
    link: Arc<OnceLock<Arc<Link>>>,
}

impl ThisBroker {
    pub fn new(
        node: &Node,
        config: &Config,
        clients: LocalClients,
        clock: Clock,
        link: Arc<OnceLock<Arc<Link>>>,
        losses: Arc<GatewayLosses>,
    ) -> Self {
        Self {
            id: config.storage.node_id,
            auto_creation: match config.controller.broker_defaults.fixed.contains_key("default.replication.factor") {
                _ if !config.api.auto_create_topics => AutoCreation::Off,
                true => AutoCreation::WithDefaultReplicas,
                false => AutoCreation::On,
            },
            voters: config.cluster.as_ref().map_or(0, |cluster| cluster.voters.len()),
            metadata: node.local_link(),
            state: node.local_state(),
            losses,
            access: node.local_access(),
            registry: node.registry().clone(),
            has_acls: config.api.authorizer.is_some(),
            clients,
            clock,
            link,
        }
    }

    fn view(&self, image: &Image, topic: &Topic) -> TopicView {
        let is_led_here = topic.partition(0).and_then(|first| image.leader_of(first)) == Some(self.id);
        TopicView { id: topic.id, partitions: topic.partitions.len() as i32, is_led_here }
    }
}

fn principal(actor: &Actor) -> Principal {
    Principal::parse(&actor.principal).unwrap_or_else(Principal::anonymous)
}

fn parts(permission: Permission<'_>) -> (Operation, ResourceType, &str) {
    match permission {
        Permission::Read(topic) => (Operation::Read, ResourceType::Topic, topic),
        Permission::Write(topic) => (Operation::Write, ResourceType::Topic, topic),
        Permission::Alter(topic) => (Operation::Alter, ResourceType::Topic, topic),
        Permission::ReadGroup(group) => (Operation::Read, ResourceType::Group, group),
        Permission::AlterCluster => (Operation::Alter, ResourceType::Cluster, CLUSTER_NAME),
    }
}

#[deny(clippy::missing_trait_methods)]
impl LocalBroker for ThisBroker {
    fn client_config(&self, actor: Option<&Actor>) -> ClientConfig {
        match actor {
            Some(actor) => client_config(&self.clients, principal(actor), actor.address),
            None => self.clients.config("tidemark-devices", Principal::broker(), Ipv4Addr::LOCALHOST.into()),
        }
    }

    fn spawn(&self, is_vital: bool, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        tasks::spawn(if is_vital { TaskKind::Gateway } else { TaskKind::Connection }, task)
    }

    fn metric(&self, name: &'static str, help: &'static str) -> Metric {
        if name.ends_with("_total") {
            let counter = self.registry.counter(name, help, &[]);
            return Box::new(move |by| counter.add(by.max(0) as u64));
        }
        let gauge = self.registry.gauge(name, help, &[]);
        Box::new(move |by| gauge.add(by))
    }

    fn id(&self) -> i32 {
        self.id
    }

    fn is_alone(&self) -> bool {
        self.voters == 0
    }

    fn is_up(&self, id: i32) -> bool {
        self.state.is_in_service(id)
    }

    fn may_be_given_up_since(&self, begun: tokio::time::Instant) -> bool {
        self.state.liveness().may_be_given_up_since(begun)
    }

    fn unless_given_up<'a>(&'a self, left: BoxFuture<'a, ()>, change: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        Box::pin(async { self.state.liveness().unless_given_up(left, change).await.unwrap_or_default() })
    }

    fn cluster_size(&self) -> usize {
        self.metadata.image().replicas_max(self.voters)
    }

    fn auto_creation(&self) -> AutoCreation {
        self.auto_creation
    }

    fn is_upgraded(&self) -> bool {
        self.metadata.image().allows(Format::DeviceState, 0)
    }

    fn has_messaging(&self) -> bool {
        self.metadata.image().allows(Format::Messaging, 0)
    }

    fn has_stored_queues(&self) -> bool {
        self.metadata.image().allows(Format::ShareGroup, 1)
    }

    fn topic_setting(&self, topic: &str, key: &str) -> Option<String> {
        self.metadata.image().topic(topic)?.configs.get(key).cloned()
    }

    fn has_chosen_settings(&self, topic: &str) -> bool {
        let image = self.metadata.image();
        image.topic(topic).is_some_and(|own| own.configs.keys().any(|key| !key.starts_with("tidemark.address.")))
    }

    fn topics_with(&self, key: &str) -> Vec<(String, TopicView)> {
        let image = self.metadata.image();
        let topics = image.topics().filter(|topic| topic.configs.contains_key(key));
        topics.map(|topic| (topic.name.clone(), self.view(&image, topic))).collect()
    }

    fn collides(&self, topic: &str) -> bool {
        let image = self.metadata.image();
        image.topic(topic).is_none() && image.topic_colliding(topic).is_some()
    }

    fn group_setting(&self, group: &str, key: &str) -> Option<String> {
        self.metadata.image().owner_configs().get(&ConfigOwner::Group(group.to_owned()))?.get(key).cloned()
    }

    fn queues_of(&self, topic: &str) -> Vec<String> {
        self.metadata.image().queues_of(topic).map(|groups| groups.keys().cloned().collect()).unwrap_or_default()
    }

    fn is_queue_of(&self, group: &str, topic: &str) -> bool {
        self.metadata.image().queues_of(topic).is_some_and(|groups| groups.contains_key(group))
    }

    fn list_receiver(&self, receiver: QueueReceiver) -> Box<dyn Send + Sync> {
        self.access.list_receiver(receiver)
    }

    fn leader_epochs(&self, topic: &str) -> i64 {
        self.metadata
            .image()
            .topic(topic)
            .map_or(0, |topic| topic.partitions.iter().map(|one| i64::from(one.leader_epoch)).sum())
    }

    fn attempts_max(&self, group: &str) -> i32 {
        self.access.attempts_max(group)
    }

    fn retention_ms(&self, topic: &str) -> Option<i64> {
        self.access.retention_ms(topic)
    }

    fn keeping(&self, topic: &str) -> Keeping {
        let is_lasting = |own: &TopicSettings| {
            !own.compacts && !(own.deletes && (own.retention_bytes >= 0 || (0..LASTING_MS).contains(&own.retention_ms)))
        };
        match self.access.topic_settings(topic) {
            Some(own) if own.volatile => Keeping::Volatile,
            Some(own) if is_lasting(&own) => Keeping::Lasting,
            _ => Keeping::Brief,
        }
    }

    fn batch_bytes_max(&self, topic: &str) -> Option<usize> {
        Some(self.access.topic_settings(topic)?.max_message_bytes)
    }

    fn has_bad_disk(&self) -> bool {
        !self.state.partitions().free_space().query(0) || self.state.has_slow_disk(BAD_SYNC)
    }

    fn has_hanging_write(&self) -> bool {
        self.state.partitions().has_hanging_write(BAD_SYNC)
    }

    fn has_no_space(&self) -> bool {
        const EMPTY_PARTITION_BYTES: u64 = 256 << 10;
        self.state.partitions().free_space().free_bytes() < EMPTY_PARTITION_BYTES
    }

    fn lacks_space_for(&self, (topic_id, index): PartitionId, bytes: usize) -> bool {
        let partitions = self.state.partitions();
        partitions.free_space().was_low()
            && partitions.get(topic_id, index).is_some_and(|own| own.lacks_space_for(bytes))
    }

    fn is_read_only(&self, topic: &str) -> bool {
        self.metadata.image().topic(topic).is_some_and(|topic| topic.is_read_only())
    }

    fn peers(&self) -> Vec<i32> {
        self.metadata.image().brokers().map(|one| one.id).filter(|id| *id != self.id && self.is_up(*id)).collect()
    }

    fn connect_router(&self, broker: i32) -> BoxFuture<'static, Option<Box<dyn ByteStream>>> {
        let brokers = self.clients.brokers.clone();
        Box::pin(async move { Some(Box::new(brokers.connect_router(broker).await.ok()?) as _) })
    }

    fn changes(&self) -> watch::Receiver<i64> {
        self.metadata.changes()
    }

    fn topic(&self, name: &str) -> Option<TopicView> {
        let image = self.metadata.image();
        image.topic(name).map(|topic| self.view(&image, topic))
    }

    fn topics_under(&self, prefix: &str) -> Vec<(String, TopicView)> {
        let image = self.metadata.image();
        image.topics_under(prefix).map(|topic| (topic.name.clone(), self.view(&image, topic))).collect()
    }

    fn copy_from_edge(&self, edge: &str, topic: &str) -> String {
        let (image, prefix) = (self.metadata.image(), format!("{edge}."));
        let is_fed = |mirror: &TopicMirror| mirror.source_topic == topic && mirror.state == MirrorState::Mirroring;
        let fed = image.topics_under(&prefix).find(|copy| copy.mirror.as_ref().is_some_and(is_fed));
        fed.map_or_else(|| format!("{prefix}{topic}"), |copy| copy.name.clone())
    }

    fn restored_end(&self, topic: &str, partition: i32) -> i64 {
        self.metadata
            .image()
            .topic(topic)
            .and_then(|topic| topic.restored_ends.get(partition as usize).copied())
            .unwrap_or(0)
    }

    fn is_restoring(&self) -> bool {
        self.metadata.image().restore().is_loading()
    }

    fn report_loss(&self, loss: Loss) {
        self.losses.add(loss);
    }

    fn report_more_lost(&self, loss: Loss) {
        self.losses.add_more(loss);
    }

    fn await_recorded_losses(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.losses.await_recorded())
    }

    fn add_health_source(&self, source: Weak<dyn HealthSource>) {
        self.losses.state.add_health_source(source);
    }

    fn jobs(&self) -> tidemark_jobs::Runner {
        self.losses.state.jobs()
    }

    fn is_registered(&self, id: i32) -> bool {
        self.metadata.image().broker(id).is_some()
    }

    fn has_user(&self, user: &str) -> bool {
        let image = self.metadata.image();
        Mechanism::ALL.into_iter().any(|mechanism| image.scram_credential(user, mechanism).is_some())
    }

    fn watch_login(&self) -> LoginWatch {
        let watch = self.access.watch_login();
        Box::new(|principal| watch.until_ended(&Principal::parse(principal)?))
    }

    fn replaced_ms(&self, edge: &str) -> Option<i64> {
        let image = self.metadata.image();
        let is_replacement = |loss: &&Loss| loss.site == edge && loss.message.starts_with(tidemark_link::REPLACED);
        image.losses().of_edge(edge).iter().filter(is_replacement).map(|loss| loss.at_ms).max()
    }

    fn has_ownership(&self) -> bool {
        self.metadata.image().allows(Format::Ownership, 0)
    }

    fn tenant_of(&self, user: &str) -> Option<Arc<str>> {
        self.access.tenant_of(user)
    }

    fn tenancy(&self, tenant: &str) -> Option<Tenancy> {
        self.metadata.image().tenants().get(tenant).map(|own| own.tenancy.clone())
    }

    fn members_of(&self, tenant: &str) -> Vec<String> {
        let image = self.metadata.image();
        image.tenants().get(tenant).into_iter().flat_map(|_| image.tenants().members_of(tenant)).cloned().collect()
    }

    fn limits_of_tenant(&self, tenant: &str) -> Option<(i32, i64)> {
        self.metadata
            .image()
            .namespace(tenant)
            .filter(|own| own.is_of_tenant)
            .map(|own| (own.partitions_max, own.bytes_max))
    }

    fn byte_rates(&self, user: &str) -> [Option<f64>; 2] {
        let image = self.metadata.image();
        let quotas = image.quota_entries().get(&QuotaEntity::from([(EntityType::User, Some(user.to_owned()))]));
        ["producer_byte_rate", "consumer_byte_rate"].map(|key| Some(quotas?.get(key)?.get()))
    }

    fn groups_with_settings(&self) -> Vec<String> {
        let image = self.metadata.image();
        let groups = image.owner_configs().keys().filter(|owner| matches!(owner, ConfigOwner::Group(_)));
        groups.map(|owner| owner.name().to_owned()).collect()
    }

    fn group_setting_keys(&self, group: &str) -> Vec<String> {
        let image = self.metadata.image();
        image
            .owner_configs()
            .get(&ConfigOwner::Group(group.to_owned()))
            .into_iter()
            .flat_map(|own| own.keys().cloned())
            .collect()
    }

    fn may(&self, actor: &Actor, permission: Permission<'_>) -> bool {
        self.access.may(&actor.principal, actor.address, parts(permission))
    }

    fn may_describe_cluster(&self, actor: &Actor) -> bool {
        self.access.may(&actor.principal, actor.address, (Operation::Describe, ResourceType::Cluster, CLUSTER_NAME))
    }

    fn authorize(&self, actor: &Actor, permission: Permission<'_>) -> bool {
        let (is_allowed, (operation, resource, name)) = (self.may(actor, permission), parts(permission));
        if !is_allowed {
            audit::denied(&principal(actor), actor.address, operation, resource, name);
        }
        is_allowed
    }

    fn by_filters(
        &self,
        actor: &Actor,
        permission: Permission<'_>,
        applies: &dyn Fn(&str, bool) -> bool,
    ) -> Option<bool> {
        let (operation, _, topic) = parts(permission);
        self.access.by_filters(&actor.principal, actor.address, (operation, topic), applies)
    }

    fn actors_on(&self, topic: &str) -> Vec<Actor> {
        let image = self.metadata.image();
        let acls = image.acls().covering(ResourceType::Topic, topic).flat_map(|acls| acls.all());
        acls.map(|acl| Actor {
            principal: acl.principal.as_str().into(),
            address: acl.host.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        })
        .collect()
    }

    fn goes_to_core(&self, topic: &str) -> bool {
        self.link.get().is_some_and(|link| !link.withholds(topic))
    }

    fn comes_from_core(&self, topic: &str) -> bool {
        let came_down = |mirror: &TopicMirror| mirror.is_read_only() && mirror.source_topic.starts_with(DOWN_PREFIX);
        self.metadata.image().topic(topic).and_then(|topic| topic.mirror.as_ref()).is_some_and(came_down)
    }

    fn reach_edge(&self, own: Client, edge: String) -> BoxFuture<'static, Reached> {
        Box::pin(async move {
            let environment = own.environment().clone();
            match Operator(own).client_config_for_copies(&edge).await {
                Ok(config) => Client::connect_once(config.with_environment(environment))
                    .await
                    .map_or(Reached::Offline, Reached::Brokers),
                Err(error) if error.kind == ErrorKind::Refused => Reached::TooOld,
                Err(_) => Reached::Offline,
            }
        })
    }

    fn has_acls(&self) -> bool {
        self.has_acls
    }

    fn audit(&self, actor: &Actor, event: &'static str, subject: &str) {
        audit::changed(&principal(actor), actor.address, event, &subject);
    }

    fn audit_login(&self, user: &str, address: IpAddr, mechanism: &str, reason: &str) {
        audit::login_failed(Some(user).filter(|user| !user.is_empty()), address, mechanism, &reason);
    }

    fn compute(&self, work: Box<dyn FnOnce() + Send>) {
        drop(thread::spawn("password", work));
    }

    fn secret(&self) -> Option<Secret> {
        self.metadata.image().login_secret().cloned()
    }

    fn is_clock_behind(&self) -> bool {
        self.clock.read().is_behind()
    }

    fn has_edge(&self, name: &str) -> bool {
        self.metadata.image().namespace(name).is_some_and(|namespace| !namespace.is_of_tenant)
    }

    fn ask_core(&self) -> BoxFuture<'static, Option<(i64, Secret)>> {
        let link = self.link.get().cloned();
        Box::pin(async { link?.ask_core().await.ok().map(|(now_ms, secret)| (now_ms, secret.into())) })
    }

    fn has_quotas(&self, actor: &Actor, client_id: &str) -> bool {
        self.access.has_quotas(actor.user(), client_id)
    }

    fn charge(&self, actor: &Actor, client_id: &str, traffic: Traffic, bytes: usize) -> Duration {
        self.access.charge(actor.user(), client_id, traffic == Traffic::Produce, bytes)
    }
}
