//! Applies a query to records, for readers and copiers whose result is records again.

use std::sync::Arc;

use tidemark_client::{Header, Record, wire::wanted_keys::WantedKeys};

use crate::{Decoder, Query, Reading, Row, SchemaError, Tally, avro::Side, payload::Births};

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
    /// What the query has met so far.
    pub tally: Tally,
}

impl RecordFilter {
    /// Creates a filter for a reader, which gets decoded payloads as JSON.
    pub fn new(query: Arc<Query>, decoder: Option<Decoder>) -> Self {
        Self { query, decoder, is_copying: false, tally: Tally::default() }
    }

    /// Like [`Self::new`], but returns `None` if there is nothing to do.
    pub fn for_reading(query: Arc<Query>, decoder: Option<Decoder>) -> Option<Self> {
        (!query.is_empty() || decoder.is_some()).then(|| Self::new(query, decoder))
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
        Self { query, decoder, is_copying: true, tally: Tally::default() }
    }

    /// Returns the stored keys outside of which no record passes, if they are known.
    pub fn wanted_keys(&self) -> Option<Arc<WantedKeys>> {
        self.query.wanted_keys().filter(|_| !self.decoder.as_ref().is_some_and(Decoder::decodes_keys))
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
        let values = self.evaluate(topic, partition, &record);
        let Some(has_columns) = values.first().map(Option::is_some) else { return Ok(Vec::new()) };
        match original {
            Some(original) if self.is_copying => ((record.key, record.value), is_json) = (original, false),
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
        Ok(rows.map(|(record, value)| Record { value: value.map(Into::into).or(record.value), ..record }).collect())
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
        let (row, Some(plan)) = (Row::new(topic, partition, &record), &self.query.summary) else { return Ok(()) };
        let mut is_timeless = false;
        self.query.for_each_match(&row, || plan.reading(&row).map_or_else(|| is_timeless = true, &mut add));
        if is_timeless {
            row.take_unreadable();
            self.tally.timeless.add((topic, partition, record.offset), "");
        }
        self.tally.add(&row);
        Ok(())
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
            let mut row = Row::new(topic, partition, record);
            row.has_unknown_value = value.is_some();
            self.query.test(&row)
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

    /// Returns the new value of each row, or `None` for a row that keeps the record's.
    fn evaluate(&mut self, topic: &str, partition: i32, record: &Record) -> Vec<Option<Vec<u8>>> {
        let mut row = Row::new(topic, partition, record);
        let is_tombstone = self.is_copying && record.value.is_none() && record.key.is_some();
        row.has_unknown_value = is_tombstone;
        let mut values = Vec::new();
        if !is_tombstone {
            self.query.for_each_match(&row, || values.push(self.query.project(&row)));
        } else if self.query.test(&row) != Some(false) {
            values.push(None);
        }
        self.tally.add(&row);
        values
    }

    /// Returns the number of records that could not be decoded or evaluated. A record may count twice.
    pub fn failures(&self) -> u64 {
        let decoding = self.decoder.iter().flat_map(|decoder| [&decoder.undecoded, &decoder.partly_decoded]);
        decoding.chain(self.tally.failures()).map(|count| count.records).sum()
    }

    /// Returns sentences about the records that could not be decoded or evaluated.
    pub fn notes(&self) -> Vec<String> {
        self.decoder.iter().filter_map(Decoder::note).chain(self.tally.notes(&self.query)).collect()
    }
}
