//! Finds records by the time that a filter reads from them.

use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::{
    Bound, Client, Cursor, Event, MissCause, Missed, Order, Position, Record, TopicReader, TopicReaderConfig,
};

use crate::{FollowError, RecordFilter, time};

/// The number of partitions that are searched at once.
const SEARCHES_MAX: usize = 8;
const FETCH_BYTES: usize = 256 << 10;

fn of_partition(partition: i32, config: &TopicReaderConfig) -> TopicReaderConfig {
    TopicReaderConfig {
        partitions: Some(vec![partition]),
        isolation: config.isolation,
        order: Order::Arrival,
        fetch_bytes: FETCH_BYTES,
        reads_ahead: false,
        ..TopicReaderConfig::default()
    }
}

#[doc(hidden)]
impl RecordFilter {
    /// Returns the start of `config`. If that is a time and the topic names the time of its payloads, it becomes a cursor at
    /// the first record of that time or later in each partition.
    pub async fn seek(&self, client: &Client, topic: &str, config: &TopicReaderConfig) -> Result<Bound, FollowError> {
        let query = self.query.of_topic(topic);
        let (Bound::Timestamp(from_ms), Some(_)) = (&config.from, &query.clock) else { return Ok(config.from.clone()) };
        let whole = TopicReaderConfig {
            partitions: config.partitions.clone(),
            isolation: config.isolation,
            ..Default::default()
        };
        let ends = TopicReader::open(client.clone(), topic, whole).await?.end().unwrap_or_default();
        let search = |partition| {
            let own = TopicReaderConfig {
                to: Bound::Cursor(ends.clone()),
                records: Some(query.wanted_times(*from_ms..i64::MAX)),
                ..of_partition(partition, config)
            };
            self.without_counts(client).first_from(client, topic, own, *from_ms)
        };
        let searches: Vec<_> = ends.partitions().map(search).collect();
        let starts: Vec<_> = stream::iter(searches).buffered(SEARCHES_MAX).try_collect().await?;
        Ok(Bound::Cursor(ends.partitions().zip(starts).collect()))
    }

    /// A gap right before the record may have had later ones too, so the position is before that.
    async fn first_from(
        mut self,
        client: &Client,
        topic: &str,
        config: TopicReaderConfig,
        from_ms: i64,
    ) -> Result<Position, FollowError> {
        let mut reader = TopicReader::open(client.clone(), topic, config).await?;
        let mut gap = 0..0;
        let mut found = None;
        while let Some(event) = reader.next().await? {
            match event {
                Event::Missed(missed) if missed.cause == MissCause::Gap => gap = missed.offsets,
                Event::Missed(_) => {}
                Event::Record(partition, record) => {
                    let offset = record.offset;
                    if self.time_of(topic, partition, record).await? >= from_ms {
                        found = Some(if offset == gap.end { gap.start } else { offset });
                        break;
                    }
                }
            }
        }
        let cursor = reader.cursor();
        let reached = cursor.partitions().find_map(|partition| cursor.position(partition)).unwrap_or_default();
        Ok(found.map_or(reached, |offset| Position { topic_id: reached.topic_id, ..Position::at(offset) }))
    }

    /// Returns a sentence if a mirror's gap lies outside a range of times, by the records on both of its sides.
    pub async fn excuse_gap(
        &self,
        client: &Client,
        missed: &Missed,
        times: &Range<i64>,
    ) -> Result<Option<String>, FollowError> {
        if missed.cause != MissCause::Gap || missed.precedes_first_record() {
            return Ok(None);
        }
        let at = |offset| Bound::Cursor(Cursor::from_iter([(missed.partition, Position::at(offset))]));
        let usual = of_partition(missed.partition, &TopicReaderConfig::default());
        let before = TopicReaderConfig { to: at(missed.offsets.start), order: Order::NewestFirst, ..usual.clone() };
        let after = TopicReaderConfig { from: at(missed.offsets.end), ..usual };
        let first = self.first_record(client, &missed.topic, before).await?.map(|(ms, _)| ms);
        let last = self.first_record(client, &missed.topic, after).await?.map(|(ms, _)| ms);
        let side = match (first, last) {
            // One of the clocks is wrong, so the gap may lie anywhere.
            (Some(first), Some(last)) if first > last => return Ok(None),
            (Some(first), _) if first >= times.end => format!("follows a record of {}, after", time::format(first)),
            (_, Some(last)) if last < times.start => format!("precedes a record of {}, before", time::format(last)),
            _ => return Ok(None),
        };
        Ok(Some(format!("{missed}; it {side} the range, and matters only if it had records out of order")))
    }

    /// Returns the first record of a range, with its time.
    pub async fn first_record(
        &self,
        client: &Client,
        topic: &str,
        config: TopicReaderConfig,
    ) -> Result<Option<(i64, Record)>, FollowError> {
        let mut reader = TopicReader::open(client.clone(), topic, config).await?;
        while let Some(event) = reader.next().await? {
            if let Event::Record(partition, record) = event {
                return Ok(Some((
                    self.without_counts(client).time_of(topic, partition, record.clone()).await?,
                    record,
                )));
            }
        }
        Ok(None)
    }
}
