//! The members that Hono's management API allows, and functions that read them.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::Value;

use self::Shape::*;
use crate::error::{Cause, Result};

pub(crate) enum Shape {
    Flag,
    /// An integer with this minimum.
    Integer(i64),
    Text,
    Time,
    Base64,
    OneOf(&'static [&'static str]),
    List(&'static Shape),
    /// An object with no other members. A name that ends in `!` is required.
    Closed(&'static [(&'static str, Shape)]),
    /// The same, but it may have any other members.
    Open(&'static [(&'static str, Shape)]),
}

/// A row adds levels, and must stay below the limit of the parser.
const DEPTH_MAX: usize = 64;
pub(crate) const ANY: Shape = Open(&[]);
const LIMIT: Shape = Integer(-1);
const TEXTS: Shape = List(&Text);
const DEFAULTS: Shape = Open(&[
    ("content-type", Text),
    ("ttl", LIMIT),
    ("ttl-telemetry-qos0", LIMIT),
    ("ttl-telemetry-qos1", LIMIT),
    ("ttl-command-response", LIMIT),
]);
const PERIOD: Shape = Closed(&[("mode!", OneOf(&["days", "monthly"])), ("no-of-days", Integer(1))]);

#[rustfmt::skip]
pub(crate) const TENANT: Shape = Closed(&[
    ("enabled", Flag), ("alias", Text), ("defaults", DEFAULTS), ("minimum-message-size", Integer(0)),
    ("ext", Open(&[
        ("max-ttd", Integer(0)), ("max-payload-size", Integer(1)), ("max-messages-per-second", LIMIT),
        ("command-ttl", Integer(0)), ("plain-mqtt", Flag),
        ("mqtt-acls", List(&Closed(&[
            ("device!", Text), ("permission!", OneOf(&["allow", "deny"])), ("operation!", OneOf(&["read", "write", "all"])),
            ("filter!", Text),
        ]))),
    ])),
    ("adapters", List(&Open(&[
        ("type!", Text), ("enabled", Flag), ("device-authentication-required", Flag), ("ext", ANY),
    ]))),
    ("registration-limits", Closed(&[("max-devices", LIMIT), ("max-credentials-per-device", LIMIT)])),
    ("resource-limits", Closed(&[
        ("max-connections", LIMIT), ("max-ttl", LIMIT), ("max-ttl-telemetry-qos0", LIMIT),
        ("max-ttl-telemetry-qos1", LIMIT), ("max-ttl-command-response", LIMIT), ("ext", ANY),
        ("data-volume", Closed(&[("effective-since!", Time), ("max-bytes", LIMIT), ("period", PERIOD)])),
        ("connection-duration", Closed(&[("effective-since!", Time), ("max-minutes", LIMIT), ("period", PERIOD)])),
    ])),
    ("tracing", Closed(&[("sampling-mode", OneOf(&["default", "all", "none"])), ("sampling-mode-per-auth-id", ANY)])),
    ("trust-anchor-group", Text),
    ("trusted-ca", List(&Closed(&[
        ("id", Text), ("cert", Base64), ("subject-dn", Text), ("subject-dn-bytes", Base64), ("public-key", Base64),
        ("algorithm", Text), ("not-before", Time), ("not-after", Time), ("auth-id-template", Text),
        ("auto-provisioning-enabled", Flag), ("auto-provision-as-gateway", Flag),
        ("auto-provisioning-device-id-template", Text), ("ocsp-revocation-enabled", Flag),
        ("ocsp-responder-uri", Text), ("ocsp-responder-cert", Base64), ("ocsp-nonce-enabled", Flag),
    ]))),
]);

#[rustfmt::skip]
pub(crate) const DEVICE: Shape = Closed(&[
    ("enabled", Flag), ("defaults", DEFAULTS), ("via", TEXTS), ("viaGroups", TEXTS), ("memberOf", TEXTS),
    ("authorities", TEXTS), ("downstream-message-mapper", Text), ("upstream-message-mapper", Text), ("ext", ANY),
    ("status", ANY), ("command-endpoint", Closed(&[("uri!", Text), ("headers", ANY), ("payload-properties", ANY)])),
]);

/// Any credential. One of an unknown type may have further members.
#[rustfmt::skip]
pub(crate) const CREDENTIALS: Shape = List(&Open(&[
    ("type!", Text), ("auth-id", Text), ("enabled", Flag), ("ext", ANY),
    ("secrets", List(&Open(&[
        ("id", Text), ("enabled", Flag), ("not-before", Time), ("not-after", Time), ("comment", Text),
    ]))),
]));

