//! Replaces the Avro in records by JSON, and counts the records in which that fails.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_client::Record;

use super::{AvroSchema, SchemaError, SchemaSource, Schemas};
use crate::{Count, json};

/// Decodes a sequence of records.
#[derive(Debug)]
pub struct Decoder {
    source: SchemaSource,
    patience: Duration,
    /// The schemas for the topic of the last record.
    current: Option<(String, Arc<Schemas>)>,
    /// The records that look like Avro, but were left as they are.
    pub undecoded: Count,
}

impl Decoder {
    /// Creates a decoder for records that exist already.
    pub fn new(source: SchemaSource) -> Self {
        Self { source, patience: Duration::ZERO, current: None, undecoded: Count::default() }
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
        // Many keys are integers, which also begin with a zero byte. Therefore a key is never waited for or counted.
        if let Some(Ok((_, key))) = self.convert(topic, record.key.as_deref(), Duration::ZERO).await? {
            let text = str::from_utf8(&key).ok().filter(|key| key.starts_with('"')).and_then(json::text);
            record.key = Some(text.map_or_else(|| key.clone(), |text| text.into_owned().into()));
        }
        match self.convert(topic, record.value.as_deref(), self.patience).await? {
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
        bytes: Option<&[u8]>,
        patience: Duration,
    ) -> Result<Option<Result<(Arc<AvroSchema>, Bytes), String>>, SchemaError> {
        let Some((id, data)) = bytes.and_then(|bytes| bytes.strip_prefix(&[0])?.split_first_chunk()) else {
            return Ok(None);
        };
        self.current.take_if(|(last, _)| last != topic);
        let (_, schemas) = self.current.get_or_insert_with(|| (topic.to_owned(), self.source.for_topic(topic)));
        let schema = schemas.get(u32::from_be_bytes(*id), patience).await?;
        Ok(Some(schema.and_then(|schema| schema.to_json(data).map(|json| (schema, json.into())))))
    }
}
