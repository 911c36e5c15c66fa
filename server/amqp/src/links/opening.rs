//! Finds the source of a receiver by its address, and checks its permissions.

use std::sync::Arc;

use tidemark_client::{KafkaError, admin::OffsetSpec, queue::Queue};
use tidemark_query::position::Position;

use super::{
    Client, Receiver, SubscriptionName, browser::Browser, feeds::Subscriber, queues::QueueWorker, receiver::Source,
};
use crate::{
    address::{Address, Stored, routed_name},
    fault::{DENIED, INVALID, NOT_ALLOWED, NOT_FOUND, Result},
    message::{Filter, hono::Scope},
    outlet::Outlet,
};

/// What a client has asked for.
#[derive(Debug, Default)]
pub(crate) struct Wish {
    pub address: String,
    /// Whether an address without a prefix means the topic instead of its queue.
    pub is_topic: bool,
    pub browses: bool,
    pub selector: String,
    pub no_local: bool,
    pub from: Option<Position>,
    /// It applies only to a topic, because a queue is durable and shared anyway.
    pub subscription: Option<SubscriptionName>,
    /// The name under which Hono's applications share the messages.
    pub hono_name: Option<String>,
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
        let address = client.address(&wish.address)?;
        if let Address::Hono(kind, tenant, rest) = &address {
            let rule = "applications receive from telemetry/TENANT, event/TENANT and command_response/TENANT/REPLY-ID";
            NOT_FOUND.unless(*kind != "command" && rest.is_empty() != (*kind == "command_response"), rule)?;
            filter.hono = Some(Box::new(Scope {
                tenant: tenant.clone(),
                reply_id: Some(rest.clone()).filter(|id| !id.is_empty()),
            }));
        }
        let mut receiver = Self::new(client, filter);
        receiver.source = match address {
            Address::Stored(stored) => {
                receiver.open_stored(Stored { from: stored.from.or(wish.from), ..stored }, &wish).await?
            }
            Address::Routed(address) => receiver.open_routed(address, &wish)?,
            Address::Hono(kind, tenant, _) => receiver.open_hono(kind, &tenant, &wish).await?,
        };
        Ok(receiver)
    }

    fn need(&mut self, topic: &str, group: Option<&str>) -> Result {
        (self.topic, self.group) = (Some(topic.into()), group.map(Into::into));
        self.check_permissions()
    }

    async fn open_stored(&mut self, stored: Stored, wish: &Wish) -> Result<Source> {
        let (client, topic, replays) =
            (self.client.clone(), &stored.topic, stored.from.is_some() || stored.partition.is_some());
        let is_topic = stored.is_topic.unwrap_or(wish.is_topic) && stored.group.is_none();
        let (subscription, group) =
            (wish.subscription.as_ref().filter(|_| is_topic), stored.group.as_ref().unwrap_or(topic));
        INVALID.unless(
            !replays || (subscription.is_none() && stored.group.is_none()),
            "a queue or a subscription cannot have from or partition",
        )?;
        self.need(topic, (!replays && !is_topic).then_some(group))?;
        if !replays {
            client.access.find_or_create_with(topic, 1).await?;
        }
        if let Some(name) = subscription {
            let subscription =
                self.subscription.insert(name.open(&client, topic, &wish.selector, wish.no_local).await?.into());
            let queue = Queue::new(client.services.reading.clone(), &subscription.row.group, topic).committed();
            self.need(topic, Some(queue.group()))?;
            return QueueWorker::join(&client, queue, &self.outlet, true).map(Source::Queue);
        } else if replays || is_topic {
            return Subscriber::begin(&client.services, stored, self.outlet.clone()).await.map(Source::Feed);
        }
        self.open_queue(group, topic, None, wish).await
    }

    async fn open_queue(&self, group: &str, topic: &str, from: Option<OffsetSpec>, wish: &Wish) -> Result<Source> {
        let services = &self.client.services;
        let queue = Queue::new(services.reading.clone(), group, topic).committed();
        if services.cluster.broker.topic(topic).is_some()
            && let Err(error) = queue.open(from).await
        {
            if error.kafka_error().is_some_and(|error| error.code == KafkaError::GROUP_ID_NOT_FOUND) {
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
            false => QueueWorker::join(&self.client, queue, &self.outlet, false).map(Source::Queue),
        }
    }

    fn open_routed(&mut self, address: Arc<str>, wish: &Wish) -> Result<Source> {
        let router = self.client.services.router.clone();
        let is_lasting = wish.from.is_some() || (wish.is_topic && wish.subscription.is_some());
        NOT_ALLOWED
            .unless(!is_lasting, "this address stores nothing, so it has no replay and no named subscription")?;
        if let Some(name) = routed_name(&address) {
            NOT_ALLOWED
                .unless(!wish.browses || wish.is_topic, "this address stores nothing, so it cannot be browsed")?;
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
        } else if wish.browses {
            node.store
                .inbox
                .lock()
                .copies()
                .filter(|copy| outlet.filter.takes(&copy.bytes, 0))
                .for_each(|copy| outlet.push(copy));
        } else {
            return Ok(Source::Node(node.store.clone()));
        }
        Ok(Source::Outlet)
    }

    /// Events are a queue. The others follow their topic, unless receivers of telemetry share a name.
    async fn open_hono(&mut self, kind: &str, tenant: &str, wish: &Wish) -> Result<Source> {
        let services = self.client.services.clone();
        let (topic, exists) = services.hono_topic(kind, tenant).await?;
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
            None => Subscriber::begin(
                &services,
                Stored { topic, from: wish.from, ..Stored::default() },
                self.outlet.clone(),
            )
            .await
            .map(Source::Feed),
        }
    }
}
