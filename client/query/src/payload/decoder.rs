//! Replaces the binary keys and values of records by JSON, and counts the records in which that fails.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use prost_reflect::MessageDescriptor;
use tidemark_client::{Client, Record};

use super::{
    Births, Payload, cbor, protobuf, senml,
    sparkplug::{self, Address},
    values::Decoded,
};
use crate::{
    AvroSchema, Count, Query, SchemaError, SchemaSource,
    avro::{Schemas, Side, Undecoded},
    json,
};

/// `None` if the bytes are not meant to be decoded, and otherwise the result or the cause of the failure.
type Converted = Option<Result<(Arc<AvroSchema>, Decoded), String>>;

/// Decodes a sequence of records.
#[derive(Debug)]
pub struct Decoder {
    source: Option<SchemaSource>,
    payload: Option<Payload>,
    pub(crate) births: Option<Births>,
    pub(crate) patience: Duration,
    /// The topic of the last record, the subjects of its keys and values, and their schemas.
    current: Option<(String, [String; 2], Arc<Schemas>)>,
    /// The types for the last key and the last value that were not Avro, with their Protobuf messages.
    stated: [Option<(Option<MessageDescriptor>, Arc<AvroSchema>)>; 2],
    /// Why the key and the value of the last record were not decoded, if their schemas may still arrive.
    pub(crate) pending: [Option<String>; 2],
    /// The records that should have been decoded, but were left as they are.
    pub undecoded: Count,
    /// The records with a field that their schema lacks, or with a metric that no birth message defines.
    pub partly_decoded: Count,
}

impl Decoder {
    /// Creates a decoder for records that exist already, and that name their schemas.
    pub fn new(source: SchemaSource) -> Self {
        Self::with(Some(source), None)
    }

    /// Like [`Self::new`], and also decodes the payload that the query names. Returns `None` if there is nothing to do.
    pub fn for_query(query: &Query, client: &Client, source: Option<SchemaSource>) -> Option<Self> {
        let births = matches!(query.payload, Some(Payload::Sparkplug)).then(|| Births::new(client.clone()));
        (source.is_some() || query.payload.is_some())
            .then(|| Self { births, ..Self::with(source, query.payload.clone()) })
    }

    /// Creates a decoder that needs no cluster. It knows no registry, and no aliases of Sparkplug.
    pub fn offline(query: &Query) -> Self {
        Self::with(None, query.payload.clone())
    }

    fn with(source: Option<SchemaSource>, payload: Option<Payload>) -> Self {
        let (births, patience, current, stated, pending, undecoded, partly_decoded) = Default::default();
        Self { source, payload, births, patience, current, stated, pending, undecoded, partly_decoded }
    }

    /// Lets an unknown schema arrive within 30 s, because a mirror may copy a record before its schema.
    #[must_use]
    pub fn following(self) -> Self {
        Self { patience: Duration::from_secs(30), ..self }
    }

    pub(crate) fn decodes_keys(&self) -> bool {
        self.source.is_some()
    }

    /// Replaces the key and the value by JSON if it can decode them. A key that is a string loses its quotes. Returns
    /// the schema of the value if it was replaced.
    ///
    /// # Errors
    /// The source of the schemas cannot be read.
    pub async fn decode(
        &mut self,
        topic: &str,
        partition: i32,
        record: &mut Record,
    ) -> Result<Option<Arc<AvroSchema>>, SchemaError> {
        let value = match self.convert(topic, record, Side::Value, self.patience).await? {
            None => self.convert_payload(topic, partition, record).await?,
            registered => registered,
        };
        // Many keys are integers, which also begin with a zero byte. Therefore a key is never waited for or counted. Its
        // schema is registered before that of the value, so the wait for the value serves both.
        if let Some(Ok((_, Decoded { json: key, .. }))) = self.convert(topic, record, Side::Key, Duration::ZERO).await?
        {
            let text = str::from_utf8(&key).ok().filter(|key| key.starts_with('"')).and_then(json::text);
            record.key = Some(text.map(|text| Bytes::from(text.into_owned())).unwrap_or_else(|| key.into()));
        }
        let place = (topic, partition, record.offset);
        match value {
            Some(Ok((schema, Decoded { json, lack }))) => {
                record.value = Some(json.into());
                lack.iter().for_each(|lack| self.partly_decoded.add(place, lack));
                return Ok(Some(schema));
            }
            Some(Err(cause)) => self.undecoded.add(place, &cause),
            None => {}
        }
        Ok(None)
    }

