//! Finds the latest record of each key in one part.
//!
//! By offset, one pass reads backwards and takes the first record of each key. By the time in the payloads, a pass
//! forwards chooses the records, and one backwards takes them.

use std::{
    collections::{HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
};

use tidemark_client::{
    Bound, Client, Isolation, LentRecord, Order, ReadError, Record, TopicReaderConfig,
    wire::wanted_records::WantedRecords,
};
use tidemark_query::RecordFilter;

use crate::{
    ExportConfig, ExportError, Part, TableRange,
    scan::{Found, Pass, reading},
};

type Terms<'a> = (&'a ExportConfig, &'a TableRange, &'a Part);
/// Stands for a key, so that long keys take no more memory.
type Digest = [u64; 2];

pub(crate) struct Latest {
    pub pass: Pass,
    keys_max: usize,
    choice: Choice,
    /// Whether the records after the range may still be read. Compaction may have removed a key's latest record in the
    /// range, because a later one has arrived meanwhile.
    may_extend: bool,
}

enum Choice {
    ByOffset {
        seen: HashSet<Digest>,
        /// The offsets of the part without a record so far.
        unused: u64,
    },
    ByTime(Box<ByTime>),
}

struct ByTime {
    filter: RecordFilter,
    times: Option<Range<i64>>,
    /// The time and the offset of each key's latest record.
    chosen: HashMap<Digest, (i64, i64)>,
    is_choosing: bool,
    /// Whether only the keys count whose records compaction has removed between the passes.
    is_repeated: bool,
}

/// The condition applies to the latest records, so it must not narrow the times.
fn of_latest((config, range, part): Terms<'_>, order: Order) -> TopicReaderConfig {
    let query = &config.query;
    let times = range.times_in(&part.topic, query).cloned();
    // The latest record of all may lie after a range of times, and by offset also before it.
    let is_whole = times.as_ref().is_none_or(|times| times.end == i64::MAX && query.has_clock(&part.topic));
    let latest_among = (is_whole && range.isolation == Isolation::ReadCommitted).then_some(part.start.offset..part.end);
    let records = Some(WantedRecords { clock: query.of_topic(&part.topic).clock_id(), times, latest_among });
    TopicReaderConfig { records, ..reading(config, range, part, order) }
}

impl Latest {
    pub async fn open(
        client: &Client,
        terms @ (config, range, part): Terms<'_>,
        keys_max: usize,
    ) -> Result<Self, ReadError> {
        if !config.query.has_clock(&part.topic) {
            let pass = Pass::open(client, terms, of_latest(terms, Order::NewestFirst)).await?;
            let choice = Choice::ByOffset { seen: HashSet::new(), unused: part.offsets() };
            return Ok(Self { pass, keys_max, choice, may_extend: range.ends_at_latest });
        }
        let pass = Pass::open(client, terms, of_latest(terms, Order::Arrival)).await?;
        let filter = config.filter(client);
        let times = range.payload_times.clone();
        let by_time = ByTime { filter, times, chosen: HashMap::new(), is_choosing: true, is_repeated: false };
        // Each key takes twice the memory.
        Ok(Self {
            pass,
            keys_max: keys_max / 2,
            choice: Choice::ByTime(Box::new(by_time)),
            may_extend: range.ends_at_latest,
        })
    }

    pub async fn next(&mut self, client: &Client, terms @ (.., part): Terms<'_>) -> Result<Option<Found>, ExportError> {
        let (found, keys) = match &mut self.choice {
            Choice::ByOffset { seen, unused } => {
                let found = match self.pass.next(None).await? {
                    Some(Found::Record(record)) => {
                        *unused = unused.saturating_sub(1);
                        Some(taken_if(record, |key| seen.insert(key)))
                    }
                    other => other,
                };
                (found, seen.len())
            }
            Choice::ByTime(by_time) => (by_time.next(&mut self.pass, part).await?, by_time.chosen.len()),
        };
        if keys > self.keys_max {
            return Err(ExportError::TooManyKeys(format!("{}-{}", part.topic, part.partition), self.keys_max));
        } else if found.is_some() {
            return Ok(found);
        }
        let Some(reading) = self.next_pass(terms) else { return Ok(None) };
        self.pass = Box::pin(Pass::open(client, terms, reading)).await?;
        Ok(Some(Found::Skipped))
    }

