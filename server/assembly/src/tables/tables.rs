//! Starts and stops the jobs of the tables in the metadata, and answers the broker's questions about them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::wire::{
    broker::{BrokerProblem, kind},
    health::{HealthSource, Loss},
};
use tidemark_export::iceberg::{Table, Terms, Totals, newest_metadata};
use tidemark_jobs::Audience;
use tidemark_messages::table::{DescribedTable, LoadTableResponse, TableOptions, TablePositions};
use tidemark_query::SchemaSource;
use tidemark_server::{
    api::{FoundTable, TableHost},
    config::Config,
    metadata::Table as Definition,
    metrics::Registry,
    tasks::{self, TaskKind},
};
use tidemark_store::{S3Server, SharedStore};
use tidemark_system::{
    Mutex,
    memory::{self, Pool},
};
use tokio::{
    sync::{Notify, Semaphore, watch},
    task::AbortHandle,
    time::timeout,
};

use super::{lag, location::Locations, status::Status, writer::Writer};
use crate::{Network, connector::LocalClients, failure::Failure, probe::Probe};

/// A request gives the store this long, so that its caller gets the cause before it gives up.
const STORE_WITHIN: Duration = Duration::from_secs(20);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_LONGEST: Duration = Duration::from_secs(30);

pub(crate) struct Tables {
    pub(super) probe: Arc<Probe>,
    pub(super) clients: LocalClients,
    locations: Locations,
    /// The stores of the tables, by their locations.
    stores: Mutex<BTreeMap<String, SharedStore>>,
    running: Mutex<BTreeMap<String, (Arc<Running>, AbortHandle)>>,
    pub(super) turn: Semaphore,
}

/// A table of the metadata. Its jobs take steps only on the controller.
pub(super) struct Running {
    pub name: String,
    pub definition: Arc<Definition>,
    pub status: Mutex<Status>,
    /// Tells the writer not to wait for the end of its interval.
    pub hurry: Notify,
}

impl Tables {
    pub fn new(probe: Arc<Probe>, clients: LocalClients, config: &Config, network: Arc<dyn Network>) -> Arc<Self> {
        let tables = Arc::new(Self {
            probe,
            clients,
            locations: Locations::new(config, network),
            stores: Mutex::default(),
            running: Mutex::default(),
            turn: Semaphore::new(1),
        });
        tables.probe.state.set_table_host(Arc::downgrade(&tables) as _);
        tables.probe.state.add_health_source(Arc::downgrade(&tables) as _);
        tables.probe.tables.get_or_init(|| Arc::downgrade(&tables));
        tables
    }

    /// Runs until `stopped` turns true. A step may end anywhere, because only its commit counts.
    pub async fn run(self: Arc<Self>, mut stopped: watch::Receiver<bool>) {
        let mut changes = self.probe.state.changes();
        loop {
            self.follow(self.probe.state.image().tables());
            tokio::select! {
                Ok(()) = changes.changed() => {}
                _ = stopped.wait_for(|stopped| *stopped) => break,
            }
        }
        self.follow(&BTreeMap::new());
    }

    fn follow(self: &Arc<Self>, wanted: &BTreeMap<String, Arc<Definition>>) {
        let mut running = self.running.lock();
        for (_, (table, task)) in running.extract_if(.., |name, (table, _)| wanted.get(name) != Some(&table.definition))
        {
            task.abort();
            self.stores.lock().remove(&table.definition.location);
        }
        for (name, definition) in wanted {
            if !running.contains_key(name) {
                let definition = definition.clone();
                let table = Arc::new(Running {
                    name: name.clone(),
                    definition,
                    status: Mutex::default(),
                    hurry: Notify::new(),
                });
                let task = tasks::spawn(TaskKind::Route, self.clone().run_jobs(table.clone()));
                running.insert(name.clone(), (table, task.abort_handle()));
            }
        }
    }

