//! Reads the records of a range, without a group.

use std::ops::Range;

use tidemark_client::{Bound, Event, Missed, Next, Order, TopicReader, TopicReaderConfig};
use tidemark_query::{RecordFilter, times_between};
use tidemark_table::{OlderRecords, explain_empty, with_times};

use super::{
    Item, Read, Sink,
    bounds::{self, LogStarts},
};
use crate::failure::Failure;

impl Read {
    pub(super) async fn records(&self, sink: &mut dyn Sink) -> Result<(), Failure> {
        let client = &self.client;
        let topic = &self.request.topic;
        let partitions = self.partitions().await?;
        let mut config = self.bounds(sink).await?;
        let mut filter = self.filter(config.follows);
        if let Some(filter) = &mut filter {
            config = filter.narrow(config);
        }
        let selects_times = filter.as_ref().is_some_and(RecordFilter::selects_times);
        let is_filtered = self.query.texts()[0].is_some() || selects_times;
        let (starts, notes) = bounds::check_start(client, topic, &partitions, &config, selects_times).await?;
        sink.notes(notes).await?;
        let asked = config.clone();
        if let Some(count) = config.last.filter(|_| is_filtered) {
            config = self.before_last_matches(config, count).await?;
        }
        let mut reader = TopicReader::open(client.clone(), topic, config.clone()).await?;
        let offsets = (!config.follows && !is_filtered && !self.query.changes_rows() && !self.query.splits_records())
            .then(|| reader.offsets_left());
        if let Some(total) = offsets.into_iter().chain(self.request.max).min() {
            sink.put(Item::Total(total)).await?;
        }
        let count = self.put_all((&mut reader, &config), &starts, &mut filter, sink).await;
        sink.notes(filter.iter().flat_map(RecordFilter::notes).collect()).await?;
        if count? == 0 && ![self.request.max, config.last].contains(&Some(0)) {
            let note = match &filter {
                Some(filter) if is_filtered => explain_empty(client, filter, std::slice::from_ref(topic), &asked).await,
                _ if self.query.changes_rows() => None,
                _ => bounds::explain_empty(client, topic, &partitions, &config).await,
            };
            sink.notes(Vec::from_iter(note)).await?;
        }
        Ok(())
    }

    /// Returns the range, in which the numbers that were meant as times are those.
    pub(super) async fn bounds(&self, sink: &mut dyn Sink) -> Result<TopicReaderConfig, Failure> {
        let topics = std::slice::from_ref(&self.request.topic);
        let (config, notes) = with_times(&self.client, topics, &self.reader_config(), &self.query).await?;
        sink.notes(notes).await?;
        Ok(config)
    }

    /// Returns the number of records, when the range ends or the most are reached.
    async fn put_all(
        &self,
        (reader, config): (&mut TopicReader, &TopicReaderConfig),
        starts: &LogStarts,
        filter: &mut Option<RecordFilter>,
        sink: &mut dyn Sink,
    ) -> Result<u64, Failure> {
        let (max, mut count, mut has_noted) = (self.request.max.unwrap_or(u64::MAX), 0, false);
        let has_clock = self.query.payload_time().is_some();
        let mut older = if has_clock { OlderRecords::default() } else { OlderRecords::of(config) };
        let times = if has_clock { times_between(config) } else { config.timestamps() };
        while count < max {
            if self.request.range.follows && reader.peek() != Next::Record {
                if let Some(filter) = filter.as_ref().filter(|filter| !has_noted && filter.failures() > 0) {
                    has_noted = true;
                    sink.notes(so_far(&filter.notes())).await?;
                }
                sink.put(Item::Pause).await?;
            }
            match (reader.next().await?, &mut *filter) {
                (Some(Event::Record(partition, record)), Some(filter)) => {
                    for (row, number) in
                        filter.rows(&self.request.topic, partition, record).await?.into_iter().zip(count..max)
                    {
                        older.check((&self.request.topic, partition, row.offset), row.timestamp_ms);
                        sink.put(Item::Record(partition, row)).await?;
                        count = number + 1;
                    }
                }
                (Some(Event::Record(partition, record)), None) => {
                    older.check((&self.request.topic, partition, record.offset), record.timestamp_ms);
                    count += sink.put(Item::Record(partition, record)).await.map(|()| 1)?
                }
                (Some(Event::Missed(missed)), _) if starts.has_explained(&missed) => {}
                (Some(Event::Missed(missed)), _) => sink.put(self.report(&missed, times.as_ref()).await?).await?,
                (None, _) => break,
            }
        }
        sink.notes(Vec::from_iter(older.note())).await?;
        Ok(count)
    }

    /// A gap outside a range of times leaves the result complete.
    async fn report(&self, missed: &Missed, times: Option<&Range<i64>>) -> Result<Item, Failure> {
        let Some(times) = times else { return Ok(Item::missed(missed)) };
        let filter = self.filter(false).unwrap_or_else(|| RecordFilter::new(self.query.clone(), None));
        Ok(filter.excuse_gap(&self.client, missed, times).await?.map_or_else(|| Item::missed(missed), Item::Note))
    }

    /// Returns the range that begins with the last `count` records that match.
    async fn before_last_matches(
        &self,
        config: TopicReaderConfig,
        mut count: u64,
    ) -> Result<TopicReaderConfig, Failure> {
        let (topic, mut config) = (&self.request.topic, TopicReaderConfig { last: None, ..config });
        let open = |config| TopicReader::open(self.client.clone(), topic, config);
        if !config.follows && config.to == Bound::Latest {
            // Records that arrive meanwhile would be more than `count`.
            config.to = open(config.clone()).await?.end().map_or(Bound::Latest, Bound::Cursor);
        }
        let Some(mut filter) = self.filter(false) else { return Ok(config) };
        filter.select_times(times_between(&config));
        let mut reader = open(TopicReaderConfig { order: Order::NewestFirst, ..config.clone() }).await?;
        while count > 0 {
            match reader.next().await? {
                Some(Event::Record(partition, record)) => {
                    count -= u64::from(filter.apply(topic, partition, record).await?.is_some())
                }
                Some(Event::Missed(_)) => {}
                None => return Ok(config),
            }
        }
        if config.timestamps().is_some_and(|times| times.start > i64::MIN) {
            return Err(Failure::new("--last with --where cannot be combined with a range of times")
                .next("compare timestamp in --where"));
        }
        Ok(TopicReaderConfig { from: Bound::Cursor(reader.cursor()), ..config })
    }

    async fn partitions(&self) -> Result<Vec<i32>, Failure> {
        let (name, chosen) = (&self.request.topic, &self.request.range.partitions);
        let topic = tidemark_operations::only(self.client.admin().describe_topics(&[name]).await?)?;
        let all: Vec<_> = topic.partitions.iter().map(|partition| partition.partition).collect();
        if let Some(missing) = chosen.iter().find(|partition| !all.contains(partition)) {
            return Err(Failure::new(format!("topic {name} has no partition {missing}: it has {}", all.len())));
        }
        Ok(all.into_iter().filter(|partition| chosen.is_empty() || chosen.contains(partition)).collect())
    }
}

/// Words the notes of a read that may never end.
pub(super) fn so_far(notes: &[String]) -> Vec<String> {
    notes.iter().map(|note| format!("so far, {note}")).collect()
}