    fn next_pass(&mut self, terms @ (.., part): Terms<'_>) -> Option<TopicReaderConfig> {
        let unthinned = |order| TopicReaderConfig { to: Bound::Latest, records: None, ..of_latest(terms, order) };
        match &mut self.choice {
            Choice::ByOffset { unused, .. } => (*unused > 0 && std::mem::take(&mut self.may_extend)).then(|| {
                TopicReaderConfig { from: of_latest(terms, Order::Arrival).to, ..unthinned(Order::NewestFirst) }
            }),
            Choice::ByTime(by_time) if by_time.is_choosing => {
                by_time.is_choosing = false;
                let offsets = || by_time.chosen.values().map(|(_, offset)| *offset);
                let (first, last) = offsets().min().zip(offsets().max())?;
                let own = if by_time.is_repeated {
                    unthinned(Order::NewestFirst)
                } else {
                    of_latest(terms, Order::NewestFirst)
                };
                Some(TopicReaderConfig { from: part.bound_at(first), to: part.bound_at(last + 1), ..own })
            }
            Choice::ByTime(by_time) if !by_time.chosen.is_empty() && std::mem::take(&mut self.may_extend) => {
                by_time.is_choosing = true;
                by_time.is_repeated = true;
                by_time.chosen.values_mut().for_each(|chosen| *chosen = (i64::MIN, part.start.offset));
                Some(unthinned(Order::Arrival))
            }
            Choice::ByTime(_) => None,
        }
    }
}

impl ByTime {
    async fn next(&mut self, pass: &mut Pass, part: &Part) -> Result<Option<Found>, ExportError> {
        let place = (part.topic.as_str(), part.partition);
        let lends = self.is_choosing && self.filter.decoder().is_none();
        let mut keyless = None;
        let mut visit = |lent: LentRecord<'_>| {
            let record = lent.into_record();
            keyless = self.choose(record, self.filter.time_of_decoded(place, record));
            keyless.is_none()
        };
        Ok(match pass.next(if lends { Some(&mut visit) } else { None }).await? {
            Some(Found::Record(record)) if self.is_choosing => {
                let ms = self.filter.time_of(place.0, place.1, record.clone()).await?;
                Some(self.choose(&record, ms).unwrap_or(Found::Skipped))
            }
            Some(Found::Record(record)) if record.key.is_some() => {
                let offset = record.offset;
                let is_chosen = |key| {
                    self.chosen.get(&key).is_some_and(|chosen| chosen.1 == offset) && self.chosen.remove(&key).is_some()
                };
                Some(taken_if(record, is_chosen))
            }
            // The first pass has reported these.
            Some(Found::Record(_)) => Some(Found::Skipped),
            Some(Found::Missed(missed))
                if missed.cause == tidemark_client::MissCause::Gap && (!self.is_choosing || self.is_repeated) =>
            {
                Some(Found::Skipped)
            }
            other => keyless.or(other),
        })
    }

    /// Returns a report for a record without a key.
    fn choose(&mut self, record: &Record, ms: i64) -> Option<Found> {
        if self.times.as_ref().is_some_and(|times| !times.contains(&ms)) {
            return None;
        }
        let Some(key) = record.key.as_deref().map(digest) else {
            return (!self.is_repeated).then_some(Found::Keyless(record.offset));
        };
        if !self.is_repeated || self.chosen.contains_key(&key) {
            let chosen = self.chosen.entry(key).or_insert((ms, record.offset));
            *chosen = (ms, record.offset).max(*chosen);
        }
        None
    }
}

fn taken_if(record: Record, is_latest: impl FnOnce(Digest) -> bool) -> Found {
    match record.key.as_deref().map(digest).map(is_latest) {
        None => Found::Keyless(record.offset),
        Some(true) if record.value.is_some() => Found::Record(record),
        Some(_) => Found::Skipped,
    }
}

fn digest(key: &[u8]) -> Digest {
    [0_u8, 1].map(|half| {
        let mut hasher = DefaultHasher::new();
        (half, key).hash(&mut hasher);
        hasher.finish()
    })
}
