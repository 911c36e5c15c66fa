//! A message, and its forms as a record and in the broker's own topics.

use bytes::Bytes;
use tidemark_client::{Header, ProducerRecord, Record};
use tidemark_record::{FieldReader, fields::FieldWriter};

use crate::{
    name,
    packet::{
        Publish,
        property::{self, USER_PROPERTY, Value},
    },
};

const TOPIC: &str = "mqtt-topic";
const CLIENT: &str = "mqtt-client";
const USER: &str = "mqtt-user";
const QOS: &str = "mqtt-qos";
const RETAIN: &str = "mqtt-retain";
const EXPIRY: &str = "mqtt-message-expiry";
const SERIAL: &str = "mqtt-serial";
/// The properties that have a header of their own.
const PROPERTIES: [(u8, &str); 4] = [
    (property::PAYLOAD_FORMAT, "mqtt-payload-format"),
    (property::CONTENT_TYPE, "content-type"),
    (property::RESPONSE_TOPIC, "mqtt-response-topic"),
    (property::CORRELATION_DATA, "mqtt-correlation-data"),
];
/// Precedes the name of a user property that could be taken for one of the broker's headers.
const ESCAPE: &str = "mqtt-property-";
/// Precedes the id of a core's client at an edge.
const FROM_CORE: &[u8] = b"core/";
/// The topic of an edge with the messages that clients of its core have published for it.
pub(crate) const DOWN_TOPIC: &str = "mqtt-from-core";

/// Returns the name of that topic in the core.
pub(crate) fn down_topic(site: &str) -> String {
    format!("{}{site}.{DOWN_TOPIC}", tidemark_client::wire::edge::DOWN_PREFIX)
}

/// Tells one process of the broker from the others.
pub(crate) type RunId = u32;

/// The number of a message that has gone ahead of the log, among those of one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Serial(pub u64);

impl Serial {
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    pub fn header(self, run: RunId) -> Header {
        Header::new(SERIAL, format!("{run:x}.{:x}", self.0))
    }

    /// Returns the number that this process has given a record.
    pub fn of(record: &Record, run: RunId) -> Option<Self> {
        let header = record.headers.iter().rfind(|header| header.name == SERIAL)?;
        let (own, number) = str::from_utf8(header.value.as_ref()?).ok()?.split_once('.')?;
        let number = u64::from_str_radix(number, 16).ok().filter(|number| *number < u64::MAX)?;
        (RunId::from_str_radix(own, 16) == Ok(run)).then_some(Self(number))
    }
}

/// The client that has published a message. `user` is empty if it has not logged in.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Sender {
    pub client_id: Bytes,
    pub user: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Message {
    pub content: Publish,
    pub sender: Sender,
    pub published_ms: i64,
}

fn is_reserved(header: &str) -> bool {
    let header = header.to_ascii_lowercase();
    header == "content-type" || header.starts_with("mqtt-") || header.starts_with("tidemark-")
}

/// Returns the name under which subscribers get a record.
pub(crate) fn name_of(record: &Record) -> Option<&str> {
    let header = record.headers.iter().find(|header| header.name == TOPIC);
    name::text(header.map_or(&record.key, |header| &header.value).as_ref()?)
        .filter(|name| name::is_name(name) && !name::is_reserved(name))
}

/// What the headers of a stored record say.
pub(crate) struct Glance<'a> {
    pub name: Option<&'a [u8]>,
    /// Whether a client of MQTT has published it.
    pub is_of_client: bool,
    pub is_qos0: bool,
    pub is_retained: bool,
}

pub(crate) fn glance_at<'a>(record: &tidemark_record::Record<'a>) -> Glance<'a> {
    let header =
        |name: &str| record.headers().find(|header| header.name == name.as_bytes()).and_then(|header| header.value);
    Glance {
        name: header(TOPIC).or(record.key),
        is_of_client: header(CLIENT).is_some(),
        is_qos0: header(QOS) == Some(b"0"),
        is_retained: header(RETAIN) == Some(b"true"),
    }
}

