//! Answers the broker's requests about tables.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tidemark_export::iceberg::{Newest, Table, Totals};
use tidemark_messages::table::{DescribedTable, LoadTableResponse, TableOptions, TablePositions};
use tidemark_query::SchemaSource;
use tidemark_server::{
    api::{FoundTable, LoadedTable, TableHost},
    metadata::Table as Definition,
};
use tidemark_store::S3Server;
use tidemark_system::Mutex;
use tokio::time::timeout;

use super::{
    lag,
    running::{PANICKED, Tables},
};
use crate::failure::Failure;

/// A request gives the store this long, so that its caller gets the cause before it gives up.
const STORE_WITHIN: Duration = Duration::from_secs(20);

impl Tables {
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

    async fn newest(&self, table: &Definition) -> Result<LoadedTable, Failure> {
        let Newest { url: metadata_location, json: metadata, topics } = Newest::load(self.store_of(table)?).await?;
        let mut response = LoadTableResponse { metadata_location, metadata, ..Default::default() };
        if table.location.starts_with("s3://") {
            let S3Server { endpoint, region, has_bucket_in_path } =
                S3Server::of(&self.locations.config(&table.location));
            response = LoadTableResponse { endpoint, region: Some(region), has_bucket_in_path, ..response };
        }
        Ok(LoadedTable { response, topics })
    }
}

async fn in_time<T>(table: &Definition, work: impl Future<Output = Result<T, Failure>>) -> Result<T, String> {
    let late = |_| format!("{} has not answered within {} s; check the store", table.location, STORE_WITHIN.as_secs());
    timeout(STORE_WITHIN, work).await.map_err(late)?.map_err(|failure| failure.in_one_line())
}

#[deny(clippy::missing_trait_methods)]
impl TableHost for Tables {
    fn prepare<'a>(&'a self, table: &'a Definition, adopts: bool) -> BoxFuture<'a, Result<FoundTable, String>> {
        Box::pin(in_time(table, self.find(table, adopts)))
    }

    fn load<'a>(&'a self, table: &'a Definition) -> BoxFuture<'a, Result<LoadedTable, String>> {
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
