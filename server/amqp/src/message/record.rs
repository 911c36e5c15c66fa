//! Converts a message to a record that every client can read, and any record to a message.

use std::{borrow::Cow, collections::BTreeMap};

use bytes::Bytes;
use tidemark_client::{
    Header, ProducerRecord, Record,
    queue::Attempt,
    wire::{
        queue::{DELIVER_AT_HEADER, ID_HEADER, ORDERED_HEADER, delivery_time},
        queue_admin::{EXPIRED_HEADER, PRIORITY_HEADER, QUEUE_HEADER, USUAL_PRIORITY, priority_of},
    },
};
use tidemark_record::dedup::STAMP_HEADER;
use tidemark_server_gateway::GuardedRecord;

use super::{Draft, Message, Property, hono, stored};
use crate::value::{Field, Value};

/// This precedes the name of an application property that would have another meaning as a header.
const ESCAPE: &str = "amqp-property-";
const KEY: &str = "x-opt-partition-key";
const MQTT_NAME: &str = "x-opt-mqtt-topic";
pub(super) const MQTT_TOPIC: &str = "mqtt-topic";

pub(crate) fn header<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    str::from_utf8(record.headers.iter().rfind(|header| header.name == name)?.value.as_ref()?).ok()
}

fn is_reserved(name: &str) -> bool {
    let is_own = ["amqp-", "tidemark-", "__"].iter().any(|prefix| name.starts_with(prefix)) && name != ORDERED_HEADER;
    is_own || name == "ttl" || Property::named(name).is_some()
}

/// What the broker knows of a message besides its bytes.
#[derive(Default)]
pub(crate) struct Envelope<'a> {
    pub user: Option<&'a str>,
    pub origin: u64,
    pub due_ms: Option<i64>,
    /// The one queue that gets the message.
    pub queue: Option<String>,
    /// Its topic in MQTT, and its key if that is another.
    pub mqtt: Option<(&'a str, Option<&'a str>)>,
}

impl Message<'_> {
    /// Returns the name that a delivery has in MQTT, if its address stands for a filter of MQTT.
    pub fn mqtt_name(&self) -> Option<&str> {
        self.delivery.get(MQTT_NAME).text().or_else(|| self.delivery.get(KEY).text())
    }

    /// `whole` has the bytes from which the message was parsed.
    pub fn to_record(
        self,
        whole: &Bytes,
        Envelope { user, origin, due_ms, queue, mqtt }: Envelope<'_>,
    ) -> ProducerRecord {
        let keep = |part: Cow<'_, [u8]>| match part {
            Cow::Borrowed(part) => whole.slice_ref(part),
            Cow::Owned(part) => part.into(),
        };
        let text = |value: Value<'_>| (value != Value::Null).then(|| keep(value.readable()));
        let (payload, mut headers) = (self.payload(), Vec::new());
        let (has_body, group) = (matches!(payload, Cow::Borrowed(_)), self.get(Property::GroupId));
        let mut add = |name: &'static str, value: Option<Bytes>| {
            headers.extend(value.is_some().then(|| Header { name: name.into(), value }))
        };
        self.properties.values().zip(Property::ALL).for_each(|(value, (_, name))| add(name, text(value)));
        add(
            "content-type",
            (!has_body && self.get(Property::ContentType) == Value::Null).then(|| "application/json".into()),
        );
        add("ttl", self.ttl_ms().map(|ms| ms.to_string().into()));
        add("amqp-user", user.map(|user| user.to_owned().into()));
        add(ORDERED_HEADER, group.text().filter(|group| !group.is_empty()).map(|_| "true".into()));
        add(DELIVER_AT_HEADER, due_ms.map(|ms| ms.to_string().into()));
        let priority = self.header.fields::<2>()[1].number::<u8>().filter(|priority| *priority != USUAL_PRIORITY);
        add(PRIORITY_HEADER, priority.map(|priority| priority.min(9).to_string().into()));
        add(MQTT_TOPIC, mqtt.map(|(name, _)| name.to_owned().into()));
        for (name, value) in self.application.pairs() {
            let name = name.readable();
            let name = if str::from_utf8(&name)
                .is_ok_and(|name| !is_reserved(name) && (mqtt.is_none() || name != MQTT_TOPIC))
            {
                keep(name)
            } else {
                format!("{ESCAPE}{}", String::from_utf8_lossy(&name)).into()
            };
            headers.push(Header { name, value: text(value) });
        }
        let key = match mqtt {
            Some((name, key)) => Some(key.unwrap_or(name).to_owned().into()),
            None => text(self.annotations.get(KEY)).or(text(group).filter(|group| !group.is_empty())),
        };
        let mut record = ProducerRecord { key, value: Some(keep(payload)), headers, ..ProducerRecord::default() };
        let stored = stored::encode(&self, &record, has_body, origin);
        record.headers.push(Header { name: stored::NAME.into(), value: Some(stored.into()) });
        // This header comes last, so that an operator can move the record without it.
        record.headers.extend(queue.map(|queue| Header { name: QUEUE_HEADER.into(), value: Some(queue.into()) }));
        record
    }
}

