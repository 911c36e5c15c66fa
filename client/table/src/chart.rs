//! Counts the records of a topic over time. `plot` sums up their values.

use std::{ops::Range, sync::Arc, time::Duration};

use serde_json::{Value, json};
use tidemark_client::{
    Admin, Bound, Client, ClientError, Event, Isolation, Order, ReadError, TopicReader, TopicReaderConfig,
    admin::OffsetSpec,
};
use tidemark_query::Query;
use tokio::time::timeout;

use crate::{ExportError, payload_timeline};

/// A timeline reads up to this many offsets from the start of its range on. With more, it asks the index.
const COUNTED_MAX: i64 = 50_000;
/// It gives up buckets so that it needs no more lookups than this.
const LOOKUPS_MAX: usize = 20_000;
/// How long one call reads records.
pub(crate) const READ_TIME: Duration = Duration::from_secs(1);
const MEMORY_BYTES: usize = 4 << 20;

/// A range of time in equal parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Buckets {
    from_ms: i64,
    to_ms: i64,
    step_ms: i64,
}

impl Buckets {
    /// Divides a range into at most `count` parts. The end is exclusive.
    pub fn new(from_ms: i64, to_ms: i64, count: usize) -> Self {
        let from_ms = from_ms.clamp(0, i64::MAX - 1);
        let to_ms = to_ms.max(from_ms + 1);
        let least = (to_ms - from_ms - 1) / count.max(1) as i64 + 1;
        // Readings at regular times would show false peaks in parts such as 3.1 seconds.
        let unit = [86_400_000, 3_600_000, 300_000, 60_000, 10_000, 1000]
            .into_iter()
            .find(|unit| least > unit / 2)
            .unwrap_or(1);
        Self { from_ms, to_ms, step_ms: ((least - 1) / unit + 1).saturating_mul(unit) }
    }

    pub(crate) fn len(self) -> usize {
        ((self.to_ms - self.from_ms - 1) / self.step_ms + 1) as usize
    }

    pub(crate) fn place(self, ms: i64) -> Option<usize> {
        (self.from_ms..self.to_ms).contains(&ms).then(|| ((ms - self.from_ms) / self.step_ms) as usize)
    }

    /// Like [`Self::new`]. A missing bound is that of the records.
    pub(crate) fn around(
        client: &Client,
        [from, to]: [Option<i64>; 2],
        [oldest, newest]: [Option<i64>; 2],
        count: usize,
    ) -> Self {
        let from = from.or(oldest).or(to).unwrap_or_else(|| client.environment().now_ms());
        Self::new(from, to.or(newest.map(|ms| ms.saturating_add(1))).unwrap_or(from), count)
    }

    pub(crate) fn times(self) -> Range<i64> {
        self.from_ms..self.to_ms
    }

    pub(crate) fn start_of(self, place: usize) -> i64 {
        self.from_ms.saturating_add(self.step_ms.saturating_mul(place as i64)).min(self.to_ms)
    }

    pub(crate) fn to_json(self) -> Value {
        json!({"from": self.from_ms, "to": self.to_ms, "step": self.step_ms})
    }
}

pub(crate) fn reading(config: TopicReaderConfig) -> TopicReaderConfig {
    TopicReaderConfig {
        isolation: Isolation::ReadCommitted,
        order: Order::Arrival,
        memory_bytes: MEMORY_BYTES,
        fetch_bytes: 1 << 20,
        ..config
    }
}

/// Returns the offset and the timestamp in each partition.
async fn look_up(
    admin: &Admin,
    (topic, partitions): (&str, usize),
    spec: OffsetSpec,
) -> Result<Vec<[Option<i64>; 2]>, ClientError> {
    let all: Vec<_> = (0..partitions as i32).map(|index| (topic, index, spec)).collect();
    admin
        .list_offsets(&all)
        .await
        .into_iter()
        .map(|(.., listed)| listed.map(|one| [one.offset, one.timestamp_ms]))
        .collect()
}

async fn timestamps(client: &Client, topic: &str, from_ms: i64) -> Result<Vec<i64>, ReadError> {
    let config = TopicReaderConfig { from: Bound::Timestamp(from_ms), ..Default::default() };
    let (mut reader, mut all) = (TopicReader::open(client.clone(), topic, reading(config)).await?, Vec::new());
    while let Some(event) = reader.next().await? {
        if let Event::Record(_, record) = event
            && record.timestamp_ms >= 0
        {
            all.push(record.timestamp_ms);
        }
    }
    Ok(all)
}

/// Counts the records in each part of a range, which by default reaches from the oldest to the newest. Counts from the
/// index are offsets, and assume that the timestamps of each partition increase. If the topic names the time of its
/// payloads, that counts, and the result has its expression in `time`.
///
/// # Errors
/// The topic cannot be read.
pub async fn timeline(
    client: &Client,
    topic: &str,
    [from, to]: [Option<i64>; 2],
    count: usize,
) -> Result<Value, ReadError> {
    let query = Arc::new(Query::default()).for_topics(client, &[topic.to_owned()]).await?;
    if query.has_clock(topic) {
        return Box::pin(payload_timeline::count(client, topic, query, [from, to], count)).await.map_err(|error| {
            match error {
                ExportError::Read(error) => error,
                other => ClientError::Invalid(other.to_string()).into(),
            }
        });
    }
    let admin = client.admin();
    let partitions = admin
        .describe_topics(&[topic])
        .await?
        .pop()
        .map(|(_, found)| found)
        .transpose()?
        .map_or(0, |found| found.partitions.len());
    let ask = |spec| look_up(&admin, (topic, partitions), spec);
    let from_ms = from.unwrap_or(0).max(0);
    let (firsts, ends) = (ask(OffsetSpec::Timestamp(from_ms)).await?, ask(OffsetSpec::Latest).await?);
    let after = |found: &[[Option<i64>; 2]]| {
        found.iter().zip(&ends).filter_map(|(own, end)| Some((end[0]? - own[0]?).max(0))).sum::<i64>()
    };
    let divided = |oldest, newest, count| Buckets::around(client, [from, to], [oldest, newest], count);
    let read = if after(&firsts) <= COUNTED_MAX {
        timeout(READ_TIME, timestamps(client, topic, from_ms)).await.ok().transpose()?
    } else {
        None
    };
    let (buckets, mut counts);
    if let Some(all) = &read {
        buckets = divided(all.iter().copied().min(), all.iter().copied().max(), count);
        counts = vec![0; buckets.len()];
        all.iter().filter_map(|ms| buckets.place(*ms)).for_each(|place| counts[place] += 1);
    } else {
        let newest = ask(OffsetSpec::MaxTimestamp).await?.iter().filter_map(|one| one[1]).max();
        buckets =
            divided(firsts.iter().filter_map(|one| one[1]).min(), newest, count.min(LOOKUPS_MAX / partitions.max(1)));
        counts = Vec::new();
        for place in 0..=buckets.len() {
            counts.push(after(&ask(OffsetSpec::Timestamp(buckets.start_of(place))).await?));
        }
        counts = counts.windows(2).map(|pair| (pair[0] - pair[1]).max(0)).collect();
    }
    let mut object = buckets.to_json();
    (object["counts"], object["exact"]) = (counts.into(), read.is_some().into());
    Ok(object)
}
