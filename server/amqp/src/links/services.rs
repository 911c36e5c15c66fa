//! What all connections of a broker share.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock, atomic::AtomicUsize},
    time::Duration,
};

use futures_util::future::join3;
use tidemark_client::{
    Client,
    wire::own_topics::{CORE_DEVICES, DEVICES},
};
use tidemark_devices::DeviceService;
use tidemark_server_gateway::{Arrivals, Flags, LocalCluster, MemoryBudget, Metric, Protocol};
use tidemark_system::shares::{Share, Shares};
use tidemark_system::{
    Mutex,
    memory::{self, Pool},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinHandle,
};

use super::{
    AmqpOptions, feeds::Feeds, producers::Producers, queues::Workers, stored_queues::Storing,
    subscriptions::Subscriptions,
};
use crate::{
    address::AddressRules,
    fault::{LIMIT, NOT_FOUND, Result},
    router::Router,
};

/// The place of a receiver that reads the log for itself.
pub(super) type OwnReader = (OwnedSemaphorePermit, Option<Share>);

/// The flag that says that users or permissions may have changed.
pub(crate) const RECHECK: u8 = 2;
pub(crate) const STOPPING: u8 = 4;
const RECHECK_PAUSE: Duration = Duration::from_millis(250);
/// Each replay, browser, selector on a queue and subscriber that has fallen behind reads the log by itself.
const OWN_READERS_MAX: usize = 1000;

/// The values of `tidemark.amqp.*`, which also apply to STOMP.
#[derive(Debug, Clone)]
pub struct AmqpConfig {
    /// Other names for addresses.
    pub rules: AddressRules,
    /// The most connections on all ports.
    pub connections_max: usize,
    /// The size limit of an encoded message.
    pub message_bytes_max: usize,
    /// A connection ends after this much silence.
    pub silence_max: Duration,
}

pub(crate) struct Services {
    pub config: AmqpConfig,
    pub(super) options: AmqpOptions,
    pub cluster: Arc<LocalCluster>,
    pub protocol: Arc<Protocol>,
    pub router: Arc<Router>,
    pub devices: Arc<DeviceService>,
    /// Reads the records for receivers, who may never take them.
    pub(super) reading: Client,
    pub arriving: Arc<Arrivals>,
    pub(super) uncommitted: MemoryBudget,
    /// The flags of each client, by their address.
    pub(super) clients: Mutex<BTreeMap<usize, Arc<Flags>>>,
    pub(super) workers: Workers,
    pub(super) feeds: Feeds,
    pub(super) producers: Producers,
    pub(super) subscriptions: OnceLock<Subscriptions>,
    pub(super) storing: Storing,
    /// Count the messages that went to one of several queues.
    pub(super) turns: [AtomicUsize; 32],
    own_readers: Arc<Semaphore>,
    readers_of_tenants: Shares,
    pub accepted: Metric,
    pub refused: Metric,
    pub(super) delivered: Metric,
    pub(super) dropped: Metric,
}

/// A task that ends when this is dropped.
pub(super) struct Task(pub JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Services {
    pub fn new(
        cluster: Arc<LocalCluster>,
        devices: Arc<DeviceService>,
        router: Arc<Router>,
        config: AmqpConfig,
        options: AmqpOptions,
    ) -> Arc<Self> {
        let (metric, (clients, workers, feeds, subscriptions)) =
            (|name, help| cluster.broker.metric(name, help), Default::default());
        let protocol = Protocol::new(
            cluster.clone(),
            "AMQP/STOMP",
            metric("tidemark_amqp_connections", "open connections of AMQP and STOMP"),
            metric(
                "tidemark_amqp_connections_closed_total",
                "connections of AMQP and STOMP that the broker has refused or closed",
            ),
            metric(
                "tidemark_amqp_missed_offsets_total",
                "offsets that were gone before a subscriber or a replay had read them",
            ),
        );
        Arc::new(Self {
            protocol: Arc::new(protocol),
            reading: cluster.client.waiting_for_memory(),
            arriving: Arrivals::new(memory::share(Pool::Messages), 128 << 10),
            uncommitted: MemoryBudget::new(memory::share(Pool::Messages)).exempting(4 << 10),
            producers: Producers::new(),
            readers_of_tenants: Shares::default(),
            own_readers: Arc::new(Semaphore::new(OWN_READERS_MAX)),
            accepted: metric(
                "tidemark_amqp_messages_accepted_total",
                "messages that were committed, or that a receiver has accepted directly",
            ),
            refused: metric("tidemark_amqp_messages_refused_total", "messages of senders with any other outcome"),
            delivered: metric("tidemark_amqp_messages_delivered_total", "messages that were sent to receivers"),
            dropped: metric(
                "tidemark_amqp_messages_dropped_total",
                "deliveries outside queues that were rejected or have used up their attempts",
            ),
            storing: Storing::default(),
            turns: Default::default(),
            config,
            options,
            cluster,
            router,
            devices,
            clients,
            workers,
            feeds,
            subscriptions,
        })
    }

    pub fn warn(&self, message: fmt::Arguments<'_>) {
        self.protocol.warn(message);
    }

    pub(super) fn own_reader(&self, outlet: &crate::outlet::Outlet) -> Result<OwnReader> {
        let take = |tenant: Arc<str>| {
            let cause =
                format!("the tenant {tenant} has its part of the replays, browsers, selectors and slow subscribers");
            self.readers_of_tenants
                .take(tenant, 1, self.own_readers.available_permits())
                .ok_or_else(|| LIMIT.because(cause))
        };
        let part = outlet.tenant.clone().map(take).transpose()?;
        let cause =
            "the broker serves 1,000 replays, browsers, selectors on queues and slow subscribers, which is its limit";
        Ok((self.own_readers.clone().try_acquire_owned().map_err(|_| LIMIT.because(cause))?, part))
    }

    /// Returns the topic behind one of Hono's addresses, and whether its tenant exists.
    pub(super) async fn hono_topic(&self, kind: &str, (tenant, site): (&str, &str)) -> Result<(String, bool)> {
        let hint = "the cluster has no tenants, and this is one of Hono's addresses; --amqp-map can give it a topic";
        NOT_FOUND
            .unless([DEVICES, CORE_DEVICES].iter().any(|own| self.cluster.broker.topic(own.name).is_some()), hint)?;
        Ok(self.devices.devices().await?.topic_at_site(kind, tenant, site).await?)
    }

    /// Returns whether there is any client.
    pub fn tell_all(&self, flag: u8) -> bool {
        self.clients.lock().values().map(|flags| flags.raise(flag)).count() > 0
    }

    /// Does the work that belongs to no connection.
    pub async fn keep_up(self: Arc<Self>) {
        let job =
            self.cluster.job("amqp-permissions", "changed permissions do not reach the connections of AMQP and STOMP");
        let recheck = job
            .woken_by(self.cluster.broker.changes())
            .pausing(RECHECK_PAUSE)
            .run(|| async { _ = self.tell_all(RECHECK) });
        let sweeps =
            join3(self.delete_abandoned_subscriptions(), self.delete_unused_addresses(), self.extend_subscriptions());
        tokio::join!(biased; recheck, self.producers.abort_former(&self.cluster), sweeps);
    }
}
