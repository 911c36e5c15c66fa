//! Finds the source of a receiver by its address, and checks its permissions.

use std::sync::Arc;

use tidemark_client::{admin::OffsetSpec, queue::Queue, wire::queue_admin::DeadKind};
use tidemark_query::position::Position;
use tidemark_server_gateway::Permission;
use tokio::time::timeout;

use super::{
    Client, Receiver, SubscriptionName,
    browser::Browser,
    destinations::ARRIVAL_MAX,
    feeds::Subscriber,
    gathering::{Gathered, Gathering},
    queues::{QueueWorker, Taking},
    source::Source,
    stored_queues::{QueueUse, is_no_such_group},
};
use crate::{
    address::{Address, Naming, Stored, routed_name},
    fault::{DENIED, INVALID, NOT_ALLOWED, NOT_FOUND, Result, UNSUPPORTED},
    message::{Filter, hono::Scope},
    outlet::Outlet,
};

/// The queues that also have the dead messages of others, with the names that ActiveMQ's brokers give them.
const DEAD_QUEUES: [(&str, DeadKind); 3] =
    [("DLQ", DeadKind::Failed), ("ActiveMQ.DLQ", DeadKind::Failed), ("ExpiryQueue", DeadKind::Expired)];

/// What a client has asked for.
#[derive(Debug, Default)]
pub(crate) struct Wish {
    pub address: String,
    /// Whether an address without a prefix means the topic or its queue, if the client has said so.
    pub is_topic: Option<bool>,
    pub browses: bool,
    pub selector: String,
    pub no_local: bool,
    pub from: Option<Position>,
    /// It applies only to a topic, because a queue is durable and shared anyway.
    pub subscription: Option<SubscriptionName>,
    /// The name under which Hono's applications share the messages.
    pub hono_name: Option<String>,
    /// After how long without a use a new queue is to be deleted.
    pub unused_ms: Option<i64>,
}

impl Receiver {
    pub async fn open(client: Arc<Client>, wish: Wish) -> Result<Self> {
        let mut filter = Filter::new(&wish.selector, wish.no_local.then_some(client.origin))?;
        if let Some(device) = &client.device {
            NOT_ALLOWED.unless(
                filter.selector.is_none() && wish.from.is_none() && !wish.browses,
                "commands have no filters",
            )?;
            let mut receiver = Self::new(client.clone(), filter);
            receiver.source = Source::Commands(Box::new(device.subscribe(&wish.address).await?));
            return Ok(receiver);
        }
        let mut address = client.address(&wish.address)?;
        match &mut address {
            Address::Hono(kind, tenant, rest) => {
                let rule =
                    "applications receive from telemetry/TENANT, event/TENANT and command_response/TENANT/REPLY-ID";
                let is_response = *kind == "command_response";
                NOT_FOUND.unless(*kind != "command" && !(is_response && rest.is_empty()), rule)?;
                filter.hono =
                    Some(Box::new(Scope { tenant: tenant.clone(), reply_id: is_response.then(|| rest.clone()) }));
            }
            Address::Stored(stored) => {
                stored.from = stored.from.or(wish.from);
                stored.is_topic = stored.is_topic.or(wish.is_topic);
                stored.unused_ms = stored.unused_ms.or(wish.unused_ms);
                filter.replays = stored.from.is_some() || stored.partition.is_some();
                if let Naming::Mqtt { name, .. } = &stored.naming {
                    filter.mqtt = Some(name.as_str().into());
                }
            }
            Address::Routed(_) => {}
        }
        let mut receiver = Self::new(client, filter);
        receiver.source = match address {
            Address::Stored(stored) if stored.has_wildcards() => receiver.open_matching(stored, &wish).await?,
            Address::Stored(stored) => receiver.open_stored(stored, &wish).await?,
            Address::Routed(address) => receiver.open_routed(address, &wish)?,
            Address::Hono(kind, tenant, rest) => receiver.open_hono(kind, (&tenant, &rest), &wish).await?,
        };
        Ok(receiver)
    }