    async fn run_jobs(self: Arc<Self>, table: Arc<Running>) {
        let state = &self.probe.state;
        let name = &table.name;
        let writing = state.jobs().job("iceberg", format!("the table {name} gets no rows"));
        let writing = writing.owned_by(state.while_controller()).telling(Audience::Check(kind::TABLE));
        let writing =
            writing.woken_by(&table.hurry).retrying(RETRY_FIRST, RETRY_LONGEST.min(table.definition.interval));
        let writing = writing.finally(|| async { *table.status.lock() = Status::default() }.boxed());
        let watching = state.jobs().job("iceberg-lag", format!("the lag of the table {name} is unknown"));
        let watching = watching.owned_by(state.while_controller()).telling(Audience::Check(kind::TABLE));
        tokio::join!(
            writing.run_with(|| Writer::new(&self, &table), |writer, turn| writer.step(turn.take_news()).boxed()),
            watching.run(|| lag::watch(&self, &table)),
        );
    }

    pub(super) fn store_of(&self, table: &Definition) -> Result<SharedStore, Failure> {
        let known = self.stores.lock().get(&table.location).cloned();
        let store = known.map_or_else(|| self.locations.open(&table.location), Ok)?;
        self.stores.lock().insert(table.location.clone(), store.clone());
        Ok(store)
    }

    pub(super) fn terms(&self, table: &Definition) -> Terms {
        Terms {
            interval: table.interval,
            snapshot_life: table.snapshot_life,
            file_bytes: memory::share(Pool::TableFile),
            environment: self.clients.environment.clone(),
        }
    }

    fn all(&self) -> Vec<(Arc<Running>, AbortHandle)> {
        self.running.lock().values().cloned().collect()
    }

    /// Adds the series of the tables that this broker writes.
    pub fn add_metrics(&self, registry: &Registry) {
        for (table, _) in self.all().into_iter().take(self.probe.names_max) {
            let status = table.status.lock();
            let set = |name, help, value: Option<i64>| {
                value.into_iter().for_each(|value| registry.gauge(name, help, &[("table", &table.name)]).set(value));
            };
            let lag = status.lag.as_ref();
            set("tidemark_table_lag_records", "offsets that the table has not read", lag.and_then(|lag| lag.offsets));
            set("tidemark_table_lag_seconds", "how long the oldest of them has waited", lag.map(|lag| lag.ms / 1000));
            let totals = status.totals.as_ref();
            set("tidemark_table_rows", "rows of the table", totals.map(|totals| totals.rows as i64));
            set("tidemark_table_files", "data files of the table", totals.map(|totals| totals.files as i64));
        }
    }

    async fn find(&self, definition: &Definition, adopts: bool) -> Result<FoundTable, Failure> {
        self.locations.check(&definition.location)?;
        if let Some((topic, client)) = definition.schemas_topic.as_ref().zip(self.probe.client().await) {
            SchemaSource::topic(client.clone(), topic, &definition.source).map_err(Failure::new)?;
        }
        let image = self.probe.state.image();
        let store = self.locations.open(&definition.location)?;
        let table = Table::load_or_create(store, self.terms(definition), image.cluster_id()).await?;
        if table.cluster() != image.cluster_id() && !adopts {
            let failure =
                Failure::new(format!("{} has a table of the cluster {}", definition.location, table.cluster()));
            return Err(
                failure.next("choose another location, or add --adopt, which stops that cluster from writing it")
            );
        }
        Ok(FoundTable { id: table.id(), rows: table.totals().rows })
    }

    async fn newest(&self, table: &Definition) -> Result<LoadTableResponse, Failure> {
        let (metadata_location, metadata) = newest_metadata(self.store_of(table)?).await?;
        let mut response = LoadTableResponse { metadata_location, metadata, ..Default::default() };
        if table.location.starts_with("s3://") {
            let S3Server { endpoint, region, has_bucket_in_path } =
                S3Server::of(&self.locations.config(&table.location));
            response = LoadTableResponse { endpoint, region: Some(region), has_bucket_in_path, ..response };
        }
        Ok(response)
    }
}

