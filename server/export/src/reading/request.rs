//! What a command wants to read. An edge of another release may get it, and refuses the fields that it does not know.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidemark_client::{Bound, Client, Isolation, Order, TopicReaderConfig};
use tidemark_query::{Clauses, Decoder, Query, RecordFilter, SchemaLocation, SchemaSource};
use tidemark_table::{ExportConfig, topics_matching};

use super::Sink;
use crate::failure::Failure;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// For a table, this may be a pattern.
    pub topic: String,
    pub range: Range,
    clauses: Vec<(String, String)>,
    /// The most records or rows.
    pub max: Option<u64>,
    pub table: Option<TableOptions>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Range {
    /// All, if it is empty.
    pub partitions: Vec<i32>,
    pub from: End,
    pub to: End,
    pub follows: bool,
    pub last: Option<u64>,
    pub is_reversed: bool,
    pub is_committed: bool,
}

/// A time ago counts from the clock of the command's machine.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum End {
    Earliest,
    Latest,
    Offset(i64),
    Timestamp(i64),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableOptions {
    pub format: String,
    pub is_latest: bool,
    pub sample: u64,
    pub is_strict: bool,
    pub allows_missed: bool,
    pub has_exact_text: bool,
}

/// What a read may keep in memory.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    reader_bytes: usize,
    summary_bytes: usize,
    latest_keys: usize,
}

impl Limits {
    /// The digests of these keys take 570 MB.
    pub const OF_COMMAND: Self = Self { reader_bytes: 32 << 20, summary_bytes: 256 << 20, latest_keys: 29_000_000 };
    pub const OF_BROKER: Self = Self { reader_bytes: 4 << 20, summary_bytes: 16 << 20, latest_keys: 900_000 };
}

impl From<Bound> for End {
    fn from(bound: Bound) -> Self {
        match bound {
            Bound::Offset(offset) => Self::Offset(offset),
            Bound::Timestamp(ms) => Self::Timestamp(ms),
            Bound::Latest => Self::Latest,
            _ => Self::Earliest,
        }
    }
}

impl Request {
    pub fn new(topic: &str, range: Range, query: &Query) -> Self {
        let clauses = query.clauses().iter().map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
        Self { topic: topic.to_owned(), range, clauses, max: None, table: None }
    }
}

/// A request with its cluster.
pub struct Read {
    pub client: Client,
    pub(super) request: Request,
    pub query: Arc<Query>,
    pub(super) schemas: Option<SchemaSource>,
    limits: Limits,
}

impl Read {
    pub fn new(
        client: Client,
        request: Request,
        schemas: Option<SchemaLocation>,
        limits: Limits,
    ) -> Result<Self, Failure> {
        let mut clauses = Clauses::default();
        request.clauses.iter().try_for_each(|(name, text)| clauses.set(name, text)).map_err(Failure::new)?;
        let query = Query::from_clauses(clauses)
            .and_then(|query| if request.range.follows { query.endless() } else { Ok(query) })?
            .into();
        let schemas =
            schemas.map(|location| location.open(&client, &request.topic)).transpose().map_err(Failure::new)?;
        Ok(Self { client, request, query, schemas, limits })
    }

    /// Adds what these topics say about their records to the query.
    pub async fn join_topics(&mut self, topics: &[String]) -> Result<(), Failure> {
        self.query = self.query.for_topics(&self.client, topics).await?;
        Ok(())
    }

    pub async fn run(mut self, sink: &mut dyn Sink) -> Result<(), Failure> {
        let is_table = self.request.table.is_some();
        let name = &self.request.topic;
        let topics = if is_table { topics_matching(&self.client, name).await? } else { vec![name.clone()] };
        self.join_topics(&topics).await?;
        match () {
            () if is_table => self.table(&topics, sink).await,
            () if !self.query.is_summary() => self.records(sink).await,
            () if self.request.range.follows => self.windows(sink).await,
            () => self.summary(sink).await,
        }
    }

    pub fn reader_config(&self) -> TopicReaderConfig {
        let Range { ref partitions, from, to, follows, last, is_reversed, is_committed } = self.request.range;
        let [from, to] = [from, to].map(|end| match end {
            End::Earliest => Bound::Earliest,
            End::Latest => Bound::Latest,
            End::Offset(offset) => Bound::Offset(offset),
            End::Timestamp(ms) => Bound::Timestamp(ms),
        });
        TopicReaderConfig {
            partitions: Some(partitions.clone()).filter(|chosen| !chosen.is_empty()),
            from,
            to,
            follows,
            last,
            order: match (follows, is_reversed) {
                (true, _) => Order::Arrival,
                (_, true) => Order::NewestFirst,
                _ => Order::OldestFirst,
            },
            isolation: if is_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
            memory_bytes: self.limits.reader_bytes,
            fetch_bytes: self.limits.reader_bytes / 8,
            ..TopicReaderConfig::default()
        }
    }

    pub fn export_config(&self, is_incremental: bool) -> Result<ExportConfig, Failure> {
        let (query, schemas, summary_bytes_max) = (self.query.clone(), self.schemas.clone(), self.limits.summary_bytes);
        let mut config = ExportConfig {
            query,
            schemas,
            summary_bytes_max,
            is_incremental,
            allows_missed: true,
            ..ExportConfig::default()
        };
        if let Some(TableOptions { ref format, is_latest, sample, is_strict, allows_missed, has_exact_text }) =
            self.request.table
        {
            let (format, latest_keys_max) =
                (format.parse().map_err(Failure::new)?, is_latest.then_some(self.limits.latest_keys));
            config =
                ExportConfig { format, latest_keys_max, sample, is_strict, allows_missed, has_exact_text, ..config };
        }
        config.conflict().map_or(Ok(config), |conflict| Err(Failure::new(conflict)))
    }

    pub fn filter(&self, is_following: bool) -> Option<RecordFilter> {
        let decoder = Decoder::for_query(&self.query, &self.client, self.schemas.clone());
        RecordFilter::for_reading(
            self.query.clone(),
            decoder.map(|decoder| if is_following { decoder.following() } else { decoder }),
        )
    }
}
