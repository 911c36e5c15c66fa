//! Replaces the binary keys and values of records by JSON, and counts the records in which that fails.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use prost_reflect::MessageDescriptor;
use tidemark_client::{Client, Record};

use super::{Births, Payload, for_each_part, moments, protobuf, sparkplug::Address, values::Decoded};
use crate::{
    AvroSchema, Count, Query, SchemaError, SchemaSource,
    avro::{Schemas, Side, Undecoded},
    json,
};

/// `None` if the bytes are not meant to be decoded, and otherwise the result or the cause of the failure.
type Converted = Option<Result<(Arc<AvroSchema>, Decoded), String>>;

#[derive(Debug, Default)]
struct Format {
    payload: Option<Payload>,
    splits_moments: bool,
}

impl Format {
    fn of(query: &Query) -> Self {
        Self { payload: query.payload.clone(), splits_moments: query.splits_moments() }
    }
}

/// Decodes a sequence of records.
#[derive(Debug)]
pub struct Decoder {
    pub(crate) source: Option<SchemaSource>,
    format: Format,
    /// The formats of the topics whose settings differ.
    others: BTreeMap<String, Format>,
    /// The value of the last record, if its JSON lacks something.
    original: Option<Bytes>,
    /// Whether the last record has become several values, one on each line.
    has_lines: bool,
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
        Self::with(Some(source), Format::default())
    }

    /// Like [`Self::new`], and also decodes the payload that the query names. Returns `None` if there is nothing to do.
    pub fn for_query(query: &Query, client: &Client, source: Option<SchemaSource>) -> Option<Self> {
        let payloads = || query.each().filter_map(|own| own.payload.as_ref());
        let births =
            payloads().any(|payload| matches!(payload, Payload::Sparkplug)).then(|| Births::new(client.clone()));
        let others = query.others.iter().map(|(topic, own)| (topic.clone(), Format::of(own))).collect();
        (source.is_some() || payloads().next().is_some()).then(|| Self {
            births,
            others,
            ..Self::with(source, Format::of(query))
        })
    }

    /// Creates a decoder that needs no cluster. It knows no registry, and no aliases of Sparkplug.
    pub fn offline(query: &Query) -> Self {
        Self::with(None, Format::of(query))
    }

    fn with(source: Option<SchemaSource>, format: Format) -> Self {
        Self {
            source,
            format,
            others: BTreeMap::new(),
            original: None,
            has_lines: false,
            births: None,
            patience: Duration::ZERO,
            current: None,
            stated: Default::default(),
            pending: Default::default(),
            undecoded: Count::default(),
            partly_decoded: Count::default(),
        }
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
        self.original = None;
        self.has_lines = false;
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
            Some(Ok((schema, Decoded { json, lack, has_lines }))) => {
                self.original = record.value.replace(json.into()).filter(|_| lack.is_some());
                self.has_lines = has_lines;
                lack.iter().for_each(|lack| self.partly_decoded.add(place, lack));
                return Ok(Some(schema));
            }
            Some(Err(cause)) => self.undecoded.add(place, &cause),
            None => {}
        }
        Ok(None)
    }

    /// Returns the cause if the schema of the last record's value may still arrive. That record then does not count.
    #[doc(hidden)]
    pub fn take_missing_schema(&mut self) -> Option<String> {
        let cause = self.pending[Side::Value as usize].take()?;
        self.undecoded.records -= 1;
        Some(cause)
    }

    /// Returns the value that the last record had, if it was decoded only in part.
    #[doc(hidden)]
    pub fn original(&self) -> Option<&Bytes> {
        self.original.as_ref()
    }

    /// Passes the record that was decoded last to `visit`, or a record for each of its values if it has several.
    #[doc(hidden)]
    #[inline]
    pub fn for_each_part(this: Option<&Self>, record: &Record, visit: impl FnMut(&Record)) {
        for_each_part(record, this.is_some_and(|decoder| decoder.has_lines), visit);
    }

    /// Returns the Sparkplug births of a topic, if one was found since the last call.
    #[doc(hidden)]
    pub fn changed_births(&mut self, topic: &str) -> Option<Vec<u8>> {
        let births = self.births.as_mut()?;
        births.take_changed().then(|| births.encode(topic, false))
    }

    /// Adds what [`Self::changed_births`] has returned.
    #[doc(hidden)]
    pub fn restore_births(&mut self, topic: &str, bytes: &[u8]) -> Result<(), String> {
        self.births.as_mut().map_or(Ok(()), |births| births.restore(topic, bytes))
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
                None => schema.to_json(data).map(|json| (schema, Decoded { json, ..Decoded::default() })),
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

    async fn convert_payload(
        &mut self,
        topic: &str,
        partition: i32,
        record: &Record,
    ) -> Result<Converted, SchemaError> {
        let format = self.others.get(topic).unwrap_or(&self.format);
        let Some(payload) = &format.payload else { return Ok(None) };
        let message = if let Payload::Protobuf(message) = payload { Some(message.clone()) } else { None };
        // No message begins with a zero byte, so a registry's serializer has written this one.
        if let Some((message, (_, data))) = message.as_ref().zip(Side::Value.split(record)) {
            return Ok(Some(self.convert_registered_protobuf(&message.parent_file(), record, Side::Value, data)));
        }
        let birth = match (payload, &mut self.births) {
            (Payload::Sparkplug, Some(births))
                if let Some(address) = Address::of(record).filter(|_| record.value.is_some()) =>
            {
                births.before((topic, partition), record, address).await?
            }
            _ => None,
        };
        let mut decoded = payload.decode(record, birth.as_deref());
        if let Some(Ok(message)) = decoded.as_mut().filter(|_| format.splits_moments) {
            moments::split(message);
        }
        Ok(decoded.map(|decoded| decoded.map(|decoded| (self.schema_of(Side::Value, message), decoded))))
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
