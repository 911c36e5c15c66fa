//! Starts and stops the jobs of the tables in the metadata, and reports their health.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_client::wire::{
    broker::{BrokerProblem, kind},
    health::{HealthSource, Loss},
};
use tidemark_export::iceberg::Terms;
use tidemark_jobs::Audience;
use tidemark_server::{
    config::Config,
    metadata::Table as Definition,
    metrics::Registry,
    tasks::{self, TaskKind},
};
use tidemark_store::SharedStore;
use tidemark_system::{
    Mutex,
    memory::{self, Pool},
};
use tokio::{
    sync::{Notify, Semaphore, watch},
    task::AbortHandle,
};

use super::{lag, location::Locations, status::Status, writer::Writer};
use crate::{Network, connector::LocalClients, failure::Failure, probe::Probe};

const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_LONGEST: Duration = Duration::from_secs(30);
/// It continues "the table NAME".
pub(super) const PANICKED: &str =
    "gets no rows: its job has failed; the broker's log has the cause, and a restart continues it";

pub(crate) struct Tables {
    pub(super) probe: Arc<Probe>,
    pub(super) clients: LocalClients,
    pub(super) locations: Locations,
    /// The stores of the tables, by their locations.
    stores: Mutex<BTreeMap<String, SharedStore>>,
    pub(super) running: Mutex<BTreeMap<String, (Arc<Running>, AbortHandle)>>,
    /// One table at a time takes memory for its rows and files.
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
