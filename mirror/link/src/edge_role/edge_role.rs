//! The state of the edge's role in one broker, and which broker of the site holds the link.

use std::sync::Arc;

use tidemark_client::{
    CompactedTable,
    wire::{edge::EDGE_TOPIC, own_topics::LINK},
};
use tidemark_jobs::{Job, Owner, While};
use tidemark_mirror::Metrics;
use tidemark_system::Mutex;

use super::{
    budget::Meter,
    health::SiteHealth,
    managed::{Below, Managed},
    mirrors::{LINK_IS_DOWN, Mirrors},
};
use crate::{
    early_stream::ask_ahead,
    error::{LinkError, Result, temporary, within},
    host::Wire,
    message::{BYTES_MAX, Grant, Health, Opened, Request, ServiceRequest, ask, encode, receive},
    mux::Mux,
    overview::Uplink,
    packed::packed,
    site::{LOCAL_STEP_MAX, Readiness, STEP_MAX, Site},
};

pub(crate) struct Edge {
    pub(super) site: Arc<Site>,
    pub readiness: Readiness,
    pub(super) table: CompactedTable,
    /// The connection and the address of the core.
    pub(super) link: Mutex<Option<(Mux, String)>>,
    pub(super) error: Mutex<Option<LinkError>>,
    /// They keep running between two connections, so a reconnect costs no change of the core's metadata.
    pub(super) mirrors: Mutex<Option<Mirrors>>,
    pub metrics: Metrics,
    pub(super) site_health: Mutex<SiteHealth>,
    pub(super) meter: Meter,
    pub(super) managed: Managed,
    pub(super) below: Option<Arc<dyn Below>>,
    /// Whether both sides of the current connection compress, once the core has said so.
    pub(super) compresses: tokio::sync::watch::Sender<Option<bool>>,
    /// The address of the connection that ended last.
    pub(super) last_address: Mutex<String>,
    /// What the core issues a certificate for, once it has said so.
    pub(super) grant: tokio::sync::watch::Sender<Option<Option<Grant>>>,
}

impl Edge {
    pub fn new(site: Arc<Site>, below: Option<Arc<dyn Below>>) -> Arc<Self> {
        let (table, (link, error, mirrors)) =
            (CompactedTable::new(site.client.clone(), EDGE_TOPIC, 0), Default::default());
        Arc::new(Self {
            site,
            readiness: Readiness::new(),
            table,
            link,
            error,
            mirrors,
            metrics: Metrics::default(),
            site_health: Mutex::default(),
            meter: Meter::default(),
            managed: Managed::default(),
            below,
            compresses: Default::default(),
            last_address: Mutex::default(),
            grant: Default::default(),
        })
    }

    fn is_edge(&self) -> bool {
        self.site.config.token.is_some() || self.site.host.topic(EDGE_TOPIC).is_some()
    }

    /// Returns the broker that must hold the link, and its leader epoch.
    pub(super) fn holder(&self) -> Option<(i32, i32)> {
        self.site.host.topic(EDGE_TOPIC)?.leader
    }

    /// Returns the holder if it is another broker.
    pub fn other_holder(&self) -> Option<i32> {
        self.holder().map(|(id, _)| id).filter(|id| *id != self.site.config.broker_id)
    }

    /// Serves until the broker stops.
    pub async fn run(self: &Arc<Self>, of_own_edges: &(dyn Fn() -> Vec<String> + Sync)) {
        let mut work = Box::pin(async {
            While::new(self.site.host.changes(), || self.is_edge()).take().await;
            tidemark_system::recent_log::keep(true);
            tokio::join!(self.release_work_when_informed(), async {
                self.readiness.reach(&self.site, || self.prepare()).await;
                tokio::join!(
                    self.site.follow(&self.table, EDGE_TOPIC),
                    self.follow_ancestors(),
                    self.keep_connected(),
                    self.keep_checking(of_own_edges),
                    self.keep_applying(),
                    self.keep_installing(),
                    self.keep_budget()
                );
            });
        });
        self.site.until_stopped(&mut work).await;
        // The work is not dropped yet, so the mirrors can use its connection to tell the core that they exit.
        let mirrors = self.mirrors.lock().take().filter(|_| self.link.lock().is_some());
        if let Some(mirrors) = mirrors {
            mirrors.stop().await;
        }
        self.disconnect();
        drop(work);
        if self.other_holder().is_none() {
            drop(tokio::time::timeout(LOCAL_STEP_MAX / 5, self.store_usage()).await);
        }
    }

    async fn prepare(&self) -> Result<()> {
        self.site.prepare_topic(EDGE_TOPIC, &LINK).await?;
        match &self.site.config.token {
            Some(token) => self.store_token(token).await,
            None => Ok(self.table.catch_up().await?),
        }
    }