/// A record as its receivers get it.
#[derive(Debug, Clone)]
pub(crate) struct Restored {
    pub bytes: Bytes,
    /// The sender, or 0.
    pub origin: u64,
    pub expires_ms: Option<i64>,
    pub due_ms: Option<i64>,
}

impl Restored {
    /// `missed` counts the offsets before this record that were gone when the reader came to them.
    pub fn of(guarded: &GuardedRecord<'_>, failures: i16, missed: i64, is_hono: bool) -> Self {
        let (record, built) = (&guarded.record, std::cell::OnceCell::new());
        let stored = stored::decode(guarded).filter(|_| !is_hono);
        let original =
            stored.as_ref().and_then(|(bytes, origin, later)| Some((Message::parse(bytes).ok()?, *origin, *later)));
        let (message, origin, later) = original.unwrap_or_else(|| {
            (Message::parse(built.get_or_init(|| build(guarded, is_hono))).unwrap_or_default(), 0, &[])
        });
        let later: BTreeMap<_, _> = later
            .iter()
            .filter(|one| one.name != QUEUE_HEADER && one.name != STAMP_HEADER)
            .map(|one| (format!("x-opt-header-{}", one.name.escape_ascii()), &one.value))
            .collect();
        let mut annotations = vec![
            [Field::Symbol("x-opt-topic"), Field::String(guarded.topic)],
            [Field::Symbol("x-opt-partition"), Field::Int(guarded.partition)],
            [Field::Symbol("x-opt-offset"), Field::Long(record.offset)],
            [Field::Symbol("x-opt-timestamp"), Field::Timestamp(record.timestamp_ms)],
        ];
        annotations.extend(record.key.as_ref().map(|key| [Field::Symbol(KEY), Field::of_bytes(key)]));
        annotations.extend(header(record, MQTT_TOPIC).map(|name| [Field::Symbol(MQTT_NAME), Field::String(name)]));
        annotations.extend((missed > 0).then_some([Field::Symbol("x-opt-missed"), Field::Long(missed)]));
        annotations.extend(
            later
                .iter()
                .map(|(name, value)| [Field::Symbol(name), value.as_deref().map_or(Field::Null, Field::of_bytes)]),
        );
        Self {
            bytes: message.for_delivery(failures.max(0) as u32, annotations.as_flattened()).into(),
            origin,
            // A dead letter is there to be read, and so is an expired message that somebody has moved.
            expires_ms: message
                .expires_ms(record.timestamp_ms)
                .filter(|_| [ID_HEADER, EXPIRED_HEADER].iter().all(|name| header(record, name).is_none())),
            due_ms: header(record, DELIVER_AT_HEADER).and_then(|text| delivery_time(text.as_bytes())),
        }
    }

    /// Like [`Self::of`], for a record of a queue.
    pub fn of_attempt(guarded: &GuardedRecord<'_>, attempt: Attempt, is_hono: bool) -> Self {
        let message = Self::of(guarded, attempt.number - 1, 0, is_hono);
        Self { expires_ms: message.expires_ms.filter(|_| !attempt.is_redriven), ..message }
    }

    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.expires_ms.is_some_and(|ms| ms <= now_ms)
    }
}

fn build(guarded: &GuardedRecord<'_>, is_hono: bool) -> Vec<u8> {
    let (record, mut draft) = (&guarded.record, Draft { is_durable: true, ..Draft::default() });
    draft.set(Property::CreationTime, Field::Timestamp(record.timestamp_ms));
    draft.priority = header(record, PRIORITY_HEADER).map(|text| priority_of(text.as_bytes()));
    let names: Vec<_> = record.headers.iter().map(Header::name_lossy).collect();
    for (name, Header { value, .. }) in
        names.iter().zip(&record.headers).filter(|(name, _)| *name != stored::NAME && *name != STAMP_HEADER)
    {
        match name.strip_prefix(ESCAPE) {
            Some(name) => drop(draft.application.insert(name, value.as_deref().map_or(Field::Null, Field::of_bytes))),
            None => draft.add(name, value.as_deref()),
        }
    }
    draft.body = guarded
        .unguarded()
        .map_or(Field::Null, if draft.has_textual_type() && !is_hono { Field::of_bytes } else { Field::Binary });
    if is_hono { hono::for_application(draft, record) } else { draft.encode() }
}