    fn need(&mut self, topic: &str, group: Option<&str>) -> Result {
        (self.topic, self.group) = (Some(topic.into()), group.map(Into::into));
        self.check_permissions()
    }

    async fn gather(&self, what: Gathered) -> Result<Source> {
        Gathering::begin(self.client.clone(), self.outlet.clone(), what).await.map(Source::Many)
    }

    async fn open_matching(&mut self, address: Stored, wish: &Wish) -> Result<Source> {
        UNSUPPORTED.unless(
            address.is_topic != Some(false) && address.group.is_none() && !self.outlet.filter.replays,
            "an address with wildcards must be a topic, without from and partition",
        )?;
        let Some(name) = &wish.subscription else {
            return self.gather(Gathered::Topics { address, group: None, is_new: true }).await;
        };
        NOT_ALLOWED.unless(
            self.client.services.cluster.broker.has_stored_queues(),
            "a named subscription with wildcards needs level 3 of the cluster; run `tidemark cluster upgrade`",
        )?;
        let subscription = self.subscription.insert(name.open(&self.client, &address, wish).await?.into());
        let (group, is_new) = (subscription.row.group.clone(), subscription.is_new);
        self.group = Some(group.as_str().into());
        self.gather(Gathered::Topics { address, group: Some(group), is_new }).await
    }

    async fn open_stored(&mut self, mut stored: Stored, wish: &Wish) -> Result<Source> {
        let (client, replays) = (self.client.clone(), self.outlet.filter.replays);
        let services = &client.services;
        let is_plain_queue = stored.is_topic != Some(true) && stored.group.is_none() && !replays;
        if let Some((_, kind)) = DEAD_QUEUES.iter().find(|(name, _)| *name == stored.name)
            && is_plain_queue
            && services.cluster.broker.has_stored_queues()
        {
            return self.gather(Gathered::Dead { kind: *kind, own: stored, browses: wish.browses }).await;
        } else if !replays {
            client.claim(&mut stored, |topic| Permission::Read(topic)).await?;
            stored.is_topic = services.check_kind(&stored)?;
        }
        let is_of_mqtt = matches!(stored.naming, Naming::Mqtt { .. });
        let is_topic = stored.is_topic.unwrap_or(is_of_mqtt) && stored.group.is_none();
        let subscription = wish.subscription.as_ref().filter(|_| is_topic);
        INVALID.unless(
            !replays || (subscription.is_none() && stored.group.is_none()),
            "a queue or a subscription cannot have from or partition",
        )?;
        self.need(&stored.topic, (!replays && !is_topic).then_some(stored.queue()))?;
        if !replays {
            client.find_or_create(&stored).await?;
        }
        self.address_use = services.use_address(&stored.topic);
        if let Some(name) = subscription {
            let subscription = self.subscription.insert(name.open(&client, &stored, wish).await?.into());
            let (group, from) = (subscription.row.group.clone(), Some(OffsetSpec::Latest));
            self.need(&stored.topic, Some(&group))?;
            self.store(&stored, &group, from).await;
            let queue = Queue::new(services.reading.clone(), &group, &stored.topic).committed();
            queue.open(from).await?;
            return QueueWorker::join(&client, queue, &self.outlet, Taking::Subscription).map(Source::Queue);
        } else if replays || is_topic {
            return Subscriber::begin(services, stored, false, self.outlet.clone()).await.map(Source::Feed);
        }
        let from = services.start_of_queue(&stored);
        self.store(&stored, stored.queue(), from).await;
        self.open_queue(stored.queue(), &stored.topic, from, wish).await
    }

    /// A queue works even if it cannot be stored now. That is logged, and its next client tries again.
    async fn store(&self, stored: &Stored, group: &str, from: Option<OffsetSpec>) {
        let _ = timeout(ARRIVAL_MAX, self.client.services.store_queue(QueueUse::of(stored, group, from, false))).await;
    }