async fn in_time<T>(table: &Definition, work: impl Future<Output = Result<T, Failure>>) -> Result<T, String> {
    let late = |_| format!("{} has not answered within {} s; check the store", table.location, STORE_WITHIN.as_secs());
    timeout(STORE_WITHIN, work).await.map_err(late)?.map_err(|failure| failure.in_one_line())
}

const PANICKED: &str = "gets no rows: its job has failed; the broker's log has the cause, and a restart continues it";

#[deny(clippy::missing_trait_methods)]
impl TableHost for Tables {
    fn prepare<'a>(&'a self, table: &'a Definition, adopts: bool) -> BoxFuture<'a, Result<FoundTable, String>> {
        Box::pin(in_time(table, self.find(table, adopts)))
    }

    fn load<'a>(&'a self, table: &'a Definition) -> BoxFuture<'a, Result<LoadTableResponse, String>> {
        Box::pin(in_time(table, self.newest(table)))
    }

    fn describe<'a>(
        &'a self,
        name: &'a str,
        table: &'a Definition,
        wants_positions: bool,
    ) -> BoxFuture<'a, DescribedTable> {
        Box::pin(async move {
            let running = self.running.lock().get(name).filter(|(own, _)| *own.definition == *table).cloned();
            if let Some((running, _)) = running.as_ref().filter(|_| !wants_positions) {
                lag::measure(self, running).await;
            }
            let sources = self.probe.state.sources_of_table(&self.probe.state.image(), table);
            let unknown = Mutex::default();
            let status = running.as_ref().map_or(&unknown, |(running, _)| &running.status).lock();
            let total = |count: fn(&Totals) -> Option<i64>| status.totals.as_ref().and_then(count).unwrap_or(-1);
            let failure = status.failure.as_ref().map(|cause| format!("gets no rows: {cause}"));
            let panic = running.as_ref().filter(|(_, task)| task.is_finished()).map(|_| PANICKED.to_owned());
            let known = status.positions.clone().unwrap_or_default();
            let positions = sources.topics.iter().filter(|_| wants_positions).map(|(name, topic)| TablePositions {
                topic: name.clone(),
                offsets: (0..topic.partitions).map(|index| known.offset(name, topic.id, index)).collect(),
            });
            DescribedTable {
                name: name.to_owned(),
                options: TableOptions {
                    source: table.source.clone(),
                    location: table.location.clone(),
                    interval_ms: table.interval.as_millis() as i64,
                    snapshot_life_ms: table.snapshot_life.as_millis() as i64,
                    schemas_topic: table.schemas_topic.clone(),
                },
                principal: table.principal.clone(),
                broker_id: self.probe.state.id(),
                topics: sources.topics.len() as i32,
                rows: total(|totals| Some(totals.rows as i64)),
                files: total(|totals| Some(totals.files as i64)),
                bytes: total(|totals| Some(totals.bytes as i64)),
                updated_ms: total(|totals| totals.updated_ms),
                lag: status.lag.as_ref().and_then(|lag| lag.offsets).unwrap_or(-1),
                lag_ms: status.lag.as_ref().map_or(-1, |lag| lag.ms),
                problems: panic
                    .or(failure)
                    .into_iter()
                    .chain(status.problems(&sources))
                    .map(|one| format!("it {one}"))
                    .collect(),
                notes: status.notes(&sources),
                positions: positions.collect(),
            }
        })
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for Tables {
    fn problems(&self) -> Vec<BrokerProblem> {
        let mut problems = Vec::new();
        for (table, task) in self.all() {
            let sources = self.probe.state.sources_of_table(&self.probe.state.image(), &table.definition);
            let all = table
                .status
                .lock()
                .problems(&sources)
                .into_iter()
                .chain(task.is_finished().then(|| PANICKED.to_owned()));
            problems.extend(all.map(|one| BrokerProblem::new(kind::TABLE, format!("the table {} {one}", table.name))));
        }
        problems
    }

    /// A table records its losses itself, before its positions pass them.
    fn losses(&self) -> Vec<Loss> {
        Vec::new()
    }
}
