//! The broker as MQTT and the devices see it.

use std::{net::Ipv4Addr, time::Duration};

use futures_util::future::BoxFuture;
use tidemark_client::{ClientConfig, Traffic};
use tidemark_gateway::embedded::{Actor, LocalBroker, Metric, Permission, TopicView};
use tidemark_server::{
    auth::{Principal, audit},
    config::Config,
    metadata::{CLUSTER_NAME, Format, Operation, ResourceType, Topic},
    metrics::Registry,
    node::{LocalAccess, LocalLink, Node},
    tasks::{self, TaskKind},
};
use tokio::{sync::watch, task::JoinHandle};

use super::{connector::LocalClients, http::client_config};

pub(super) struct ThisBroker {
    id: i32,
    voters: usize,
    metadata: LocalLink,
    access: LocalAccess,
    clients: LocalClients,
    registry: Registry,
}

impl ThisBroker {
    pub fn new(node: &Node, config: &Config, clients: LocalClients) -> Self {
        Self {
            id: config.storage.node_id,
            voters: config.cluster.as_ref().map_or(0, |cluster| cluster.voters.len()),
            metadata: node.local_link(),
            access: node.local_access(),
            registry: node.registry().clone(),
            clients,
        }
    }
}

fn view(topic: &Topic) -> TopicView {
    TopicView { id: topic.id, partitions: topic.partitions.len() as i32 }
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
        self.metadata.image().brokers().any(|broker| broker.id == id && !broker.fenced)
    }

    fn cluster_size(&self) -> usize {
        self.metadata.image().brokers().count().max(self.voters)
    }

    fn is_upgraded(&self) -> bool {
        self.metadata.image().allows(Format::DeviceState, 0)
    }

    fn changes(&self) -> watch::Receiver<i64> {
        self.metadata.changes()
    }

    fn topic(&self, name: &str) -> Option<TopicView> {
        self.metadata.image().topic(name).map(|topic| view(topic))
    }

    fn topics_under(&self, prefix: &str) -> Vec<(String, TopicView)> {
        self.metadata.image().topics_under(prefix).map(|topic| (topic.name.clone(), view(topic))).collect()
    }

    fn may(&self, actor: &Actor, permission: Permission<'_>) -> bool {
        self.access.may(&actor.principal, actor.address, parts(permission))
    }

    fn authorize(&self, actor: &Actor, permission: Permission<'_>) -> bool {
        let (is_allowed, (operation, resource, name)) = (self.may(actor, permission), parts(permission));
        if !is_allowed {
            audit::denied(&principal(actor), actor.address, operation, resource, name);
        }
        is_allowed
    }

    fn charge(&self, actor: &Actor, client_id: &str, traffic: Traffic, bytes: usize) -> Duration {
        self.access.charge(actor.user(), client_id, traffic == Traffic::Produce, bytes)
    }
}