    async fn follow_ancestors(&self) {
        let mut changes = self.table.subscribe();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            self.note_missing_documents();
            self.site.ancestors.send_replace(self.identity().current.map(|own| own.ancestors).unwrap_or_default());
        }
    }

    /// Declares a job of the broker that holds the link.
    pub(super) fn job(&self, name: &'static str, consequence: &str) -> Job<'_> {
        let holds = || self.holder().is_some() && self.other_holder().is_none();
        self.site.job(name, consequence).owned_by(While::new(self.site.host.changes(), holds))
    }

    pub(super) fn let_go(&self) {
        tracing::info!("this broker no longer holds the link to the core");
        *self.mirrors.lock() = None;
        self.meter.forget();
        self.forget_settings();
        self.disconnect();
    }

    pub(super) fn disconnect(&self) {
        self.compresses.send_replace(Some(false));
        if let Some((mux, address)) = self.link.lock().take() {
            *self.last_address.lock() = address;
            mux.close(LINK_IS_DOWN);
        }
    }

    /// Opens a stream on this broker's connection.
    pub async fn open(&self, request: &Request) -> Result<Opened> {
        let (mux, _) = self.link.lock().clone().ok_or_else(|| temporary(LINK_IS_DOWN))?;
        let service = if let Request::Service(request) = request { Some(request.service.as_str()) } else { None };
        within(STEP_MAX, "the core", ask(mux.open(service)?, encode(request))).await
    }

    /// Opens a stream to the broker of the core with this address, or to any for an empty one.
    pub(super) async fn open_broker(&self, address: String) -> Result<Wire> {
        let compresses =
            self.compresses.subscribe().wait_for(Option::is_some).await.is_ok_and(|known| *known == Some(true));
        let (mux, _) = self.link.lock().clone().ok_or_else(|| temporary(LINK_IS_DOWN))?;
        let request = if compresses { Request::PackedKafka(address) } else { Request::Kafka(address) };
        let wire = ask_ahead(mux.open(None)?, encode(&request)).await?;
        Ok(if compresses { packed(wire) } else { wire })
    }

    /// Opens a stream to a service through whichever broker holds the link.
    pub async fn open_service(&self, request: ServiceRequest) -> Result<Opened> {
        match self.other_holder() {
            Some(holder) => self.site.ask_peer(holder, &Request::Upward(request)).await,
            None => self.open(&Request::Service(request)).await,
        }
    }

    /// The core's commands wait for its time, so this also keeps an older image of the site from delivering finished ones.
    pub async fn open_time_and_secret(&self) -> Result<Opened> {
        let informed = self
            .mirrors
            .lock()
            .as_ref()
            .map(Mirrors::knows_finished_commands)
            .ok_or_else(|| temporary(LINK_IS_DOWN))?;
        within(LOCAL_STEP_MAX, "the downward mirror", informed).await?;
        self.open(&Request::TimeAndSecret).await
    }

    pub async fn time_and_secret(&self) -> Result<(i64, String)> {
        let mut opened = match self.other_holder() {
            Some(holder) => self.site.ask_peer(holder, &Request::TimeAndSecret).await?,
            None => self.open_time_and_secret().await?,
        };
        receive(&mut opened.wire, BYTES_MAX).await
    }

    pub(super) fn health(&self) -> Health {
        let (brokers, of_mirrors) =
            (self.site.host.cluster().brokers, self.mirrors.lock().as_ref().map(Mirrors::health));
        let mut of_mirrors = of_mirrors.unwrap_or_default();
        of_mirrors.problems.extend(self.site_health.lock().wait.map(str::to_owned));
        of_mirrors.problems.extend(self.budget_problem());
        of_mirrors.problems.extend(self.settings_problem().into_iter().chain(self.certificate_problem()));
        of_mirrors.problems.extend(self.site.backends.problems());
        let [bytes_today, bytes_this_month] = self.bytes_used().map(Some);
        Health {
            brokers: brokers.len() as u64,
            bytes_today,
            bytes_this_month,
            brokers_up: brokers.iter().filter(|broker| broker.is_up).count() as u64,
            free_bytes: self.site.host.free_bytes(),
            disk_full_in_days: self.site.host.disk_full_in_days(),
            ..of_mirrors
        }
    }

    pub fn is_connected(&self) -> bool {
        self.link.lock().is_some()
    }

    /// Describes the link as this broker sees it, unless the site is no edge.
    pub fn uplink(&self) -> Option<Uplink> {
        let identity = self.is_edge().then(|| self.identity())?;
        let (name, fingerprint) = identity.current.or(identity.pending).map(|own| (own.name, own.key.pin)).unzip();
        let name = name.or_else(|| Some(self.site.config.token.as_ref()?.name.clone())).unwrap_or_default();
        let connected_to = self.link.lock().as_ref().map(|(_, address)| address.clone());
        let error = self.readiness.now().err().or_else(|| self.error.lock().clone()).map(|error| error.message);
        let settings = self.managed.outcome.borrow().clone().map(|outcome| outcome.applied);
        Some(Uplink {
            name,
            connected_to,
            settings,
            error,
            health: self.health(),
            fingerprint: fingerprint.unwrap_or_default(),
        })
    }

    /// Describes the link as its holder sees it.
    pub async fn uplink_of_site(&self) -> Option<Uplink> {
        let (own, Some(holder)) = (self.uplink()?, self.other_holder()) else { return self.uplink() };
        let asked =
            async { receive(&mut self.site.ask_peer(holder, &Request::Describe(None)).await?.wire, BYTES_MAX).await };
        asked.await.unwrap_or_else(|error| Some(Uplink { error: Some(error.message), ..own }))
    }
}
