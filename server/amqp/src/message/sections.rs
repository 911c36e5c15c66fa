//! Finds the sections of an encoded message.

use std::borrow::Cow;

use tidemark_client::wire::queue::{DELIVER_AT_HEADER, delivery_time};

use crate::{
    fault::{INVALID, MALFORMED, Result},
    value::{Field, Items, Value, code},
};

/// The fields of the section `properties`, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Property {
    MessageId,
    UserId,
    To,
    Subject,
    ReplyTo,
    CorrelationId,
    ContentType,
    ContentEncoding,
    ExpiryTime,
    CreationTime,
    GroupId,
    GroupSequence,
    ReplyToGroupId,
}

impl Property {
    pub const ALL: [(Self, &str); 13] = [
        (Self::MessageId, "message-id"),
        (Self::UserId, "user-id"),
        (Self::To, "to"),
        (Self::Subject, "subject"),
        (Self::ReplyTo, "reply-to"),
        (Self::CorrelationId, "correlation-id"),
        (Self::ContentType, "content-type"),
        (Self::ContentEncoding, "content-encoding"),
        (Self::ExpiryTime, "absolute-expiry-time"),
        (Self::CreationTime, "creation-time"),
        (Self::GroupId, "group-id"),
        (Self::GroupSequence, "group-sequence"),
        (Self::ReplyToGroupId, "reply-to-group-id"),
    ];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|(_, own)| *own == name).map(|(property, _)| property)
    }
}

/// A message whose encoding is valid.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Message<'a> {
    pub bytes: &'a [u8],
    /// The fields `durable`, `priority`, `ttl`, `first-acquirer` and `delivery-count`.
    pub header: Items<'a>,
    pub delivery: Items<'a>,
    pub annotations: Items<'a>,
    pub properties: Items<'a>,
    pub application: Items<'a>,
    /// The value of the body's last section.
    pub body: Value<'a>,
    body_sections: usize,
}

impl<'a> Message<'a> {
    /// Accepts the sections in any order, as other brokers do.
    pub fn parse(bytes: &'a [u8]) -> Result<Self> {
        let (mut message, mut rest, mut seen, mut items_left) =
            (Self { bytes, ..Self::default() }, bytes, 0, Value::items_max(bytes));
        let malformed = || MALFORMED.because("the message is malformed, or nested more than 32 levels deep");
        while !rest.is_empty() {
            let Some(section @ Value::Described(kind, _)) = Value::read_among(&mut rest, &mut items_left) else {
                return Err(malformed());
            };
            match (kind, section.inner()) {
                (code::HEADER, Value::List(items)) => message.header = items,
                (code::DELIVERY_ANNOTATIONS, Value::Map(items)) => message.delivery = items,
                (code::ANNOTATIONS, Value::Map(items)) => message.annotations = items,
                (code::PROPERTIES, Value::List(items)) => message.properties = items,
                (code::APPLICATION, Value::Map(items)) => message.application = items,
                (code::DATA, body @ Value::Binary(_))
                | (code::SEQUENCE, body @ Value::List(_))
                | (code::VALUE, body) => {
                    (message.body, message.body_sections) = (body, message.body_sections + 1);
                    continue;
                }
                (code::FOOTER, Value::Map(_)) | (code::HEADER..=code::FOOTER, Value::Null) => {}
                _ => return Err(malformed()),
            }
            MALFORMED.unless(seen & 1 << (kind - code::HEADER) == 0, "the message has a section twice")?;
            seen |= 1 << (kind - code::HEADER);
        }
        Ok(message)
    }

