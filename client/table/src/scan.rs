//! Reads the records of one part that lie in the range: all of them, or the latest of each key.

use std::ops::Range;

use tidemark_client::{
    Bound, Client, Cursor, Event, Missed, Next, Order, ReadError, Record, TopicReader, TopicReaderConfig, Visitor,
};

use crate::{ExportConfig, ExportError, Part, TableRange, latest::Latest};

const MEMORY_BYTES: usize = 4 << 20;
const FETCH_BYTES: usize = 1 << 20;

/// One step of a scan.
pub(crate) enum Found {
    Record(Record),
    Missed(Missed),
    /// A sentence about a gap that lies outside the range of times.
    Excused(String),
    /// A record without a key, in a scan of latest values.
    Keyless(i64),
    /// Records that were lent, or are outside the range of times, outdated, or the tombstones of latest values.
    Skipped,
}

/// Returns the settings of a reader of a part.
pub(crate) fn reading(config: &ExportConfig, range: &TableRange, part: &Part, order: Order) -> TopicReaderConfig {
    let [from, to] =
        [part.start, part.end_position()].map(|at| Bound::Cursor(Cursor::from_iter([(part.partition, at)])));
    TopicReaderConfig {
        partitions: Some(vec![part.partition]),
        from,
        to,
        order,
        isolation: range.isolation,
        fetch_bytes: FETCH_BYTES,
        memory_bytes: MEMORY_BYTES,
        keys: config.wanted_keys(),
        records: config.query.of_topic(&part.topic).wanted_records(range.times_in(&part.topic, &config.query).cloned()),
        ..Default::default()
    }
}

/// A reader that leaves out the records with other timestamps. The query selects by the times in payloads.
pub(crate) struct Pass {
    pub reader: TopicReader,
    timestamps: Option<Range<i64>>,
}

impl Pass {
    pub async fn open(
        client: &Client,
        (config, range, part): (&ExportConfig, &TableRange, &Part),
        reading: TopicReaderConfig,
    ) -> Result<Self, ReadError> {
        let timestamps = range.timestamps.clone().filter(|_| !config.query.has_clock(&part.topic));
        Ok(Self { reader: TopicReader::open(client.clone(), &part.topic, reading).await?, timestamps })
    }

    /// `visit` gets most records of a forward pass, in place of the result.
    pub async fn next(&mut self, visit: Option<&mut Visitor<'_>>) -> Result<Option<Found>, ReadError> {
        let is_outside = |ms| self.timestamps.as_ref().is_some_and(|wanted| !wanted.contains(&ms));
        if self.reader.peek() == Next::Unknown {
            match visit {
                Some(visit) if self.timestamps.is_none() => self.reader.lend(&mut *visit).await?,
                Some(visit) => self.reader.lend(&mut |lent| is_outside(lent.raw.timestamp_ms) || visit(lent)).await?,
                None => self.reader.load().await?,
            }
            return Ok(Some(Found::Skipped));
        }
        Ok(self.reader.next().await?.map(|event| match event {
            Event::Record(_, record) if is_outside(record.timestamp_ms) => Found::Skipped,
            Event::Record(_, record) => Found::Record(record),
            Event::Missed(missed) => Found::Missed(missed),
        }))
    }
}

pub(crate) enum Scan {
    All(Box<Pass>),
    Latest(Box<Latest>),
}

impl Scan {
    pub async fn open(
        client: &Client,
        config: &ExportConfig,
        range: &TableRange,
        part: &Part,
    ) -> Result<Self, ReadError> {
        let terms = (config, range, part);
        Ok(match config.latest_keys_max {
            Some(keys_max) => Self::Latest(Box::new(Latest::open(client, terms, keys_max).await?)),
            None => Self::All(Box::new(Pass::open(client, terms, reading(config, range, part, Order::Arrival)).await?)),
        })
    }

    pub fn reader(&self) -> &TopicReader {
        match self {
            Self::All(pass) => &pass.reader,
            Self::Latest(latest) => &latest.pass.reader,
        }
    }

    pub async fn next(
        &mut self,
        client: &Client,
        terms @ (config, range, part): (&ExportConfig, &TableRange, &Part),
        visit: Option<&mut Visitor<'_>>,
    ) -> Result<Option<Found>, ExportError> {
        let found = match self {
            Self::All(pass) => pass.next(visit).await?,
            Self::Latest(latest) => latest.next(client, terms).await?,
        };
        if let Some(Found::Missed(missed)) = &found
            && let Some(times) = range.times_in(&part.topic, &config.query)
            && let Some(note) = Box::pin(config.filter(client).excuse_gap(client, missed, times)).await?
        {
            return Ok(Some(Found::Excused(note)));
        }
        Ok(found)
    }
}
