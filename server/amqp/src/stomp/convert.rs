//! Converts between STOMP's frames and AMQP's messages, with the names that ActiveMQ's clients use.

use std::{borrow::Cow, collections::BTreeSet};

use super::frame::{Frame, Version, write_frame};
use crate::{
    fault::{Result, UNSUPPORTED},
    message::{Draft, Message, Property},
    value::{Field, Value},
};

/// The headers whose properties have other names.
const RENAMED: [(&str, &str); 4] = [
    ("type", "subject"),
    ("JMSXGroupID", "group-id"),
    ("expires", "absolute-expiry-time"),
    ("timestamp", "creation-time"),
];
/// The headers that belong to a frame, or to the header of a message.
const OWN: [&str; 11] = [
    "destination",
    "receipt",
    "transaction",
    "content-length",
    "subscription",
    "ack",
    "message-id",
    "redelivered",
    "persistent",
    "priority",
    "destination-type",
];

/// The headers for the sender's name, which the broker checks. An application's property must not pass for one.
const USER: [&str; 3] = ["user-id", "JMSXUserID", "amqp-user"];

/// `reply_to` replaces the frame's header of that name. A body with a length is binary, unless its type is textual.
pub(crate) fn to_message(frame: &Frame<'_>, reply_to: Option<&str>, now_ms: i64) -> Result<Vec<u8>> {
    let repeats = frame.first_of(&["AMQ_SCHEDULED_CRON", "AMQ_SCHEDULED_PERIOD", "AMQ_SCHEDULED_REPEAT"]).is_some();
    UNSUPPORTED.unless(!repeats, "the broker can delay a message, but cannot repeat it")?;
    frame.number::<i64>(&["expires"])?;
    let is_durable = frame.get("persistent").is_none_or(|value| value.eq_ignore_ascii_case("true"));
    let mut draft = Draft {
        is_durable,
        priority: frame.number(&["priority"])?,
        ttl_ms: frame.number(&["expiration"])?,
        ..Draft::default()
    };
    draft.set(Property::CreationTime, Field::Timestamp(now_ms));
    for (name, value) in frame.headers.iter().rev().filter(|(name, _)| !OWN.contains(&&**name)) {
        match RENAMED.iter().find(|(own, property)| own == name || property == name) {
            _ if USER.contains(&&**name) => draft.set(Property::UserId, Field::Binary(value.as_bytes())),
            _ if name == "x-opt-partition-key" => draft.annotations = vec![Field::Symbol(name), Field::String(value)],
            Some((own, property)) if own == name && (name != "timestamp" || value.parse::<i64>().is_ok()) => {
                draft.add(property, Some(value.as_bytes()))
            }
            Some(_) => drop(draft.application.insert(name, Field::String(value))),
            None => draft.add(name, Some(value.as_bytes())),
        }
    }
    reply_to.into_iter().for_each(|address| draft.set(Property::ReplyTo, Field::String(address)));
    let is_binary = frame.get("content-length").is_some() && !draft.has_textual_type();
    draft.body = if is_binary { Field::Binary(frame.body) } else { Field::of_bytes(frame.body) };
    Ok(draft.encode())
}

/// `first` has the headers that name the delivery.
pub(crate) fn write_message(message: &Message<'_>, first: &[(&str, &str)], version: Version, out: &mut Vec<u8>) {
    let (body, [durable, priority]) = (message.payload(), message.header.fields());
    let mut headers: Vec<_> = first.iter().map(|(name, value)| (*name, Value::String(value))).collect();
    headers.extend([
        ("content-length", Value::Unsigned(body.len() as u64)),
        ("persistent", Value::Bool(durable.is_true())),
        ("priority", Value::Unsigned(priority.number().unwrap_or(4))),
        ("redelivered", Value::Bool(message.failures() > 0)),
    ]);
    for (value, (property, name)) in message.properties.values().zip(Property::ALL) {
        let name = RENAMED.iter().find(|(_, other)| *other == name).map_or(name, |(own, _)| own);
        headers.push((if property == Property::MessageId { "amqp-message-id" } else { name }, value));
    }
    headers.extend(matches!(body, Cow::Owned(_)).then_some(("content-type", Value::String("application/json"))));
    let others = message.delivery.pairs().chain(message.application.pairs());
    headers.extend(others.filter_map(|(name, value)| {
        Some((name.text().filter(|name| !OWN.contains(name) && !USER.contains(name) && !name.is_empty())?, value))
    }));
    // Some clients take the last of a repeated header.
    let mut seen = BTreeSet::new();
    headers.retain(|(name, value)| *value != Value::Null && seen.insert(*name));
    write_frame(
        "MESSAGE",
        &Vec::from_iter(headers.iter().map(|(name, value)| (name, value.readable()))),
        &body,
        version,
        out,
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_property_does_not_pass_for_the_senders_name() {
        let (mut draft, mut out) = (Draft::default(), Vec::new());
        draft.application.extend([("user-id", Field::String("forged")), ("colour", Field::String("red"))]);
        write_message(&Message::parse(&draft.encode()).unwrap(), &[], Version::V10, &mut out);
        let frame = String::from_utf8(out).unwrap();
        assert!(frame.contains("colour:red") && !frame.contains("forged"), "{frame}");
    }
}
