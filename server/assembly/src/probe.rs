//! Answers `/ready?scope=broker` and completes `/metrics`. Nothing runs between two requests.

use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tidemark_bridge_http::BrokerProbe;
use tidemark_client::{Admin, Client, admin::FollowerLag};
use tidemark_server::{auth::Principal, metadata::Image, node::LocalState};
use tokio::{
    sync::{Mutex, OnceCell},
    time::{Instant, timeout},
};

use super::{connector::LocalClients, gateway_losses::GatewayLosses, named_metrics, tables::Tables};

/// How long another broker may take.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A partition that has no leader this long after the start does not keep the broker from being ready.
const ELECTION_WITHIN: Duration = Duration::from_secs(15);
/// A broker whose sync takes this long is not ready, even if no other broker is better off.
const SYNC_MAX: Duration = Duration::from_secs(30);
/// The page needs no login, so its callers share one result for this time.
const METRICS_AGE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Probe {
    pub state: LocalState,
    pub losses: Arc<GatewayLosses>,
    pub names_max: usize,
    pub tables: OnceLock<Weak<Tables>>,
    clients: LocalClients,
    client: OnceCell<Client>,
    started: Instant,
    /// The partitions in which this broker has caught up, until that is true of all.
    caught_up: Mutex<Option<BTreeSet<(String, i32)>>>,
    metrics: Mutex<Option<(Instant, String)>>,
}

impl Probe {
    pub fn new(state: LocalState, clients: LocalClients, names_max: usize) -> Self {
        let (client, metrics) = Default::default();
        Self {
            losses: GatewayLosses::register(state.clone()),
            state,
            names_max,
            tables: OnceLock::new(),
            clients,
            client,
            started: Instant::now(),
            caught_up: Mutex::new(Some(BTreeSet::new())),
            metrics,
        }
    }

    pub async fn admin(&self) -> Option<Admin> {
        self.client().await.map(Client::admin)
    }

    pub async fn client(&self) -> Option<&Client> {
        let connect = || {
            Client::connect_once(self.clients.config("tidemark-probe", Principal::broker(), Ipv4Addr::LOCALHOST.into()))
        };
        self.client.get_or_try_init(connect).await.ok()
    }

    /// Returns the partitions that this broker follows, and whether the metadata has it in sync there. A replica that a move
    /// is filling does not count, because no partition depends on it yet.
    fn followed(&self, image: &Image) -> Vec<((String, i32), bool)> {
        let (own, mut all) = (self.state.id(), Vec::new());
        for topic in image.topics() {
            for (index, info) in
                (0..).zip(&topic.partitions).filter(|(_, info)| info.replicas.iter().any(|one| one.broker_id == own))
            {
                let leads = self.state.replica(topic.id, index).is_some_and(|replica| replica.role().leads());
                // An election may be under way.
                let has_majority = info.replicas.iter().filter(|one| image.is_available(one.broker_id)).count() * 2
                    > info.replicas.len();
                let has_leader = image.leader_of(info).is_some_and(|leader| leader != own)
                    || self.started.elapsed() < ELECTION_WITHIN;
                if !leads && has_majority && has_leader && info.replicas.len() > 1 {
                    all.push(((topic.name.clone(), index), info.isr.contains(&own) && !info.is_refilled_on(own)));
                }
            }
        }
        all
    }

    /// Returns the partitions whose leaders have seen this process with all committed records.
    async fn confirmed(&self) -> Option<BTreeSet<(String, i32)>> {
        let (age_ms, mut all) = (self.started.elapsed().as_millis() as i64, BTreeSet::new());
        for (_, dirs) in self.admin().await?.describe_all_log_dirs(ANSWER_WITHIN).await.ok()? {
            for replica in dirs.into_iter().flatten().flat_map(|dir| dir.replicas) {
                let mut own = replica.followers.iter().filter(|lag| lag.broker == self.state.id()).peekable();
                if own.peek().is_some()
                    && own.all(|FollowerLag { caught_up_ms, .. }| caught_up_ms.is_some_and(|ms| ms <= age_ms))
                {
                    all.insert((replica.topic, replica.partition));
                }
            }
        }
        Some(all)
    }
}

#[deny(clippy::missing_trait_methods)]
impl BrokerProbe for Probe {
    fn hides_edges(&self) -> bool {
        self.names_max == 0
    }

    fn outage(&self, topic: Option<&str>) -> Option<String> {
        let outage = self.state.outage()?;
        let image = self.state.image();
        let mut partitions = topic.and_then(|name| image.topic(name)).into_iter().flat_map(|topic| &topic.partitions);
        // No other broker could serve such a partition.
        (!partitions.any(|info| info.broker_ids() == [self.state.id()])).then_some(outage)
    }

    fn until_given_up(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.state.liveness().until_next(|view| view.is_given_up))
    }

    fn until_in_doubt(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.state.liveness().until_in_doubt())
    }

    fn next_outage(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.state.liveness().until_next(|view| view.own.is_out_of_service))
    }

    fn readiness(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            if let Some(outage) = self.state.outage() {
                return Err(outage);
            } else if self.state.has_missed_metadata() {
                return Err("this broker was away, and has yet to catch up with the metadata".to_owned());
            } else if self.state.has_slow_disk(SYNC_MAX) {
                return Err(format!("the disk of this broker takes over {} s for a sync", SYNC_MAX.as_secs()));
            }
            let (mut progress, image) = (self.caught_up.lock().await, self.state.image());
            if !image.is_available(self.state.id()) {
                return Err("the controller has fenced this broker".to_owned());
            }
            let Some(caught_up) = &mut *progress else { return Ok(()) };
            let mut open = self.followed(&image);
            if !open.is_empty() {
                let confirmed = timeout(2 * ANSWER_WITHIN, self.confirmed()).await.ok().flatten().unwrap_or_default();
                caught_up.extend(
                    open.iter()
                        .filter(|(place, is_listed)| *is_listed && confirmed.contains(place))
                        .map(|(place, _)| place.clone()),
                );
                open.retain(|(place, _)| !caught_up.contains(place));
            }
            if !open.is_empty() {
                return Err(format!("this broker has yet to catch up in {} of its partitions", open.len()));
            }
            *progress = None;
            Ok(())
        })
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        Box::pin(async move {
            let mut last = self.metrics.lock().await;
            if let Some((_, page)) = last.as_ref().filter(|(made, _)| made.elapsed() < METRICS_AGE_MAX) {
                return page.clone();
            }
            let page = named_metrics::page(self).await;
            last.insert((Instant::now(), page)).1.clone()
        })
    }
}
