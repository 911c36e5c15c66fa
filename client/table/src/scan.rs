//! Reads the records of one part that lie in the range: all of them, or the latest of each key.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
};

use tidemark_client::{Bound, Client, Cursor, Event, Missed, Order, ReadError, Record, TopicReader, TopicReaderConfig};

use crate::{ExportConfig, ExportError, Part, TableRange};

const MEMORY_BYTES: usize = 4 << 20;
const FETCH_BYTES: usize = 1 << 20;

/// One step of a scan.
pub(crate) enum Found {
    Record(Record),
    Missed(Missed),
    /// A record without a key, in a scan of latest values.
    Keyless(i64),
    /// A record that is outside the range of times, outdated, or the tombstone of a latest value.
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
        ..Default::default()
    }
}

/// A pass over one part.
pub(crate) struct Scan {
    pub reader: TopicReader,
    timestamps: Option<Range<i64>>,
    latest: Option<Latest>,
}

/// The state of a scan that reads backwards and takes the first record of each key.
struct Latest {
    /// Digests, so that long keys take no more memory.
    keys: HashSet<[u64; 2]>,
    keys_max: usize,
    /// The offsets of the reader's range without a record so far.
    unused: u64,
    /// Reads the records after the range, if that is allowed.
    later: Option<TopicReaderConfig>,
}

impl Scan {
    pub async fn open(
        client: &Client,
        config: &ExportConfig,
        range: &TableRange,
        part: &Part,
    ) -> Result<Self, ReadError> {
        let keys_max = config.latest_keys_max;
        let own = reading(config, range, part, if keys_max.is_some() { Order::NewestFirst } else { Order::Arrival });
        let later =
            range.ends_at_latest.then(|| TopicReaderConfig { from: own.to.clone(), to: Bound::Latest, ..own.clone() });
        let reader = TopicReader::open(client.clone(), &part.topic, own).await?;
        let latest = keys_max.map(|keys_max| Latest { keys: HashSet::new(), keys_max, unused: part.offsets(), later });
        Ok(Self { reader, timestamps: range.timestamps.clone(), latest })
    }

    pub async fn next(&mut self, client: &Client, part: &Part) -> Result<Option<Found>, ExportError> {
        let record = match self.reader.next().await? {
            Some(Event::Record(_, record)) => record,
            Some(Event::Missed(missed)) => return Ok(Some(Found::Missed(missed))),
            None => return Ok(Box::pin(self.extend(client, part)).await?.then_some(Found::Skipped)),
        };
        if self.timestamps.as_ref().is_some_and(|wanted| !wanted.contains(&record.timestamp_ms)) {
            return Ok(Some(Found::Skipped));
        }
        let Some(latest) = &mut self.latest else { return Ok(Some(Found::Record(record))) };
        latest.unused = latest.unused.saturating_sub(1);
        let Some(key) = &record.key else { return Ok(Some(Found::Keyless(record.offset))) };
        let is_latest = latest.keys.insert(digest(key));
        if latest.keys.len() > latest.keys_max {
            return Err(ExportError::TooManyKeys(format!("{}-{}", part.topic, part.partition), latest.keys_max));
        }
        Ok(Some(if is_latest && record.value.is_some() { Found::Record(record) } else { Found::Skipped }))
    }

    /// Compaction may have removed a key's last record in the range, because a later one has arrived meanwhile. If offsets
    /// had no record, a scan of latest values therefore goes on with the later records, for the keys that it lacks.
    async fn extend(&mut self, client: &Client, part: &Part) -> Result<bool, ReadError> {
        let Some(latest) = self.latest.as_mut().filter(|latest| latest.unused > 0) else { return Ok(false) };
        let Some(config) = latest.later.take() else { return Ok(false) };
        self.reader = TopicReader::open(client.clone(), &part.topic, config).await?;
        Ok(true)
    }
}

fn digest(key: &[u8]) -> [u64; 2] {
    [0_u8, 1].map(|half| {
        let mut hasher = DefaultHasher::new();
        (half, key).hash(&mut hasher);
        hasher.finish()
    })
}
