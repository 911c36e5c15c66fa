//! Applies a query to records, for readers and copiers whose result is records again.

use std::sync::Arc;

use tidemark_client::{Header, Record, wire::wanted_keys::WantedKeys};

use crate::{Decoder, Query, Row, SchemaError, Tally, avro::Side};

const CONTENT_TYPE: &str = "content-type";

/// A query, with the state of its use on a sequence of records.
#[derive(Debug)]
pub struct RecordFilter {
    query: Arc<Query>,
    decoder: Option<Decoder>,
    is_copying: bool,
    /// What the query has met so far.
    pub tally: Tally,
}

impl RecordFilter {
    /// Creates a filter for a reader, which gets Avro as JSON. Returns `None` if there is nothing to do.
    pub fn for_reading(query: Arc<Query>, decoder: Option<Decoder>) -> Option<Self> {
        (!query.is_empty() || decoder.is_some()).then(|| Self {
            query,
            decoder,
            is_copying: false,
            tally: Tally::default(),
        })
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
        self.query.wanted_keys().filter(|_| self.decoder.is_none())
    }

    /// Returns the record if it matches. If the query has columns, they replace its value as a JSON object.
    ///
    /// # Errors
    /// The record is Avro, and the source of its schema cannot be read. A copy also fails while it needs a schema that
    /// may still arrive.
    pub async fn apply(
        &mut self,
        topic: &str,
        partition: i32,
        mut record: Record,
    ) -> Result<Option<Record>, SchemaError> {
        let original = self.decoder.is_some().then(|| (record.key.clone(), record.value.clone()));
        let mut is_json = match &mut self.decoder {
            Some(decoder) => decoder.decode(topic, partition, &mut record).await?.is_some(),
            None => false,
        };
        if self.is_copying {
            self.require_schemas(topic, partition, &record)?;
        }
        let Some(columns) = self.evaluate(topic, partition, &record) else { return Ok(None) };
        match original {
            Some(original) if self.is_copying => ((record.key, record.value), is_json) = (original, false),
            Some((key, _)) if key != record.key => record.headers.retain(|header| header.name != Side::Key.header()),
            _ => {}
        }
        if let Some(columns) = columns {
            (record.value, is_json) = (Some(columns.into()), true);
        }
        if is_json {
            record.headers.retain(|header| {
                !header.name.eq_ignore_ascii_case(CONTENT_TYPE.as_bytes()) && header.name != Side::Value.header()
            });
            record.headers.insert(0, Header { name: CONTENT_TYPE.into(), value: Some("application/json".into()) });
        }
        Ok(Some(record))
    }

    /// Fails if the result for the record that was decoded last depends on a schema that may still arrive.
    fn require_schemas(&mut self, topic: &str, partition: i32, record: &Record) -> Result<(), SchemaError> {
        let Some(Decoder { pending: [key, value], undecoded, .. }) = &mut self.decoder else { return Ok(()) };
        // A key may be an integer, unless a header or the query says otherwise.
        let is_avro = || {
            record.headers.iter().any(|header| header.name == Side::Key.header())
                || self.query.paths.iter().any(|path| path.trim_start_matches('"').starts_with(['k', 'K']))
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

    /// Returns `None` if the record does not match, and otherwise its new value if it gets one.
    fn evaluate(&mut self, topic: &str, partition: i32, record: &Record) -> Option<Option<Vec<u8>>> {
        let mut row = Row::new(topic, partition, record);
        let is_tombstone = self.is_copying && record.value.is_none() && record.key.is_some();
        row.has_unknown_value = is_tombstone;
        let truth = self.query.test(&row);
        let columns =
            truth.unwrap_or(is_tombstone).then(|| (!is_tombstone).then(|| self.query.project(&row)).flatten());
        self.tally.add(&row);
        columns
    }

    /// Returns the number of records that could not be decoded or evaluated. A record may count twice.
    pub fn failures(&self) -> u64 {
        self.tally.unreadable.records + self.decoder.as_ref().map_or(0, |decoder| decoder.undecoded.records)
    }

    /// Returns sentences about the records that could not be decoded or evaluated.
    pub fn notes(&self) -> Vec<String> {
        self.decoder.iter().filter_map(Decoder::note).chain(self.tally.notes(&self.query)).collect()
    }
}
