//! Replaces the Avro in records by JSON, and counts the records in which that fails.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_client::Record;

use super::{AvroSchema, SchemaError, SchemaSource, Schemas, Side, schemas::Undecoded};
use crate::{Count, json};

/// Decodes a sequence of records.
#[derive(Debug)]
pub struct Decoder {
    source: SchemaSource,
    pub(crate) patience: Duration,
    /// The topic of the last record, the subjects of its keys and values, and their schemas.
    current: Option<(String, [String; 2], Arc<Schemas>)>,
    /// Why the key and the value of the last record were not decoded, if their schemas may still arrive.
    pub(crate) pending: [Option<String>; 2],
    /// The records that look like Avro, but were left as they are.
    pub undecoded: Count,
}

impl Decoder {
    /// Creates a decoder for records that exist already.
    pub fn new(source: SchemaSource) -> Self {
        Self { source, patience: Duration::ZERO, current: None, pending: [None, None], undecoded: Count::default() }
    }

    /// Lets an unknown schema arrive within 30 s, because a mirror may copy a record before its schema.
    #[must_use]
    pub fn following(self) -> Self {
        Self { patience: Duration::from_secs(30), ..self }
    }

    /// Replaces the key and the value by JSON if they are Avro. A key that is a string loses its quotes. Returns the
    /// schema of the value if it was replaced.
    ///
    /// # Errors
    /// The source of the schemas cannot be read.
    pub async fn decode(
        &mut self,
        topic: &str,
        partition: i32,
        record: &mut Record,
    ) -> Result<Option<Arc<AvroSchema>>, SchemaError> {
        // Many keys are integers, which also begin with a zero byte. Therefore a key is never waited for or counted. Its
        // schema is registered before that of the value, so the wait for the value serves both.
        let value = self.convert(topic, record, Side::Value, self.patience).await?;
        if let Some(Ok((_, key))) = self.convert(topic, record, Side::Key, Duration::ZERO).await? {
            let text = str::from_utf8(&key).ok().filter(|key| key.starts_with('"')).and_then(json::text);
            record.key = Some(text.map_or_else(|| key.clone(), |text| text.into_owned().into()));
        }
        match value {
            Some(Ok((schema, value))) => {
                record.value = Some(value);
                return Ok(Some(schema));
            }
            Some(Err(cause)) => self.undecoded.add((topic, partition, record.offset), &cause),
            None => {}
        }
        Ok(None)
    }

    /// Returns a sentence about the records that could not be decoded, if there are any.
    pub fn note(&self) -> Option<String> {
        self.undecoded.note("could not be decoded as Avro")
    }

    /// Returns `None` if the bytes do not look like Avro.
    async fn convert(
        &mut self,
        topic: &str,
        record: &Record,
        side: Side,
        patience: Duration,
    ) -> Result<Option<Result<(Arc<AvroSchema>, Bytes), String>>, SchemaError> {
        self.pending[side as usize] = None;
        let Some((id, data)) = side.split(record) else { return Ok(None) };
        self.current.take_if(|(last, ..)| last != topic);
        let new = || {
            (topic.to_owned(), [Side::Key, Side::Value].map(|side| side.subject(topic)), self.source.for_topic(topic))
        };
        let (_, subjects, schemas) = self.current.get_or_insert_with(new);
        Ok(Some(match schemas.get(&subjects[side as usize], id, patience).await? {
            Ok(schema) => schema.to_json(data).map(|json| (schema, json.into())),
            Err(Undecoded::Final(cause)) => Err(cause),
            Err(Undecoded::Pending(cause)) => Err(self.pending[side as usize].insert(cause).clone()),
        }))
    }
}
