//! Decides the columns of a table from the matching records at both ends of each partition.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidemark_client::{Client, Event, Order, Position, Record, TopicReader, TopicReaderConfig};
use tidemark_query::{AvroSchema, Decoder, Groups, Query, RecordFilter, Row};

use crate::{ExportConfig, ExportError, Part, Shape, TableRange, fields::Sample, scan};

/// The fewest records at each end of a partition, however many partitions share the sample.
const RECORDS_MIN: u64 = 10;
/// The most records that are sampled although they do not match.
pub(crate) const OTHERS_MAX: u64 = 100;
/// A glance reads this many times the records that it wants, or a part of the offsets if that is more.
const GLANCE_FACTOR: u64 = 5;
const GLANCE_PARTS: u64 = 100;
const FETCH_BYTES: usize = 256 << 10;

/// Returns `known` with the fields that the range adds to it. `progress` gets the number of records that were read.
///
/// # Errors
/// The records or their schemas cannot be read.
pub fn sample<'a>(
    client: &'a Client,
    config: &'a ExportConfig,
    range: &'a TableRange,
    known: Option<&'a Shape>,
    progress: &'a (dyn Fn(u64) + Sync),
) -> BoxFuture<'a, Result<Shape, ExportError>> {
    Box::pin(async move {
        let mut samples = Samples::new(config);
        Sampler::new(client, config, range, &mut samples, progress).read_ends(&range.parts, false).await?;
        samples.shape(client, config, range, known).await
    })
}

/// Like [`sample`], but it gives up where few records match, unless the user has asked for a large sample.
#[doc(hidden)]
pub fn glance<'a>(
    client: &'a Client,
    config: &'a ExportConfig,
    range: &'a TableRange,
    known: Option<&'a Shape>,
    progress: &'a (dyn Fn(u64) + Sync),
) -> BoxFuture<'a, Result<Shape, ExportError>> {
    Box::pin(async move {
        let mut samples = Samples::new(config);
        Sampler::new(client, config, range, &mut samples, progress)
            .read_ends(&range.parts, !config.has_large_sample())
            .await?;
        samples.shape(client, config, range, known).await
    })
}

/// The records that match, and some of the others.
pub(crate) struct Samples {
    /// The query of the cells.
    query: Arc<Query>,
    pub matching: Sample,
    others: Sample,
    /// The first record that could not be decoded.
    undecoded: Option<String>,
}

impl Samples {
    pub fn new(config: &ExportConfig) -> Self {
        let query = config.query_of_cells();
        Self { matching: Sample::new(&query), others: Sample::new(&query), query, undecoded: None }
    }

    pub fn add(&mut self, row: &Row<'_>, matches: bool, schema: Option<&Arc<AvroSchema>>) {
        if matches || self.others.records < OTHERS_MAX {
            // The cells count what cannot be read.
            let own = Row::of(self.query.of_topic(row.topic), (row.topic, row.partition), row.record, None);
            if matches { &mut self.matching } else { &mut self.others }.add(&self.query, &own, schema.cloned());
        }
    }

    /// Adds the records at the ends of these parts, without searching far for matches.
    pub async fn glance(
        &mut self,
        client: &Client,
        config: &ExportConfig,
        range: &TableRange,
        parts: &[Part],
    ) -> Result<(), ExportError> {
        Sampler::new(client, config, range, self, &|_| ()).read_ends(parts, true).await
    }

    pub async fn shape(
        &mut self,
        client: &Client,
        config: &ExportConfig,
        range: &TableRange,
        known: Option<&Shape>,
    ) -> Result<Shape, ExportError> {
        // A table without rows gets the columns of the records that do not match, unless it would keep their types.
        let takes_others = self.matching.records == 0 && known.is_none() && !config.is_incremental;
        for part in range.parts.iter().filter(|part| takes_others && part.offsets() > 0 && !config.query.changes_rows())
        {
            // The broker may have left out all records.
            if self.others.records == 0 {
                Sampler::new(client, config, range, self, &|_| ())
                    .read(part, Order::NewestFirst, None, OTHERS_MAX)
                    .await?;
            }
        }
        // The types are kept for good, so they must not be chosen before any record could be decoded.
        if known.is_none()
            && self.matching.records + self.others.records == 0
            && let Some(cause) = self.undecoded.take()
        {
            return Err(ExportError::Undecoded(cause));
        }
        Ok(if takes_others { &mut self.others } else { &mut self.matching }.shape(known, config, &self.query))
    }
}

struct Sampler<'a> {
    client: &'a Client,
    config: &'a ExportConfig,
    range: &'a TableRange,
    decoder: Option<Decoder>,
    samples: &'a mut Samples,
    read: u64,
    progress: &'a (dyn Fn(u64) + Sync),
}

