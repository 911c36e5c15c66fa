//! Applies a query to records, for readers and copiers whose result is records again.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use tidemark_client::{Client, Header, Record, TopicReaderConfig, wire::wanted_keys::WantedKeys};

use crate::{
    Decoder, Query, Reading, Row, SchemaError, Tally, avro::Side, json, payload::Births, summary::Scratch,
    times_between,
};

const CONTENT_TYPE: &str = "content-type";

pub(crate) fn json_header() -> Header {
    Header { name: CONTENT_TYPE.into(), value: Some("application/json".into()) }
}

/// A query, with the state of its use on a sequence of records.
#[derive(Debug)]
pub struct RecordFilter {
    pub(crate) query: Arc<Query>,
    decoder: Option<Decoder>,
    is_copying: bool,
    /// The times in payloads outside of which no record passes.
    times: Option<Range<i64>>,
    stamps_times: bool,
    scratch: Scratch,
    /// What the query has met so far.
    pub tally: Tally,
}

impl RecordFilter {
    /// Creates a filter for a reader, which gets decoded payloads as JSON.
    pub fn new(query: Arc<Query>, decoder: Option<Decoder>) -> Self {
        Self {
            query,
            decoder,
            is_copying: false,
            times: None,
            stamps_times: false,
            scratch: Scratch::default(),
            tally: Tally::default(),
        }
    }

    /// Like [`Self::new`], but returns `None` if there is nothing to do.
    pub fn for_reading(query: Arc<Query>, decoder: Option<Decoder>) -> Option<Self> {
        (!query.is_empty() || decoder.is_some() || query.payload_time().is_some()).then(|| Self::new(query, decoder))
    }

    /// Returns the decoder, with its counts.
    pub fn decoder(&self) -> Option<&Decoder> {
        self.decoder.as_ref()
    }

    pub(crate) fn births(&mut self) -> Option<&mut Births> {
        self.decoder.as_mut()?.births.as_mut()
    }

    /// Creates a filter for a copy of a topic. Records keep their bytes unless the query has columns. A tombstone stays
    /// one, and passes unless the condition is false whatever the deleted value was. Its key would otherwise never be
    /// deleted from the copy.
    pub fn for_copying(query: Arc<Query>, mut decoder: Option<Decoder>) -> Self {
        // A copy tries again after an error, and shows meanwhile what it waits for.
        decoder
            .iter_mut()
            .for_each(|decoder| decoder.patience = decoder.patience.min(std::time::Duration::from_secs(3)));
        Self { is_copying: true, ..Self::new(query, decoder) }
    }

    /// Returns the stored keys outside of which no record passes, if they are known.
    pub fn wanted_keys(&self) -> Option<Arc<WantedKeys>> {
        self.query.wanted_keys().filter(|_| !self.decoder.as_ref().is_some_and(Decoder::decodes_keys))
    }

    /// Returns a new filter with the same query and schemas.
    pub(crate) fn without_counts(&self, client: &Client) -> Self {
        let schemas = self.decoder.as_ref().and_then(|decoder| decoder.source.clone());
        Self::new(self.query.clone(), Decoder::for_query(&self.query, client, schemas))
    }

    /// Returns the query.
    #[doc(hidden)]
    pub fn query(&self) -> &Arc<Query> {
        &self.query
    }

    /// Passes only the records within these times, in topics that name the time of their payloads.
    #[doc(hidden)]
    pub fn select_times(&mut self, times: Option<Range<i64>>) {
        self.times = times;
    }

    /// Returns the settings for a reader of one topic whose broker may leave out what cannot pass. If the topic names a time,
    /// the filter selects the times between the bounds from now on.
    #[doc(hidden)]
    pub fn narrow(&mut self, config: TopicReaderConfig) -> TopicReaderConfig {
        self.times = times_between(&config).filter(|_| self.query.clock.is_some());
        TopicReaderConfig { keys: self.wanted_keys(), records: self.query.wanted_records(self.times.clone()), ..config }
    }

    /// Gives each row its time as its timestamp.
    #[doc(hidden)]
    pub fn stamp_times(&mut self) {
        self.stamps_times = true;
    }

    /// Whether it selects records by the times in their payloads.
    #[doc(hidden)]
    pub fn selects_times(&self) -> bool {
        self.times.is_some()
    }

