//! The job that writes one table: it adds the new records once in each interval, and merges and deletes files.

use std::{net::Ipv4Addr, time::Duration};

use tidemark_client::{Client, ClientConfig, RetryConfig};
use tidemark_export::iceberg::{Appender, Merger, Pass, Sources, Sweeper, Table};
use tidemark_jobs::Next;
use tidemark_query::SchemaSource;
use tidemark_server::{
    auth::Principal,
    metadata::{Image, Restore, Table as Definition},
};
use tokio::time::Instant;

use super::{
    running::{Running, Tables},
    status::first_of,
};
use crate::failure::Failure;

/// The client id of tables, by which a quota can address their reads.
const CLIENT_ID: &str = "tidemark-table";
/// The other partitions wait while one is tried again.
const RETRY_MAX: Duration = Duration::from_secs(3);

pub(super) struct Writer<'a> {
    tables: &'a Tables,
    running: &'a Running,
    loaded: Option<(Table, Appender)>,
    merger: Merger,
    sweeper: Sweeper,
    /// When all partitions are read next. It is `None` while the table is catching up.
    due: Option<Instant>,
}

impl<'a> Writer<'a> {
    pub fn new(tables: &'a Tables, running: &'a Running) -> Self {
        *running.status.lock() = Default::default();
        Self { tables, running, loaded: None, merger: Merger::default(), sweeper: Sweeper::default(), due: None }
    }

    pub async fn step(&mut self, must_hurry: bool) -> Result<Next, String> {
        self.due.take_if(|due| must_hurry || *due <= Instant::now());
        let stepped = Box::pin(self.write()).await.map_err(|failure| failure.in_one_line());
        self.publish();
        self.running.status.lock().failure = stepped.clone().err();
        stepped
    }

    fn publish(&self) {
        let Some((table, appender)) = &self.loaded else { return };
        let mut status = self.running.status.lock();
        status.show(table);
        status.unread = appender.failures().next().map(|((topic, partition), cause)| {
            let partitions = first_of(&format!("{topic}-{partition}"), appender.failures().len());
            format!("cannot read partition {partitions}, and goes on with the others: {cause}")
        });
    }

    async fn write(&mut self) -> Result<Next, Failure> {
        let Running { definition, .. } = self.running;
        let began = Instant::now();
        match &mut self.loaded {
            Some((table, _)) => table.refresh().await?,
            None => self.loaded = Some(load(self.tables, self.running).await?),
        }
        self.publish();
        let Some((table, appender)) = &mut self.loaded else { return Ok(Next::Now) };
        // A table whose store is away does not get this far, and so delays no other.
        let _turn = self.tables.turn.acquire().await;
        let image = self.tables.probe.state.image();
        let sources = sources(self.tables, &image, definition);
        admit(self.running, &image, table, appender, &sources).await?;
        table.check_hint().await?;
        let swept = self.sweeper.step(table).await;
        if self.due.is_none() {
            let is_complete = appender.step(table, &sources, Pass::All).await?;
            self.due = is_complete.then_some(began + definition.interval);
        } else if appender.failures().len() > 0 && !appender.step(table, &sources, Pass::Failed).await? {
            self.due = None;
        }
        let has_failures = appender.failures().len() > 0;
        let rest = if has_failures { Appender::rest(table) } else { Duration::MAX };
        self.running.status.lock().show(table);
        let merged = self.merger.step(table).await;
        let failure = swept.as_ref().err().or(merged.as_ref().err()).map(Failure::in_one_line);
        self.running.status.lock().upkeep = failure.or_else(|| self.merger.failure().map(str::to_owned));
        Ok(match self.due {
            Some(due) if !merged.is_ok_and(|has_merged| has_merged) => {
                Next::Within(due.saturating_duration_since(Instant::now()).min(rest))
            }
            _ => Next::Now,
        })
    }
}

fn sources(tables: &Tables, image: &Image, definition: &Definition) -> Sources {
    let present = tables.probe.state.sources_of_table(image, definition);
    let topics = || present.topics.keys().filter_map(|name| image.topic(name));
    let restored = topics().filter(|topic| !topic.restored_ends.is_empty());
    let deleted = definition.deleted_topics(image);
    Sources {
        copies: topics().filter(|topic| topic.is_read_only()).map(|topic| topic.name.clone()).collect(),
        restored: restored.map(|one| (one.name.clone(), (one.restored_epoch, one.restored_ends.clone()))).collect(),
        deleted: deleted.map(|one| (one.topic.name.clone(), one.topic.id, one.at_ms)).collect(),
        present,
    }
}

async fn load(tables: &Tables, Running { name, definition, .. }: &Running) -> Result<(Table, Appender), Failure> {
    let table = Table::load(tables.store_of(definition)?, tables.terms(definition)).await?;
    let creator = Principal::parse(&definition.principal).ok_or_else(|| Failure::new("its creator is no principal"))?;
    let address = definition.address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    let config = tables.clients.config(CLIENT_ID, creator, address);
    let client =
        Client::connect(ClientConfig { retry: RetryConfig { timeout: RETRY_MAX, ..config.retry }, ..config }).await?;
    let schemas =
        definition.schemas_topic.as_ref().map(|topic| SchemaSource::topic(client.clone(), topic, &definition.source));
    let admin = tables.probe.admin().await.ok_or_else(|| Failure::new("the broker does not serve yet"))?;
    Ok((table, Appender::new(name, &definition.source, client, admin, schemas.transpose().map_err(Failure::new)?)))
}

/// Makes sure that this definition may write the table, and is its writer.
async fn admit(
    Running { definition, .. }: &Running,
    image: &Image,
    table: &mut Table,
    appender: &Appender,
    sources: &Sources,
) -> Result<(), Failure> {
    let creator = &definition.principal;
    let has_user = || Principal::parse(creator).is_some_and(|own| image.user_entries().contains_key(own.name()));
    let again = "delete the table and create it again at the same location";
    if image.restore() != Restore::None {
        // A restore may be only a drill, while the old cluster still writes the table.
        Err(Failure::new("the cluster was restored").next("`tidemark backup confirm` lets the table go on"))
    } else if definition.has_password && !has_user() {
        Err(Failure::new(format!("its creator {creator} was deleted")).next(format!("as another user, {again}")))
    } else if table.id() != definition.id {
        Err(Failure::new(format!("{} has another table now", definition.location))
            .next(format!("to continue that, {again}")))
    } else if table.writers().last() == Some(&definition.writer) {
        Ok(())
    } else if table.writers().contains(&definition.writer) {
        let other = match table.cluster() {
            id if id == image.cluster_id() => "a restored copy of this cluster".to_owned(),
            id => format!("the cluster {id}"),
        };
        let failure = Failure::new(format!("{other} has taken it over"));
        Err(failure.next(format!("delete it here, or to take it back, {again} with --adopt")))
    } else {
        appender.take_over(table, sources, image.cluster_id(), definition.writer).await
    }
}