impl Message {
    /// The approximate memory that the message takes.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.wire_size() + self.sender.client_id.len() + self.sender.user.len()
    }

    /// The bytes that count against a quota.
    pub fn wire_size(&self) -> usize {
        8 + self.content.name.len() + self.content.properties.len() + self.content.payload.len()
    }

    /// Returns the seconds until the message expires, if it does. It has expired at 0.
    pub fn seconds_left(&self, now_ms: impl FnOnce() -> i64) -> Option<u32> {
        // A message with the interval 0 still reaches those who are connected.
        let interval_s = self.content.expiry_s?.max(1);
        let waited_s = now_ms().saturating_sub(self.published_ms).max(0) / 1000;
        Some(interval_s.saturating_sub(waited_s.try_into().unwrap_or(u32::MAX)))
    }

    /// Renames a message of a site for its core. One that has come from there gets its sender back, so that No Local holds.
    pub fn move_up(&mut self, site: &str) {
        let below = |name: &[u8]| [site.as_bytes(), b"/", name].concat();
        let id = &self.sender.client_id;
        self.sender.client_id = id.strip_prefix(FROM_CORE).map_or_else(|| below(id), <[u8]>::to_vec).into();
        self.content.name = format!("{site}/{}", self.content.name);
        self.change_response_topic(below);
    }

    /// Reverses [`Self::move_up`], for a name that begins with the site.
    pub fn move_down(&mut self) {
        let site: String =
            self.content.name.drain(..self.content.name.find('/').map_or(0, |slash| slash + 1)).collect();
        self.sender.client_id = [FROM_CORE, &self.sender.client_id].concat().into();
        self.change_response_topic(|name| name.strip_prefix(site.as_bytes()).unwrap_or(name).to_vec());
    }

    fn change_response_topic(&mut self, change: impl Fn(&[u8]) -> Vec<u8>) {
        let properties = &mut self.content.properties;
        for (id, value) in property::each(&std::mem::take(properties)) {
            let changed = if let (property::RESPONSE_TOPIC, Value::Bytes(name)) = (id, value) {
                Some(change(name))
            } else {
                None
            };
            let changed = changed.as_deref().map(Value::Bytes).filter(|name| property::is_valid(id, *name));
            property::put(properties, id, changed.unwrap_or(value));
        }
    }

    /// Without a key, the name is the key.
    pub fn into_record(self, key: Option<String>) -> ProducerRecord {
        let Self { content, sender, published_ms } = self;
        let header = |name: &'static str, value: Bytes| Header { name: name.into(), value: Some(value) };
        let (name, qos) = (Bytes::from(content.name), ["0", "1", "2"][usize::from(content.qos.min(2))]);
        let retain = if content.retain { "true" } else { "false" };
        let mut headers = vec![
            header(TOPIC, name.clone()),
            header(CLIENT, sender.client_id),
            header(QOS, qos.into()),
            header(RETAIN, retain.into()),
        ];
        headers.extend((!sender.user.is_empty()).then(|| header(USER, sender.user)));
        headers.extend(content.expiry_s.map(|seconds| header(EXPIRY, seconds.to_string().into())));
        for (id, value) in property::each(&content.properties) {
            let own = PROPERTIES.iter().find(|(own, _)| *own == id).map_or("", |(_, name)| name);
            headers.push(match value {
                Value::Number(number) => header(own, number.to_string().into()),
                Value::Bytes(bytes) => header(own, Bytes::copy_from_slice(bytes)),
                Value::Pair(key, value) => {
                    Header::new([if is_reserved(key) { ESCAPE } else { "" }, key].concat(), value.to_owned())
                }
            });
        }
        let (key, value) = (Some(key.map_or(name, Bytes::from)), Some(content.payload));
        ProducerRecord { topic: String::new(), partition: None, key, value, headers, timestamp_ms: Some(published_ms) }
    }

    /// Copies a record, because a slice would keep a whole response in memory. Any Kafka producer may have written the
    /// record, so headers that MQTT cannot carry are left out.
    pub fn of_record(name: &str, record: &Record) -> Self {
        let payload = Bytes::copy_from_slice(record.value.as_deref().unwrap_or_default());
        let (mut content, mut sender) =
            (Publish { name: name.to_owned(), qos: 1, payload, ..Publish::default() }, Sender::default());
        let mut unused = PROPERTIES.map(Some);
        for header in &record.headers {
            let Some((key, value)) = name::text(&header.name).zip(header.value.as_deref()) else { continue };
            let number = || str::from_utf8(value).ok()?.parse::<u32>().ok();
            match key {
                TOPIC => {}
                CLIENT => sender.client_id = Bytes::copy_from_slice(value),
                USER => sender.user = Bytes::copy_from_slice(value),
                QOS => content.qos = number().map_or(1, |qos| qos.min(2) as u8),
                RETAIN => content.retain = value == b"true",
                EXPIRY => content.expiry_s = number(),
                _ => {
                    let own = unused.iter_mut().find_map(|own| own.take_if(|(_, name)| key.eq_ignore_ascii_case(name)));
                    let id = own.map_or(USER_PROPERTY, |(id, _)| id);
                    let value = match id {
                        property::PAYLOAD_FORMAT => number().map(Value::Number),
                        USER_PROPERTY => {
                            let key = if is_reserved(key) { key.strip_prefix(ESCAPE) } else { Some(key) };
                            key.zip(name::text(value)).map(|(key, value)| Value::Pair(key, value))
                        }
                        _ => Some(Value::Bytes(value)),
                    };
                    if let Some(value) = value.filter(|value| property::is_valid(id, *value)) {
                        property::put(&mut content.properties, id, value);
                    }
                }
            }
        }
        Self { content, sender, published_ms: record.timestamp_ms }
    }

    pub fn write(&self, out: &mut FieldWriter) {
        let Self { content, sender, published_ms } = self;
        out.long(*published_ms);
        out.long(content.expiry_s.map_or(-1, i64::from));
        out.byte(content.qos);
        out.flag(content.retain);
        for part in [content.name.as_bytes(), &content.properties, &content.payload, &sender.client_id, &sender.user] {
            out.blob(part);
        }
    }

    /// `fields` reads a part of `row`.
    pub fn read(fields: &mut FieldReader<'_>, row: &Bytes) -> Option<Self> {
        Some(Self {
            published_ms: fields.long()?,
            content: Publish {
                expiry_s: fields.long()?.try_into().ok(),
                qos: fields.byte()?.min(2),
                retain: fields.flag()?,
                name: name::text(fields.blob()?)?.to_owned(),
                properties: fields.blob()?.to_vec(),
                payload: row.slice_ref(fields.blob()?),
                ..Publish::default()
            },
            sender: Sender { client_id: row.slice_ref(fields.blob()?), user: row.slice_ref(fields.blob()?) },
        })
    }
}
