//! Reads the records of a range, without a group.

use tidemark_client::{Bound, Event, Next, Order, TopicReader, TopicReaderConfig};
use tidemark_query::RecordFilter;
use tidemark_table::OlderRecords;

use super::{
    Item, Read, Sink,
    bounds::{self, LogStarts},
};
use crate::failure::Failure;

impl Read {
    pub(super) async fn records(&self, sink: &mut dyn Sink) -> Result<(), Failure> {
        let (client, topic, is_filtered) = (&self.client, &self.request.topic, self.query.texts()[0].is_some());
        let (partitions, mut config) = (self.partitions().await?, self.reader_config());
        let mut filter = self.filter(config.follows);
        config.keys = filter.as_ref().and_then(RecordFilter::wanted_keys);
        let (starts, notes) = bounds::check_start(client, topic, &partitions, &config).await?;
        sink.notes(notes).await?;
        if let Some(count) = config.last.filter(|_| is_filtered) {
            config = self.before_last_matches(config, count).await?;
        }
        let mut reader = TopicReader::open(client.clone(), topic, config.clone()).await?;
        let offsets = (!config.follows && !is_filtered && !self.query.changes_rows()).then(|| reader.offsets_left());
        if let Some(total) = offsets.into_iter().chain(self.request.max).min() {
            sink.put(Item::Total(total)).await?;
        }
        let count = self.put_all(&mut reader, &starts, &mut filter, sink).await;
        sink.notes(filter.iter().flat_map(RecordFilter::notes).collect()).await?;
        if count? == 0
            && ![self.request.max, config.last].contains(&Some(0))
            && !is_filtered
            && !self.query.changes_rows()
        {
            sink.notes(Vec::from_iter(bounds::explain_empty(client, topic, &partitions, &config).await)).await?;
        }
        Ok(())
    }

    /// Returns the number of records, when the range ends or the most are reached.
    async fn put_all(
        &self,
        reader: &mut TopicReader,
        starts: &LogStarts,
        filter: &mut Option<RecordFilter>,
        sink: &mut dyn Sink,
    ) -> Result<u64, Failure> {
        let (max, mut count, mut has_noted) = (self.request.max.unwrap_or(u64::MAX), 0, false);
        let mut older = OlderRecords::of(&self.reader_config());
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
                (Some(Event::Missed(missed)), _) => sink.put(Item::missed(&missed)).await?,
                (None, _) => break,
            }
        }
        sink.notes(Vec::from_iter(older.note())).await?;
        Ok(count)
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
        if let (Bound::Timestamp(_), Bound::Timestamp(_)) = (&config.from, &config.to) {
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
