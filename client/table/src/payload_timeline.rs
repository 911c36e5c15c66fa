//! Counts the records of a topic by the times in their payloads: exactly if they are few, and otherwise by probes.

use std::sync::Arc;

use serde_json::Value;
use tidemark_client::{Bound, Client, Event, Isolation, Order, TopicReader, TopicReaderConfig};
use tidemark_query::{Query, RecordFilter};
use tokio::time::timeout;

use crate::{Buckets, ExportConfig, ExportError, Part, TableRange, chart::READ_TIME, scan};

/// Up to this many records in the range are counted one by one.
const COUNTED_MAX: usize = 100_000;
/// All partitions share these probes. Each takes the median time of a few records.
const PROBES: u64 = 128;
const PROBED_RECORDS: usize = 15;

struct Counter<'a> {
    client: &'a Client,
    config: ExportConfig,
    range: TableRange,
    filter: RecordFilter,
}

pub(crate) async fn count(
    client: &Client,
    topic: &str,
    query: Arc<Query>,
    bounds @ [from, to]: [Option<i64>; 2],
    count: usize,
) -> Result<Value, ExportError> {
    let wanted = TopicReaderConfig {
        from: Bound::Timestamp(from.unwrap_or(0)),
        to: to.map_or(Bound::Latest, Bound::Timestamp),
        isolation: Isolation::ReadCommitted,
        ..TopicReaderConfig::default()
    };
    let range = TableRange::resolve_for(client, &[topic.to_owned()], &wanted, &query).await?;
    let config = ExportConfig { query, ..ExportConfig::default() };
    let mut counter = Counter { client, filter: config.filter(client), config, range };
    let exact = timeout(READ_TIME, counter.all_times()).await.ok().transpose()?.flatten();
    let is_exact = exact.is_some();
    let spans = match exact {
        Some(times) => times.into_iter().map(|ms| ([ms; 2], 1)).collect(),
        None => counter.probe().await?,
    };
    let times = || spans.iter().flat_map(|(times, _)| *times);
    let buckets = Buckets::around(client, bounds, [times().min(), times().max()], count);
    let mut counts = vec![0.0; buckets.len()];
    for ([first, last], records) in spans {
        for place in buckets.place(first).into_iter().zip(buckets.place(last)).flat_map(|(first, last)| first..=last) {
            let shared = buckets.start_of(place + 1).min(last + 1) - buckets.start_of(place).max(first);
            counts[place] += records as f64 * shared as f64 / (last + 1 - first) as f64;
        }
    }
    let mut object = buckets.to_json();
    object["counts"] = counts.into_iter().map(|count| count.round() as u64).collect();
    object["exact"] = is_exact.into();
    object["time"] = counter.config.query.payload_time().into();
    Ok(object)
}

impl Counter<'_> {
    /// Returns `None` if there are too many.
    async fn all_times(&mut self) -> Result<Option<Vec<i64>>, ExportError> {
        let mut all = Vec::new();
        for part in self.range.parts.clone() {
            all.extend(self.read(&part, Order::Arrival, COUNTED_MAX - all.len()).await?.into_iter().map(|(_, ms)| ms));
            if all.len() == COUNTED_MAX {
                return Ok(None);
            }
        }
        Ok(Some(all))
    }

    /// Returns the times between each two neighbouring probes, with the number of offsets there.
    async fn probe(&mut self) -> Result<Vec<([i64; 2], i64)>, ExportError> {
        let mut spans = Vec::new();
        let steps = (PROBES / self.range.parts.len().max(1) as u64).max(1);
        for mut part in self.range.parts.clone() {
            let Some(last) = self.median(&part, Order::NewestFirst).await? else { continue };
            let Some(mut previous) = self.median(&part, Order::Arrival).await? else { continue };
            let stride = (last.0 - previous.0) / steps as i64 + 1;
            while previous.0 < last.0 {
                part.start =
                    tidemark_client::Position { offset: previous.0 + stride, leader_epoch: None, ..part.start };
                let next = if part.start.offset < last.0 { self.median(&part, Order::Arrival).await? } else { None };
                let next = next.unwrap_or(last);
                spans.push(([previous.1.min(next.1), previous.1.max(next.1)], stride.min(next.0 - previous.0)));
                previous = next;
            }
        }
        Ok(spans)
    }

    /// Returns the offset of the first record in the range, and the usual time of the records there.
    async fn median(&mut self, part: &Part, order: Order) -> Result<Option<(i64, i64)>, ExportError> {
        let mut some = self.read(part, order, PROBED_RECORDS).await?;
        let Some((offset, _)) = some.first().copied() else { return Ok(None) };
        some.sort_unstable_by_key(|(_, ms)| *ms);
        Ok(Some((offset, some[some.len() / 2].1)))
    }

    /// Returns the offsets and the times of the first records in the range.
    async fn read(&mut self, part: &Part, order: Order, count_max: usize) -> Result<Vec<(i64, i64)>, ExportError> {
        let usual = scan::reading(&self.config, &self.range, part, order);
        let reading =
            TopicReaderConfig { fetch_bytes: (count_max * 1024).min(usual.fetch_bytes), reads_ahead: false, ..usual };
        let mut reader = TopicReader::open(self.client.clone(), &part.topic, reading).await?;
        let mut found = Vec::new();
        while found.len() < count_max
            && let Some(event) = reader.next().await?
        {
            if let Event::Record(partition, record) = event {
                let offset = record.offset;
                let ms = self.filter.time_of(&part.topic, partition, record).await?;
                found.extend(
                    self.range.payload_times.as_ref().is_none_or(|times| times.contains(&ms)).then_some((offset, ms)),
                );
            }
        }
        Ok(found)
    }
}