    async fn open_queue(&self, group: &str, topic: &str, from: Option<OffsetSpec>, wish: &Wish) -> Result<Source> {
        let services = &self.client.services;
        let queue = Queue::new(services.reading.clone(), group, topic).committed();
        if services.cluster.broker.topic(topic).is_some()
            && let Err(error) = queue.open(from).await
        {
            if is_no_such_group(&error) {
                return Err(NOT_ALLOWED
                    .because(format!("{group} is a consumer group; name another queue, as in {topic}::workers")));
            }
            // The worker serves the other partitions while one has no leader.
            if !error.retryable() || from.is_some() {
                return Err(error.into());
            }
        }
        match wish.browses {
            true => Browser::begin(services, queue, self.outlet.clone()).map(Source::Browser),
            false => QueueWorker::join(&self.client, queue, &self.outlet, Taking::Queue).map(Source::Queue),
        }
    }

    fn open_routed(&mut self, address: Arc<str>, wish: &Wish) -> Result<Source> {
        let (router, is_topic) = (self.client.services.router.clone(), wish.is_topic == Some(true));
        let is_lasting = wish.from.is_some() || (is_topic && wish.subscription.is_some());
        NOT_ALLOWED
            .unless(!is_lasting, "this address stores nothing, so it has no replay and no named subscription")?;
        if let Some(name) = routed_name(&address) {
            NOT_ALLOWED.unless(!wish.browses || is_topic, "this address stores nothing, so it cannot be browsed")?;
            self.need(name, Some(name))?;
            return Ok(Source::Routed {
                _registration: router.register(address.clone(), self.outlet.clone()),
                address,
                stuck_at: None,
            });
        }
        let own = router.node(&address)?.filter(|node| Arc::ptr_eq(&node.store.flags, &self.client.flags));
        let (node, outlet): (_, &Arc<Outlet>) = (
            own.ok_or_else(|| {
                DENIED.because("only the connection that has created a dynamic node can receive from it")
            })?,
            &self.outlet,
        );
        if let Some(mut all) = node.subscribers.as_ref().map(|all| all.lock()) {
            all.retain(|other| other.strong_count() > 0);
            all.push(Arc::downgrade(outlet));
            return Ok(Source::Node { address, store: None });
        } else if !wish.browses {
            return Ok(Source::Node { address, store: Some(node.store.clone()) });
        }
        let copies = Vec::from_iter(node.store.inbox.lock().copies());
        copies.into_iter().filter(|copy| outlet.filter.takes(&copy.bytes, 0)).for_each(|copy| outlet.push(copy));
        Ok(Source::Outlet)
    }

    /// Events are a queue. The others follow their topic, unless receivers of telemetry share a name.
    async fn open_hono(&mut self, kind: &str, (tenant, rest): (&str, &str), wish: &Wish) -> Result<Source> {
        let services = self.client.services.clone();
        let (topic, exists) =
            services.hono_topic(kind, (tenant, if kind == "command_response" { "" } else { rest })).await?;
        let name =
            wish.hono_name.as_deref().filter(|_| kind != "command_response").or((kind == "event").then_some("amqp"));
        // All tenants may share one topic.
        let scope =
            if topic.ends_with(&format!("{kind}.{tenant}")) { topic.clone() } else { format!("{topic}.{tenant}") };
        let group = name.filter(|_| wish.from.is_none()).map(|name| format!("{scope}.{name:.200}"));
        self.need(&topic, group.as_deref())?;
        NOT_FOUND.unless(exists, "there is no such tenant")?;
        match group {
            Some(group) => self.open_queue(&group, &topic, (kind != "event").then_some(OffsetSpec::Latest), wish).await,
            None => {
                let source = Stored { topic, from: wish.from, ..Stored::default() };
                Subscriber::begin(&services, source, false, self.outlet.clone()).await.map(Source::Feed)
            }
        }
    }
}
