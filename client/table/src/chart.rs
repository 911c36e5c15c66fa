//! Sums up a topic over time: how many records it has, and the values of one field.

use std::time::Duration;

use serde_json::{Value, json};
use tidemark_client::{
    Admin, Bound, Client, ClientError, Event, Isolation, Order, ReadError, TopicReader, TopicReaderConfig,
    admin::OffsetSpec,
};
use tidemark_query::{RecordFilter, json::members};
use tokio::time::{Instant, timeout};

use crate::ExportError;

/// A timeline reads up to this many offsets from the start of its range on. With more, it asks the index.
const COUNTED_MAX: i64 = 50_000;
/// It gives up buckets so that it needs no more lookups than this.
const LOOKUPS_MAX: usize = 20_000;
/// How long one call reads records.
const READ_TIME: Duration = Duration::from_secs(1);
const MEMORY_BYTES: usize = 4 << 20;
const SERIES_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 200;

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

    fn len(self) -> usize {
        ((self.to_ms - self.from_ms - 1) / self.step_ms + 1) as usize
    }

    fn place(self, ms: i64) -> Option<usize> {
        (self.from_ms..self.to_ms).contains(&ms).then(|| ((ms - self.from_ms) / self.step_ms) as usize)
    }

    fn to_json(self) -> Value {
        json!({"from": self.from_ms, "to": self.to_ms, "step": self.step_ms})
    }
}

fn reading(config: TopicReaderConfig) -> TopicReaderConfig {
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
/// index are offsets, and assume that the timestamps of each partition increase.
///
/// # Errors
/// The topic cannot be read.
pub async fn timeline(
    client: &Client,
    topic: &str,
    [from, to]: [Option<i64>; 2],
    count: usize,
) -> Result<Value, ReadError> {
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
    let divided = |oldest: Option<i64>, newest: Option<i64>, count| {
        let from = from.or(oldest).or(to).unwrap_or_else(|| client.environment().now_ms());
        Buckets::new(from, to.or(newest.map(|ms| ms.saturating_add(1))).unwrap_or(from), count)
    };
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
        for place in 0..=buckets.len() as i64 {
            let ms = buckets.from_ms.saturating_add(buckets.step_ms.saturating_mul(place)).min(buckets.to_ms);
            counts.push(after(&ask(OffsetSpec::Timestamp(ms)).await?));
        }
        counts = counts.windows(2).map(|pair| (pair[0] - pair[1]).max(0)).collect();
    }
    let mut object = buckets.to_json();
    (object["counts"], object["exact"]) = (counts.into(), read.is_some().into());
    Ok(object)
}

/// The values of one field by series and by time.
pub struct Plot {
    buckets: Buckets,
    /// The name of each series, and the count, the sum, the lowest and the highest value in each bucket.
    series: Vec<(Option<String>, Vec<[f64; 4]>)>,
    without_number: u64,
    in_other_series: u64,
}

impl Plot {
    /// Reads for up to a second, from the start of the range or from a cursor. The filter's first column is the number,
    /// and its second column or else the key names the series.
    ///
    /// # Errors
    /// The topic or its schemas cannot be read.
    pub async fn read(
        client: &Client,
        topic: &str,
        (buckets, cursor): (Buckets, Option<Bound>),
        filter: &mut RecordFilter,
    ) -> Result<Value, ExportError> {
        let from = cursor.unwrap_or(Bound::Timestamp(buckets.from_ms));
        let config = TopicReaderConfig { from, keys: filter.wanted_keys(), ..Default::default() };
        let mut reader = TopicReader::open(client.clone(), topic, reading(config)).await?;
        let (mut plot, began) =
            (Self { buckets, series: Vec::new(), without_number: 0, in_other_series: 0 }, Instant::now());
        let (mut object, mut missed) = (buckets.to_json(), 0);
        object["next_cursor"] = loop {
            match reader.next().await? {
                None => break Value::Null,
                Some(Event::Missed(gone)) => missed += gone.offsets.end - gone.offsets.start,
                Some(Event::Record(partition, record)) => {
                    if let Some(place) = buckets.place(record.timestamp_ms) {
                        for row in filter.rows(topic, partition, record).await? {
                            plot.add(place, row.key.as_deref(), row.value.as_deref().unwrap_or_default());
                        }
                    }
                }
            }
            if began.elapsed() > READ_TIME {
                break reader.cursor().to_string().into();
            }
        };
        let one = |(name, all): &(Option<String>, Vec<[f64; 4]>)| {
            let filled = all.iter().enumerate().filter(|(_, sums)| sums[0] > 0.0);
            let points: Value = filled
                .map(|(place, [count, sum, lowest, highest])| json!([place, *count as u64, sum, lowest, highest]))
                .collect();
            json!({"name": name, "points": points})
        };
        object["series"] = plot.series.iter().map(one).collect();
        (object["without_number"], object["in_other_series"]) =
            (plot.without_number.into(), plot.in_other_series.into());
        (object["missed_offsets"], object["offsets_left"]) = (missed.into(), reader.offsets_left().into());
        Ok(object)
    }

    fn add(&mut self, place: usize, key: Option<&[u8]>, columns: &[u8]) {
        let columns = str::from_utf8(columns).ok().and_then(members).unwrap_or_default();
        let Some(number) =
            columns.first().and_then(|(_, text)| text.parse::<f64>().ok()).filter(|number| number.abs() < 1e300)
        else {
            return self.without_number += 1;
        };
        let name = columns
            .get(1)
            .map(|(_, text)| tidemark_query::Value::from_json(text).into_text())
            .or_else(|| key.map(tidemark_query::json::readable));
        let name = name.as_deref().map(|name| &name[..name.floor_char_boundary(NAME_BYTES_MAX)]);
        let index = self.series.iter().position(|(own, _)| own.as_deref() == name).unwrap_or(self.series.len());
        if index == SERIES_MAX {
            return self.in_other_series += 1;
        } else if index == self.series.len() {
            self.series.push((name.map(str::to_owned), vec![[0.0, 0.0, f64::MAX, f64::MIN]; self.buckets.len()]));
        }
        let [count, sum, lowest, highest] = &mut self.series[index].1[place];
        (*count, *sum, *lowest, *highest) = (*count + 1.0, *sum + number, lowest.min(number), highest.max(number));
    }
}
