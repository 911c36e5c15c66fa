//! The properties of MQTT 5. They stay encoded, so those of a message keep their order.

use super::fields::{Fields, put_binary, put_varint};
use crate::{
    name,
    refusal::{Reason, Result},
};

pub(crate) const PAYLOAD_FORMAT: u8 = 0x01;
pub(crate) const MESSAGE_EXPIRY: u8 = 0x02;
pub(crate) const CONTENT_TYPE: u8 = 0x03;
pub(crate) const RESPONSE_TOPIC: u8 = 0x08;
pub(crate) const CORRELATION_DATA: u8 = 0x09;
pub(crate) const SUBSCRIPTION_ID: u8 = 0x0B;
pub(crate) const SESSION_EXPIRY: u8 = 0x11;
pub(crate) const ASSIGNED_CLIENT_ID: u8 = 0x12;
pub(crate) const SERVER_KEEP_ALIVE: u8 = 0x13;
pub(crate) const AUTHENTICATION_METHOD: u8 = 0x15;
pub(crate) const AUTHENTICATION_DATA: u8 = 0x16;
pub(crate) const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
pub(crate) const WILL_DELAY: u8 = 0x18;
pub(crate) const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
const RESPONSE_INFORMATION: u8 = 0x1A;
pub(crate) const SERVER_REFERENCE: u8 = 0x1C;
pub(crate) const REASON_STRING: u8 = 0x1F;
pub(crate) const RECEIVE_MAXIMUM: u8 = 0x21;
pub(crate) const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
pub(crate) const TOPIC_ALIAS: u8 = 0x23;
pub(crate) const MAXIMUM_QOS: u8 = 0x24;
pub(crate) const RETAIN_AVAILABLE: u8 = 0x25;
pub(crate) const USER_PROPERTY: u8 = 0x26;
pub(crate) const MAXIMUM_PACKET_SIZE: u8 = 0x27;
pub(crate) const SUBSCRIPTION_IDS_AVAILABLE: u8 = 0x29;
pub(crate) const SHARED_SUBSCRIPTIONS_AVAILABLE: u8 = 0x2A;

/// Each property of a message becomes a header, which takes far more memory than its five bytes in a packet.
const COUNT_MAX: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Number(u32),
    /// A string or binary data.
    Bytes(&'a [u8]),
    Pair(&'a str, &'a str),
}

/// Returns the size of a property whose value is an integer of a fixed size.
fn width(id: u8) -> usize {
    match id {
        MESSAGE_EXPIRY | SESSION_EXPIRY | WILL_DELAY | MAXIMUM_PACKET_SIZE => 4,
        SERVER_KEEP_ALIVE | RECEIVE_MAXIMUM | TOPIC_ALIAS_MAXIMUM | TOPIC_ALIAS => 2,
        _ => 1,
    }
}

fn read_one<'a>(fields: &mut Fields<'a>) -> Result<(u8, Value<'a>)> {
    let id = fields.byte()?;
    let value = match id {
        USER_PROPERTY => Value::Pair(fields.text()?, fields.text()?),
        CORRELATION_DATA | AUTHENTICATION_DATA | ASSIGNED_CLIENT_ID | RESPONSE_INFORMATION => {
            Value::Bytes(fields.binary()?)
        }
        CONTENT_TYPE | RESPONSE_TOPIC | AUTHENTICATION_METHOD | SERVER_REFERENCE | REASON_STRING => {
            Value::Bytes(fields.text()?.as_bytes())
        }
        SUBSCRIPTION_ID => Value::Number(fields.varint()?),
        _ => Value::Number(fields.bytes(width(id))?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte))),
    };
    Ok((id, value))
}

/// Reads and checks the properties of a packet. User properties are allowed everywhere.
pub(super) fn read<'a>(fields: &mut Fields<'a>, allowed: &[u8]) -> Result<&'a [u8]> {
    let len = fields.varint()?;
    let encoded = fields.bytes(len as usize)?;
    let (mut fields, mut seen, mut count) = (Fields::new(encoded), 0_u64, 0);
    while !fields.rest().is_empty() {
        let (id, value) = read_one(&mut fields)?;
        count += 1;
        Reason::QuotaExceeded.unless(count <= COUNT_MAX, "the packet has more than 1,000 properties")?;
        if id != USER_PROPERTY {
            Reason::Malformed.unless(allowed.contains(&id), "the packet has a property that does not belong in it")?;
            Reason::ProtocolError.unless(seen & 1 << id == 0, "the packet has a property twice")?;
            Reason::ProtocolError.unless(is_valid(id, value), "a property has a value that MQTT does not allow")?;
            seen |= 1 << id;
        }
    }
    Ok(encoded)
}

pub(crate) fn is_valid(id: u8, value: Value<'_>) -> bool {
    match (id, value) {
        (RECEIVE_MAXIMUM | MAXIMUM_PACKET_SIZE | SUBSCRIPTION_ID, Value::Number(number)) => number > 0,
        (_, Value::Number(number)) => width(id) > 1 || number <= 1,
        (RESPONSE_TOPIC, Value::Bytes(bytes)) => name::text(bytes).is_some_and(name::is_name),
        (CONTENT_TYPE, Value::Bytes(bytes)) => name::text(bytes).is_some(),
        (_, Value::Bytes(bytes)) => bytes.len() <= usize::from(u16::MAX),
        (_, Value::Pair(..)) => true,
    }
}

pub(crate) fn each(encoded: &[u8]) -> impl Iterator<Item = (u8, Value<'_>)> {
    let mut fields = Fields::new(encoded);
    std::iter::from_fn(move || read_one(&mut fields).ok())
}

pub(crate) fn find(encoded: &[u8], wanted: u8) -> Option<Value<'_>> {
    each(encoded).find(|(id, _)| *id == wanted).map(|(_, value)| value)
}

pub(crate) fn number(encoded: &[u8], id: u8) -> Option<u32> {
    if let Value::Number(number) = find(encoded, id)? { Some(number) } else { None }
}

pub(crate) fn put(out: &mut Vec<u8>, id: u8, value: Value<'_>) {
    out.push(id);
    match value {
        Value::Number(number) if id == SUBSCRIPTION_ID => put_varint(out, number as usize),
        Value::Number(number) => out.extend_from_slice(&number.to_be_bytes()[4 - width(id)..]),
        Value::Bytes(bytes) => put_binary(out, bytes),
        Value::Pair(key, value) => [key, value].into_iter().for_each(|text| put_binary(out, text.as_bytes())),
    }
}
