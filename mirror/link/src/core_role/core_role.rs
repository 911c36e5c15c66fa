//! The state of the core's role in one broker, its start and its end.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{
    CompactedTable,
    wire::{edge::CORE_TOPIC, own_topics::EDGES},
};
use tidemark_system::Mutex;
use tidemark_system::memory::{self, Pool};
use tokio::{sync::Notify, time::timeout};

use super::{
    presence::Presence,
    registry::{BROKER, BrokerRow, CoreKeys, KEYS},
    session::Session,
};
use crate::{
    error::Result,
    host::Incoming,
    key::StoredKey,
    mux::UnreadBudget,
    overview::Knock,
    rows,
    site::{Readiness, Site},
};

const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// How long a shutdown waits until it is stored that the edges are gone.
const FAREWELL_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Core {
    pub(super) site: Arc<Site>,
    pub readiness: Readiness,
    pub(super) registry: CompactedTable,
    pub(super) presences: CompactedTable,
    /// The presences that wait to be stored.
    pub(super) unstored: Mutex<BTreeMap<String, Presence>>,
    pub(super) has_unstored: Notify,
    /// The links that this broker holds, by the names of their edges.
    pub(super) sessions: Mutex<BTreeMap<String, Arc<Session>>>,
    /// By `SITE/NAME`: each open stream that this broker has routed there holds a clone.
    pub(super) loads: Mutex<BTreeMap<String, Arc<()>>>,
    /// By `SITE/NAME`: when another provider has last answered in its place.
    pub(super) suspects: Mutex<BTreeMap<String, tokio::time::Instant>>,
    pub(super) budget: Arc<UnreadBudget>,
    /// The keys that this broker has refused, the latest last.
    pub(super) knocks: Mutex<Vec<Knock>>,
    pub(super) parsed: Mutex<super::documents::Parsed>,
    /// The addresses of the other brokers that are fenced.
    pub(super) fenced: tokio::sync::watch::Sender<Vec<String>>,
}

impl Core {
    pub fn new(site: Arc<Site>) -> Arc<Self> {
        let [registry, presences] =
            [0, 1].map(|partition| CompactedTable::new(site.client.clone(), CORE_TOPIC, partition));
        let (unstored, has_unstored, sessions, loads, knocks, parsed, fenced) = Default::default();
        let (readiness, budget) = (Readiness::new(), UnreadBudget::new(memory::share(Pool::Edges)));
        Arc::new(Self {
            site,
            readiness,
            registry,
            presences,
            unstored,
            has_unstored,
            sessions,
            loads,
            suspects: Mutex::default(),
            budget,
            knocks,
            parsed,
            fenced,
        })
    }

    /// Serves until the broker stops.
    pub async fn run(self: &Arc<Self>, edges: Incoming) {
        let work = async {
            self.readiness.reach(&self.site, || self.prepare()).await;
            tracing::info!(addresses = self.site.config.advertised.join(","), "the broker accepts edges");
            let repair = async {
                // A core without edges allows the deletion of its topic, and a restore replaces it.
                let (mut changes, mut registry) = (self.site.host.changes(), self.registry.subscribe());
                let is_listed = || {
                    rows::get::<BrokerRow>(&self.registry.rows(), &format!("{BROKER}{}", self.site.config.broker_id))
                        .is_some_and(|row| row.process == self.site.process)
                };
                while tokio::select! { seen = changes.changed() => seen.is_ok(), seen = registry.changed() => seen.is_ok() }
                {
                    if self.site.host.topic(CORE_TOPIC).is_none() || !is_listed() {
                        self.readiness.reach(&self.site, || self.prepare()).await;
                    }
                }
            };
            let keys =
                self.site.job("link-keys", "the age of the core's key cannot be checked").every(KEY_CHECK_INTERVAL);
            tokio::join!(
                self.site.follow(&self.registry, CORE_TOPIC),
                self.site.follow(&self.presences, CORE_TOPIC),
                self.keep_storing(),
                self.watch_changes(),
                self.spread_changes(),
                self.accept(edges),
                repair,
                keys.run(|| self.renew_key(false))
            );
        };
        self.site.until_stopped(work).await;
        for session in self.all_sessions() {
            self.end(&session, "the broker of the core stops");
        }
        let _ = timeout(FAREWELL_MAX, self.store_presences()).await;
    }

    async fn prepare(&self) -> Result<()> {
        let Site { config, process, .. } = &*self.site;
        self.site.prepare_topic(CORE_TOPIC, &EDGES).await?;
        self.renew_key(false).await?;
        let own =
            BrokerRow { process: *process, addresses: config.advertised.clone(), services: config.exposed.names() };
        self.registry.update(&mut |_| vec![rows::put(format!("{BROKER}{}", config.broker_id), &own)]).await?;
        self.catch_up().await
    }

    /// Makes a new key if one is due or demanded, and removes those that no edge needs.
    pub(super) async fn renew_key(&self, is_demanded: bool) -> Result<()> {
        let (key, now_ms) = (StoredKey::generate(&self.site.sealer()?)?, self.site.now_ms());
        let spare = StoredKey::generate(&self.site.sealer()?)?;
        let mut decide = |rows: &_| {
            let mut keys = CoreKeys::of(rows);
            if is_demanded || keys.is_due(now_ms) {
                // Whoever has stolen the current key has the next one, too.
                keys.keys.push(keys.next.take().filter(|_| !is_demanded).unwrap_or_else(|| key.clone()));
                keys.renewed_ms = now_ms;
            }
            keys.next.get_or_insert_with(|| spare.clone());
            keys.prune(rows);
            vec![rows::put(KEYS, &keys)]
        };
        Ok(self.registry.update(&mut decide).await?)
    }

    pub(super) async fn catch_up(&self) -> Result<()> {
        self.registry.catch_up().await?;
        Ok(self.presences.catch_up().await?)
    }

    pub(super) fn all_sessions(&self) -> Vec<Arc<Session>> {
        self.sessions.lock().values().cloned().collect()
    }

    /// Returns the registered brokers that have accepted edges, each with whether it runs.
    pub(super) fn brokers(&self) -> Vec<(i32, BrokerRow, bool)> {
        let row = |id| rows::get(&self.registry.rows(), &format!("{BROKER}{id}"));
        self.site
            .host
            .cluster()
            .brokers
            .iter()
            .filter_map(|broker| Some((broker.id, row(broker.id)?, broker.is_up)))
            .collect()
    }

    /// Returns the addresses at which edges reach the core.
    pub(super) fn addresses(&self) -> Vec<String> {
        let mut addresses: Vec<String> = self.brokers().into_iter().flat_map(|(_, row, _)| row.addresses).collect();
        addresses.sort();
        addresses.dedup();
        addresses
    }

    /// Returns the ids of this cluster and of those above it.
    pub(super) fn ancestors(&self) -> Vec<String> {
        [vec![self.site.host.cluster().id], self.site.ancestors.borrow().clone()].concat()
    }
}