impl Shape {
    /// Checks a value, which errors call `path`. Known members that are null are removed.
    pub fn check(&self, value: &mut Value, path: &str) -> Result {
        let (holds, expected) = match (self, &mut *value) {
            (List(item), Value::Array(items)) => return items.iter_mut().try_for_each(|value| item.check(value, path)),
            (Closed(known) | Open(known), Value::Object(members)) => {
                let is_known = |name: &str| known.iter().any(|(own, _)| own.trim_end_matches('!') == name);
                members.retain(|name, value| !value.is_null() || !is_known(name));
                if let Some(name) = members.keys().find(|name| matches!(self, Closed(_)) && !is_known(name)) {
                    return Err(Cause::Invalid.because(format!("{path} has the unknown property {name:?}")));
                }
                Cause::Invalid.unless(
                    members.values().all(|value| is_within(value, DEPTH_MAX)),
                    "the JSON has more than 64 levels",
                )?;
                for (marked, shape) in *known {
                    let name = marked.trim_end_matches('!');
                    match members.get_mut(name) {
                        Some(value) => shape.check(value, &format!("{path}.{name}"))?,
                        None if name != *marked => {
                            return Err(Cause::Invalid.because(format!("{path} needs the property {name}")));
                        }
                        None => {}
                    }
                }
                return Ok(());
            }
            (List(_), _) => (false, "an array".to_owned()),
            (Closed(_) | Open(_), _) => (false, "an object".to_owned()),
            (Flag, value) => (value.is_boolean(), "true or false".to_owned()),
            (Integer(min), value) => (value.as_i64() >= Some(*min), format!("an integer of at least {min}")),
            (Text, value) => (value.is_string(), "a string".to_owned()),
            (Time, value) => (time_ms(value).is_some(), "a time such as 2030-01-31T12:00:00Z".to_owned()),
            (Base64, value) => (bytes(value).is_some(), "Base64".to_owned()),
            (OneOf(all), value) => (all.contains(&text(value)), all.join(" or ")),
        };
        if holds { Ok(()) } else { Err(Cause::Invalid.because(format!("{path} must be {expected}"))) }
    }
}

fn is_within(value: &Value, depth: usize) -> bool {
    let mut children = items(value).iter().chain(value.as_object().into_iter().flat_map(|members| members.values()));
    depth > 0 && children.all(|child| is_within(child, depth - 1))
}

pub(crate) fn parse(json: &[u8]) -> Option<Value> {
    serde_json::from_slice(json).ok()
}

/// Builds an object without the members that are null.
pub(crate) fn object(members: &mut [(&str, Value)]) -> Value {
    let mut object = Value::Object(Default::default());
    members.iter_mut().filter(|(_, value)| !value.is_null()).for_each(|(name, value)| object[*name] = value.take());
    object
}

pub(crate) fn remove(object: &mut Value, name: &str) -> Value {
    object.as_object_mut().and_then(|members| members.shift_remove(name)).unwrap_or_default()
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn items_mut(value: Option<&mut Value>) -> &mut [Value] {
    value.and_then(Value::as_array_mut).map_or(&mut [], Vec::as_mut_slice)
}

pub(crate) fn bytes(value: &Value) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(value.as_str()?.replace(['\r', '\n'], "")).ok()
}

pub(crate) fn base64(bytes: &[u8]) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}

pub(crate) fn time_ms(value: &Value) -> Option<i64> {
    // Certificates that never expire end on the last day of 9999, which is beyond jiff's range.
    let text = value.as_str()?;
    if text.starts_with("9999-12-3") { Some(i64::MAX) } else { text.parse().ok().map(jiff::Timestamp::as_millisecond) }
}

pub(crate) fn time(ms: i64) -> Value {
    tidemark_query::time::format(ms.min(jiff::Timestamp::MAX.as_second() * 1000)).into()
}

pub(crate) fn is_enabled(thing: &Value) -> bool {
    thing["enabled"] != false
}

/// Whether a secret or a CA can be used now.
pub(crate) fn is_in_force(thing: &Value, now_ms: i64) -> bool {
    is_enabled(thing)
        && time_ms(&thing["not-before"]).is_none_or(|ms| ms <= now_ms)
        && time_ms(&thing["not-after"]).is_none_or(|ms| now_ms <= ms)
}

/// Whether two of the items have the same values in these members.
pub(crate) fn has_twins(items: &[Value], names: &[&str]) -> bool {
    (1..items.len())
        .any(|later| items[..later].iter().any(|one| names.iter().all(|name| one[name] == items[later][name])))
}