    /// Returns a sentence about the records that could not be decoded, if there are any.
    pub fn note(&self) -> Option<String> {
        Self::note_about(&self.undecoded, &self.partly_decoded)
    }

    /// Returns [`Self::note`] for counts that have outlived their decoder.
    pub fn note_about(undecoded: &Count, partly_decoded: &Count) -> Option<String> {
        let notes = [undecoded.note("could not be decoded"), partly_decoded.note("could be decoded only in part")];
        notes.into_iter().flatten().reduce(|first, second| format!("{first}, and {second}"))
    }

    /// Converts a key or a value in the format of registries.
    async fn convert(
        &mut self,
        topic: &str,
        record: &Record,
        side: Side,
        patience: Duration,
    ) -> Result<Converted, SchemaError> {
        self.pending[side as usize] = None;
        let (Some(source), Some((id, data))) = (&self.source, side.split(record)) else { return Ok(None) };
        self.current.take_if(|(last, ..)| last != topic);
        let new =
            || (topic.to_owned(), [Side::Key, Side::Value].map(|side| side.subject(topic)), source.for_topic(topic));
        let (_, subjects, schemas) = self.current.get_or_insert_with(new);
        Ok(Some(match schemas.get(&subjects[side as usize], id, patience).await? {
            Ok(schema) => match &schema.proto_file {
                Some(file) => self.convert_registered_protobuf(file, record, side, data),
                None => schema.to_json(data).map(|json| (schema, Decoded { json, lack: None })),
            },
            Err(Undecoded::Final(cause)) => Err(cause),
            Err(Undecoded::Pending(cause)) => Err(self.pending[side as usize].insert(cause).clone()),
        }))
    }

    fn convert_registered_protobuf<'a>(
        &mut self,
        file: &prost_reflect::FileDescriptor,
        record: &'a Record,
        side: Side,
        mut data: &'a [u8],
    ) -> Result<(Arc<AvroSchema>, Decoded), String> {
        let message = protobuf::message_at(file, side.rest_of_header(record).as_mut().unwrap_or(&mut data));
        let message = message.ok_or("the data names a message that its schema lacks")?;
        protobuf::to_json(&message, data).map(|decoded| (self.schema_of(side, Some(message)), decoded))
    }

    /// JSON passes as it is, because the devices of one topic often differ.
    async fn convert_payload(
        &mut self,
        topic: &str,
        partition: i32,
        record: &Record,
    ) -> Result<Converted, SchemaError> {
        let (Some(payload), Some(data)) = (&self.payload, &record.value) else { return Ok(None) };
        let (message, decoded) = match payload {
            Payload::Cbor => (None, cbor::to_json(data)),
            Payload::SenMl => (None, senml::to_json(data, record.timestamp_ms)),
            Payload::Protobuf(message) => match Side::Value.split(record) {
                // No message begins with a zero byte, so a registry's serializer has written this one.
                Some((_, data)) => {
                    return Ok(Some(self.convert_registered_protobuf(
                        &message.parent_file(),
                        record,
                        Side::Value,
                        data,
                    )));
                }
                None => (Some(message.clone()), protobuf::to_json(message, data)),
            },
            Payload::Sparkplug => {
                let address = Address::of(record);
                let birth = match (address, &mut self.births) {
                    (Some(address), Some(births)) => births.before((topic, partition), record, address).await?,
                    (None, _) if sparkplug::mqtt_topic(record).is_some() => return Ok(None),
                    _ => None,
                };
                (None, sparkplug::to_json(data, address, birth))
            }
        };
        let is_pack = |text: &str| matches!(payload, Payload::SenMl) && text.starts_with('[');
        if decoded.is_err() && json::of(data).is_some_and(|text| !is_pack(text)) {
            return Ok(None);
        }
        Ok(Some(decoded.map(|decoded| (self.schema_of(Side::Value, message), decoded))))
    }

    fn schema_of(&mut self, side: Side, message: Option<MessageDescriptor>) -> Arc<AvroSchema> {
        let last = &mut self.stated[side as usize];
        last.take_if(|(known, _)| *known != message);
        let new = || {
            let mut schema = AvroSchema::of_json();
            message.iter().for_each(|message| protobuf::collect_fields(message, &mut Vec::new(), &mut schema.stated));
            (message, Arc::new(schema))
        };
        last.get_or_insert_with(new).1.clone()
    }
}