impl<'a> Sampler<'a> {
    fn new(
        client: &'a Client,
        config: &'a ExportConfig,
        range: &'a TableRange,
        samples: &'a mut Samples,
        progress: &'a (dyn Fn(u64) + Sync),
    ) -> Self {
        Self { client, config, range, decoder: config.decoder(client), samples, read: 0, progress }
    }

    async fn read_ends(&mut self, parts: &[Part], is_glance: bool) -> Result<(), ExportError> {
        let parts: Vec<_> = parts.iter().filter(|part| part.offsets() > 0).collect();
        let wanted = self.config.sample.div_ceil(parts.len().max(1) as u64).max(RECORDS_MIN.min(self.config.sample));
        for part in parts {
            let read_max =
                if is_glance { (part.offsets() / GLANCE_PARTS).max(GLANCE_FACTOR * wanted) } else { u64::MAX };
            if let Some(start) = self.read(part, Order::Arrival, Some(wanted), read_max).await? {
                self.read(&Part { start, ..part.clone() }, Order::NewestFirst, Some(wanted), read_max).await?;
            }
        }
        Ok(())
    }

    /// Reads until `wanted` records have matched. Without that number, the broker leaves nothing out. Returns the position,
    /// unless the part has ended.
    async fn read(
        &mut self,
        part: &Part,
        order: Order,
        mut wanted: Option<u64>,
        read_max: u64,
    ) -> Result<Option<Position>, ExportError> {
        let usual = scan::reading(self.config, self.range, part, order);
        let config = TopicReaderConfig {
            fetch_bytes: FETCH_BYTES,
            keys: wanted.and(usual.keys),
            records: wanted.and(usual.records),
            ..usual
        };
        let mut reader = TopicReader::open(self.client.clone(), &part.topic, config).await?;
        let read_end = self.read.saturating_add(read_max);
        while wanted != Some(0) && self.read < read_end {
            let Some(event) = reader.next().await? else { return Ok(None) };
            // The export reports what is missed.
            let Event::Record(partition, mut record) = event else { continue };
            self.read += 1;
            (self.progress)(self.read);
            let mut schema = None;
            if let Some(decoder) = &mut self.decoder {
                let undecoded = decoder.undecoded.records;
                schema = decoder.decode(&part.topic, partition, &mut record).await?;
                if self.config.waits_for_schemas() && decoder.undecoded.records > undecoded {
                    self.samples.undecoded = Some(decoder.undecoded.first.clone());
                    return Ok(None);
                }
            }
            let has_matched = self.add(part, &record, schema.as_ref(), wanted.is_some());
            wanted = wanted.map(|wanted| wanted - u64::from(has_matched && record.value.is_some()));
        }
        Ok(reader.cursor().position(part.partition).filter(|position| position.offset < part.end))
    }

    /// Returns whether a decoded record has matched.
    fn add(&mut self, part: &Part, record: &Record, schema: Option<&Arc<AvroSchema>>, may_match: bool) -> bool {
        let query = &self.config.query;
        let place = (part.topic.as_str(), part.partition);
        let timestamps = self.range.timestamps.as_ref().filter(|_| !query.has_clock(place.0));
        let may_match = may_match && timestamps.is_none_or(|wanted| wanted.contains(&record.timestamp_ms));
        let mut has_matched = false;
        Decoder::for_each_part(self.decoder.as_ref(), record, |record| {
            if !query.changes_rows() {
                let own = query.of_topic(place.0);
                let row = Row::of(own, place, record, self.range.payload_times.as_ref());
                let matches = may_match && own.matches(&row);
                has_matched |= matches;
                self.samples.add(&row, matches, schema);
            } else if may_match {
                for row in rows_of(query, self.range, place, record) {
                    has_matched = true;
                    self.samples.add(&Row::new(place.0, place.1, &row), true, None);
                }
            }
        });
        has_matched
    }
}

/// Returns the rows that a decoded record would give alone.
fn rows_of(query: &Arc<Query>, range: &TableRange, place: (&str, i32), record: &Record) -> Vec<Record> {
    let mut filter = RecordFilter::new(query.clone(), None);
    filter.select_times(range.payload_times.clone());
    if !query.is_summary() {
        return filter.rows_of_decoded(place, record).collect();
    }
    let mut groups = Groups::default();
    filter.summarize_decoded(place, record, |reading| {
        if groups.bytes() < FETCH_BYTES {
            groups.add(reading);
        }
    });
    std::iter::from_fn(|| groups.take_first(query)).collect()
}
