//! The messages of Hono's applications and devices.
//!
//! A command's record has room for one text that comes back with the response. For an application on AMQP, that is
//! `REPLY-ID~ID`, where ID is the encoded correlation id in Base64, so that it keeps its type.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use tidemark_client::{Header, Record};
use tidemark_devices::Command;

use super::{Draft, Message, Property, header};
use crate::{
    fault::{BAD_REQUEST, Result},
    value::{Field, Value},
};

/// The records that one of Hono's addresses stands for, in a topic that may have others.
#[derive(Debug, Clone)]
pub(crate) struct Scope {
    pub tenant: String,
    pub reply_id: Option<String>,
}

fn reply_of(record: &Record) -> Option<(&str, &str)> {
    header(record, "correlation-id")?.rsplit_once('~')
}

impl Scope {
    pub fn includes(&self, record: &Record) -> bool {
        header(record, "tenant_id").is_none_or(|tenant| tenant == self.tenant)
            && self.reply_id.as_ref().is_none_or(|own| reply_of(record).is_some_and(|(reply_id, _)| reply_id == own))
    }
}

/// Gives the headers of a device's record the types of Hono's APIs.
pub(super) fn for_application(draft: Draft<'_>, record: &Record) -> Vec<u8> {
    let id = reply_of(record).and_then(|(_, id)| BASE64_URL_SAFE_NO_PAD.decode(id).ok()).unwrap_or_default();
    let (mut draft, mut rest) = (draft, &id[..]);
    // A device can name any request id.
    if let (Some(Value::String(_) | Value::Binary(_) | Value::Unsigned(_) | Value::Uuid(_)), []) =
        (Value::read(&mut rest), rest)
    {
        draft.set(Property::CorrelationId, Field::Raw(&id));
    }
    for name in ["ttd", "qos", "status"] {
        draft.application.extend(header(record, name).and_then(|text| Some((name, Field::Int(text.parse().ok()?)))));
    }
    draft.ttl_ms = header(record, "ttl").and_then(|ms| ms.parse().ok());
    draft.encode()
}

/// Returns the record for an application's command.
pub(crate) fn command_record(message: &Message<'_>, tenant: &str) -> Result<Record> {
    let after = |property, kind: &str| {
        message.text(property).strip_prefix(&format!("{kind}/{tenant}/")).filter(|rest| !rest.is_empty())
    };
    let device = after(Property::To, "command")
        .ok_or_else(|| BAD_REQUEST.because(format!("the property to must be command/{tenant}/DEVICE")))?;
    let mut headers = vec![
        ("device_id", device.to_owned()),
        ("tenant_id", tenant.to_owned()),
        ("subject", message.text(Property::Subject).to_owned()),
    ];
    headers.extend(message.get(Property::ContentType).text().map(|text| ("content-type", text.to_owned())));
    headers.extend(message.ttl_ms().map(|ms| ("ttl", ms.to_string())));
    if !message.text(Property::ReplyTo).is_empty() {
        let encoded = |property: Property| {
            message.properties.encoded().nth(property as usize).filter(|(id, _)| *id != Value::Null)
        };
        let rule = || {
            BAD_REQUEST.because(format!(
                "reply-to must be command_response/{tenant}/REPLY-ID, and needs a correlation-id or a message-id"
            ))
        };
        let (_, id) = encoded(Property::CorrelationId).or(encoded(Property::MessageId)).ok_or_else(rule)?;
        let reply_id = after(Property::ReplyTo, "command_response").ok_or_else(rule)?;
        headers.extend([
            ("correlation-id", format!("{reply_id}~{}", BASE64_URL_SAFE_NO_PAD.encode(id))),
            ("response-required", "true".to_owned()),
        ]);
    }
    let headers = headers.into_iter().map(|(name, value)| Header::new(name, value)).collect();
    Ok(Record {
        offset: 0,
        timestamp_ms: 0,
        key: Some(device.to_owned().into()),
        value: Some(message.payload().into_owned().into()),
        headers,
    })
}

/// Returns the message in which a device gets a command.
pub(crate) fn for_device(command: &Command, tenant: &str) -> Bytes {
    let Command { device, name, request_id, content_type, payload, .. } = command;
    let (to, reply_to) =
        (format!("command/{tenant}/{device}"), format!("command_response/{tenant}/{device}/{request_id}"));
    let mut draft = Draft { body: Field::Binary(payload), ..Draft::default() };
    let reply_to = if request_id.is_empty() { request_id } else { &reply_to };
    for (name, text) in [
        ("to", &to),
        ("subject", name),
        ("device_id", device),
        ("content-type", content_type),
        ("reply-to", reply_to),
        ("correlation-id", request_id),
    ] {
        if !text.is_empty() {
            draft.add(name, Some(text.as_bytes()));
        }
    }
    draft.encode().into()
}