    /// Returns the descriptor, the value and the encoding of each section.
    pub(super) fn sections(&self) -> impl Iterator<Item = (u64, Value<'a>, &'a [u8])> + use<'a> {
        Items::of_checked(self.bytes).encoded().map_while(|(section, bytes)| {
            if let Value::Described(kind, _) = section { Some((kind, section, bytes)) } else { None }
        })
    }

    pub fn get(&self, property: Property) -> Value<'a> {
        self.properties.values().nth(property as usize).unwrap_or_default()
    }

    pub fn text(&self, property: Property) -> &'a str {
        self.get(property).text().unwrap_or_default()
    }

    /// Borrows a body that is one text or one binary value, and converts any other to JSON.
    pub fn payload(&self) -> Cow<'a, [u8]> {
        let json = match (self.body_sections, self.body.bytes()) {
            (..=1, Some(bytes)) => return bytes.into(),
            (..=1, None) if self.body == Value::Null => return Cow::Borrowed(&[]),
            (..=1, None) => serde_json::to_vec(&self.body),
            _ => {
                let parts = self.sections().filter(|(kind, ..)| (code::DATA..=code::VALUE).contains(kind));
                serde_json::to_vec(&Vec::from_iter(parts.map(|(_, value, _)| value)))
            }
        };
        json.unwrap_or_default().into()
    }

    /// Whether a message that begins with these bytes is durable.
    pub fn begins_as_durable(mut bytes: &[u8]) -> bool {
        matches!(Value::read(&mut bytes).and_then(Value::composite), Some((code::HEADER, [durable])) if durable.is_true())
    }

    /// Returns whether a JMS client has sent the message to a topic.
    pub fn is_to_topic(&self) -> Option<bool> {
        self.annotations.get("x-opt-jms-dest").number::<u8>().map(|kind| kind == 1)
    }

    /// Returns the topic, the partition, the offset and the timestamp of a delivery's record.
    pub fn place(&self) -> Option<(&'a str, i32, i64, i64)> {
        let [topic, partition, offset, timestamp] =
            ["x-opt-topic", "x-opt-partition", "x-opt-offset", "x-opt-timestamp"].map(|name| self.delivery.get(name));
        Some((topic.text()?, partition.number()?, offset.number()?, timestamp.number()?))
    }

    /// Returns a delivery without its message. It keeps the place and the count of failed attempts.
    pub fn without_content(&self) -> Vec<u8> {
        self.sections()
            .filter(|(kind, ..)| *kind <= code::DELIVERY_ANNOTATIONS)
            .flat_map(|(.., bytes)| bytes)
            .copied()
            .collect()
    }

    pub fn ttl_ms(&self) -> Option<u32> {
        self.header.fields::<3>()[2].number().filter(|ms| *ms > 0)
    }

    pub fn failures(&self) -> u32 {
        self.header.fields::<5>()[4].number().unwrap_or(0)
    }

    /// A lifetime counts from the arrival, so that it does not depend on the sender's clock.
    pub fn expires_ms(&self, arrived_ms: i64) -> Option<i64> {
        let by_lifetime = self.ttl_ms().map(|ms| arrived_ms.saturating_add(ms.into()));
        by_lifetime.or_else(|| self.get(Property::ExpiryTime).number().filter(|ms| *ms > 0))
    }

    /// Returns the time of the first delivery, if the message names a later one.
    pub fn due_ms(&self, now_ms: i64) -> Result<Option<i64>> {
        let mut due_ms = None;
        for (name, value) in self.annotations.pairs().chain(self.application.pairs()) {
            due_ms = match name.text() {
                Some(
                    "x-opt-delivery-time"
                    | "x-opt-scheduled-enqueue-time"
                    | "_AMQ_SCHED_DELIVERY"
                    | "AMQ_SCHEDULED_TIME"
                    | DELIVER_AT_HEADER,
                ) => delivery_time(&value.readable()),
                Some("x-opt-delivery-delay" | "AMQ_SCHEDULED_DELAY") => {
                    String::from_utf8_lossy(&value.readable()).parse().ok().and_then(|ms| now_ms.checked_add(ms))
                }
                _ => continue,
            };
            INVALID
                .unless(due_ms.is_some(), "the time or the delay of the delivery is not a number of milliseconds")?;
        }
        Ok(due_ms.filter(|ms| *ms > now_ms))
    }

    /// Returns the message with a count of failed attempts. Any annotations replace those of the last delivery.
    pub fn for_delivery(&self, failures: u32, annotations: &[Field<'_>]) -> Vec<u8> {
        let (mut out, [durable, priority, ttl]) =
            (Vec::with_capacity(self.bytes.len() + 128), Field::copies(self.header));
        if failures == self.failures() {
            out.extend_from_slice(self.sections().find(|(kind, ..)| *kind == code::HEADER).unwrap_or_default().2);
        } else {
            Field::Composite(code::HEADER, &[durable, priority, ttl, Field::Null, Field::UInt(failures)])
                .write(&mut out);
        }
        if !annotations.is_empty() {
            Field::Described(code::DELIVERY_ANNOTATIONS, &Field::Map(annotations)).write(&mut out);
        }
        let first = if annotations.is_empty() { code::DELIVERY_ANNOTATIONS } else { code::ANNOTATIONS };
        self.sections().filter(|(kind, ..)| *kind >= first).for_each(|(.., bytes)| out.extend_from_slice(bytes));
        out
    }
}