    /// Returns the record if it matches. If the query has columns, they replace its value as a JSON object.
    ///
    /// # Errors
    /// The record is Avro, and the source of its schema cannot be read. A copy also fails while it needs a schema that
    /// may still arrive.
    pub async fn apply(&mut self, topic: &str, partition: i32, record: Record) -> Result<Option<Record>, SchemaError> {
        Ok(self.rows(topic, partition, record).await?.into_iter().next())
    }

    /// Like [`Self::apply`], but returns a record for each row that `UNNEST` gives.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub async fn rows(&mut self, topic: &str, partition: i32, mut record: Record) -> Result<Vec<Record>, SchemaError> {
        let original = self.decoder.is_some().then(|| (record.key.clone(), record.value.clone()));
        let mut is_json = self.decode(topic, partition, &mut record).await?;
        let mut values = self.evaluate((topic, partition), &record);
        let has_columns = self.query.columns().is_some() && values.first().is_some_and(|(_, value)| value.is_some());
        match original {
            _ if values.is_empty() => return Ok(Vec::new()),
            Some((key, value)) if self.is_copying => {
                if !has_columns {
                    values = vec![(values[0].0, value)];
                }
                record.key = key;
                is_json = false;
            }
            Some((key, _)) if key != record.key => record.headers.retain(|header| header.name != Side::Key.header()),
            _ => {}
        }
        if is_json || has_columns {
            record.headers.retain(|header| {
                !header.name.eq_ignore_ascii_case(CONTENT_TYPE.as_bytes()) && header.name != Side::Value.header()
            });
            record.headers.insert(0, json_header());
        }
        let rows = std::iter::repeat_n(record, values.len()).zip(values);
        Ok(rows.map(|(record, (timestamp_ms, value))| Record { timestamp_ms, value, ..record }).collect())
    }

    /// Like [`Self::rows`], for a filter without a decoder. The rows have no headers.
    #[doc(hidden)]
    pub fn rows_of_decoded(&mut self, place: (&str, i32), record: &Record) -> impl Iterator<Item = Record> + use<> {
        let Record { offset, timestamp_ms, .. } = *record;
        let row = move |(_, value)| Record { offset, timestamp_ms, key: None, value, headers: Vec::new() };
        self.evaluate(place, record).into_iter().map(row)
    }

    /// Passes each matching row of a record to `add`, if the query is a summary.
    ///
    /// # Errors
    /// As [`Self::apply`]. `add` has then not been called.
    pub async fn summarize(
        &mut self,
        topic: &str,
        partition: i32,
        mut record: Record,
        mut add: impl FnMut(Reading<'_, '_>),
    ) -> Result<(), SchemaError> {
        self.decode(topic, partition, &mut record).await?;
        self.summarize_decoded((topic, partition), &record, &mut add);
        Ok(())
    }

    /// Like [`Self::summarize`], for a filter without a decoder.
    #[doc(hidden)]
    #[inline]
    pub fn summarize_decoded(&mut self, place: (&str, i32), record: &Record, mut add: impl FnMut(Reading<'_, '_>)) {
        let query = self.query.of_topic(place.0);
        let Some(plan) = &query.summary else { return };
        Decoder::for_each_part(self.decoder.as_ref(), record, |part| {
            let row = Row::of(query, place, part, self.times.as_ref());
            let mut is_timeless = false;
            query.for_each_match(&row, || match plan.reading(&row, &mut self.scratch) {
                Some(reading) => add(reading),
                None => is_timeless = true,
            });
            if is_timeless {
                row.take_unreadable();
                self.tally.timeless.add((place.0, place.1, record.offset), "");
            }
            self.tally.add(&row);
        });
    }

    /// Returns the time of a whole record, which is the latest if it has several.
    ///
    /// # Errors
    /// As [`Self::apply`].
    #[doc(hidden)]
    pub async fn time_of(&mut self, topic: &str, partition: i32, mut record: Record) -> Result<i64, SchemaError> {
        if self.query.of_topic(topic).clock.is_some() {
            self.decode(topic, partition, &mut record).await?;
        }
        Ok(self.time_of_decoded((topic, partition), &record))
    }

    /// Like [`Self::time_of`], for a filter without a decoder.
    #[doc(hidden)]
    #[inline]
    pub fn time_of_decoded(&self, place: (&str, i32), record: &Record) -> i64 {
        let mut latest = None;
        Decoder::for_each_part(self.decoder.as_ref(), record, |part| {
            latest = latest.max(Row::of(self.query.of_topic(place.0), place, part, None).time_ms());
        });
        latest.unwrap_or(-1)
    }

    /// Returns whether the value has become JSON.
    async fn decode(&mut self, topic: &str, partition: i32, record: &mut Record) -> Result<bool, SchemaError> {
        let Some(decoder) = &mut self.decoder else { return Ok(false) };
        let is_json = decoder.decode(topic, partition, record).await?.is_some();
        if self.is_copying {
            self.require_schemas(topic, partition, record)?;
        }
        Ok(is_json)
    }

    /// Fails if the result for the record that was decoded last depends on a schema that may still arrive.
    fn require_schemas(&mut self, topic: &str, partition: i32, record: &Record) -> Result<(), SchemaError> {
        let Some(Decoder { pending: [key, value], undecoded, .. }) = &mut self.decoder else { return Ok(()) };
        // A key may be an integer, unless a header or the query says otherwise.
        let is_avro = || {
            record.headers.iter().any(|header| header.name == Side::Key.header())
                || self.query.names.paths.iter().any(|path| path.trim_start_matches('"').starts_with(['k', 'K']))
        };
        let Some(cause) = value.as_ref().or(key.as_ref().filter(|_| is_avro())) else { return Ok(()) };
        let blanked = Record {
            key: record.key.clone().filter(|_| key.is_none()),
            value: record.value.clone().filter(|_| value.is_none()),
            ..record.clone()
        };
        let truths = [record, &blanked].map(|record| {
            let query = self.query.of_topic(topic);
            let mut row = Row::of(query, (topic, partition), record, None);
            row.has_unknown_value = value.is_some();
            query.test(&row)
        });
        if truths == [Some(false); 2] || truths == [Some(true); 2] && self.query.columns().is_none() {
            return Ok(());
        }
        undecoded.records -= u64::from(value.is_some());
        let offset = record.offset;
        Err(SchemaError::Registry(format!(
            "offset {offset} waits for its schema: {cause}. If the schema will never exist, exclude the record with the condition"
        )))
    }

    /// Returns the timestamp and the value of each row.
    fn evaluate(&mut self, place: (&str, i32), record: &Record) -> Vec<(i64, Option<Bytes>)> {
        let query = self.query.of_topic(place.0);
        let is_tombstone = self.is_copying && record.value.is_none() && record.key.is_some();
        let mut original = self.decoder.as_ref().and_then(Decoder::original).filter(|_| query.has_all_fields());
        let mut values = Vec::new();
        Decoder::for_each_part(self.decoder.as_ref(), record, |part| {
            let mut row = Row::of(query, place, part, self.times.as_ref());
            row.has_unknown_value = is_tombstone;
            let mut add = |value: Option<Bytes>| {
                let ms = self.stamps_times.then(|| row.time_ms()).flatten().unwrap_or(record.timestamp_ms);
                values.push((ms, value.map(|json| with_original(json, original.take()))));
            };
            if !is_tombstone {
                query.for_each_match(&row, || add(query.project(&row).map(Bytes::from).or_else(|| part.value.clone())));
            } else if query.test(&row) != Some(false) {
                add(None);
            }
            self.tally.add(&row);
        });
        values
    }

    /// Returns the number of records that could not be decoded or evaluated. A record may count twice.
    pub fn failures(&self) -> u64 {
        let decoding = self.decoder.iter().flat_map(|decoder| [&decoder.undecoded, &decoder.partly_decoded]);
        decoding.chain(self.tally.failures()).chain([self.tally.untimed()]).map(|count| count.records).sum()
    }

    /// Returns sentences about the records that could not be decoded or evaluated.
    pub fn notes(&self) -> Vec<String> {
        self.decoder.iter().filter_map(Decoder::note).chain(self.tally.notes(&self.query)).collect()
    }
}

/// Adds the member `_raw` to an object that lacks something of the original value.
fn with_original(json: Bytes, original: Option<&Bytes>) -> Bytes {
    let Some((members, original)) = json.strip_suffix(b"}").zip(original) else { return json };
    let mut out = [members, if members.len() > 1 { b"," } else { b"" }, br#""_raw":"#].concat();
    json::write_text(&mut out, &json::readable(original));
    out.push(b'}');
    out.into()
}
