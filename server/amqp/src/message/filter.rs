//! Decides which messages a receiver wants.

use std::fmt::Write;

use tidemark_client::{Record, wire::queue_admin::QUEUE_HEADER};
use tidemark_query::{Selector, Value as Operand};

use super::{Message, Property, Restored, header, hono, record::MQTT_TOPIC};
use crate::{
    address::matches_mqtt,
    fault::{INVALID, Result},
    value::Value,
};

#[derive(Debug, Clone, Default)]
pub(crate) struct Filter {
    pub selector: Option<Box<Selector>>,
    /// The origin whose messages are left out.
    pub not_from: Option<u64>,
    pub hono: Option<Box<hono::Scope>>,
    /// The topic or the filter of MQTT for which the address stands.
    pub mqtt: Option<Box<str>>,
    /// A replay also gets the messages for single queues.
    pub replays: bool,
    /// The text of the selector.
    pub text: Box<str>,
}

impl Filter {
    pub fn new(selector: &str, not_from: Option<u64>) -> Result<Self> {
        let parsed = (!selector.trim().is_empty()).then(|| Selector::parse(selector).map(Box::new)).transpose();
        let text = selector.trim().into();
        Ok(Self {
            selector: parsed.map_err(|error| INVALID.because(error.summary()))?,
            not_from,
            text,
            ..Self::default()
        })
    }

    pub fn takes(&self, bytes: &[u8], origin: u64) -> bool {
        let matches = |selector: &Selector| {
            Message::parse(bytes).is_ok_and(|message| selector.matches(&|name| operand(&message, name)))
        };
        self.not_from != Some(origin) && self.selector.as_deref().is_none_or(matches)
    }

    /// Whether a record belongs to the address at all. A queue's receivers name their `group`.
    pub fn is_addressed(&self, record: &Record, group: Option<&str>) -> bool {
        let has_name = |filter: &str| {
            let name = header(record, MQTT_TOPIC).or_else(|| str::from_utf8(record.key.as_ref()?).ok());
            name.is_some_and(|name| matches_mqtt(filter, name))
        };
        (self.replays || header(record, QUEUE_HEADER).is_none_or(|queue| Some(queue) == group))
            && self.mqtt.as_deref().is_none_or(has_name)
    }

    pub fn takes_record(&self, record: &Record, restored: &Restored) -> bool {
        self.hono.as_ref().is_none_or(|scope| scope.includes(record)) && self.takes(&restored.bytes, restored.origin)
    }
}

/// Returns what a name in a selector stands for.
fn operand<'a>(message: &Message<'a>, name: &str) -> Operand<'a> {
    let [durable, priority] = message.header.fields();
    let value = match name {
        "JMSDeliveryMode" => Value::String(if durable.is_true() { "PERSISTENT" } else { "NON_PERSISTENT" }),
        "JMSPriority" | "AMQPriority" => Value::Signed(priority.number().unwrap_or(4).min(9)),
        "JMSMessageID" => return jms_id(message.get(Property::MessageId)),
        "JMSCorrelationID" => return jms_id(message.get(Property::CorrelationId)),
        "JMSTimestamp" | "AMQTimestamp" => Value::Signed(message.get(Property::CreationTime).number().unwrap_or(0)),
        "JMSExpiration" | "AMQExpiration" => Value::Signed(message.get(Property::ExpiryTime).number().unwrap_or(0)),
        "JMSType" => message.get(Property::Subject),
        "JMSXGroupID" | "AMQGroupID" => message.get(Property::GroupId),
        "JMSXGroupSeq" => message.get(Property::GroupSequence),
        "JMSXUserID" => return Operand::from_bytes(message.get(Property::UserId).bytes()),
        "JMSXDeliveryCount" => Value::Signed(i64::from(message.failures()) + 1),
        "JMSRedelivered" => Value::Bool(message.failures() > 0),
        _ => match (message.application.get(name), Property::named(name)) {
            (Value::Null, Some(property)) => message.get(property),
            (value, _) => value,
        },
    };
    match value {
        Value::Null => Operand::Null,
        Value::Bool(truth) => Operand::Boolean(truth),
        Value::Signed(number) | Value::Timestamp(number) => Operand::Integer(number),
        Value::Unsigned(number) => number.try_into().map_or(Operand::Double(number as f64), Operand::Integer),
        Value::Float(number) => Operand::Double(number.into()),
        Value::Double(number) => Operand::Double(number),
        Value::String(text) | Value::Symbol(text) => Operand::Text(text.into()),
        _ => Operand::Text(String::from_utf8_lossy(&value.readable()).into_owned().into()),
    }
}

/// Writes an id as a JMS application sees it.
fn jms_id(id: Value<'_>) -> Operand<'_> {
    Operand::Text(match id {
        Value::String(text) => text.into(),
        Value::Unsigned(number) => format!("ID:AMQP_ULONG:{number}").into(),
        Value::Uuid(bytes) => format!("ID:AMQP_UUID:{}", uuid::Uuid::from_bytes(*bytes)).into(),
        Value::Binary(bytes) => {
            let mut text = "ID:AMQP_BINARY:".to_owned();
            bytes.iter().for_each(|byte| _ = write!(text, "{byte:02X}"));
            text.into()
        }
        _ => return Operand::Null,
    })
}
