//! The format of the values, as a query or a topic names it.

use prost_reflect::MessageDescriptor;
use tidemark_client::{Record, wire::payload::PayloadSettings};

use super::{
    birth::Birth,
    cbor, influx,
    proto_files::{compile_bundle, find_message},
    protobuf, senml,
    sparkplug::{self, Address},
    values::Decoded,
};
use crate::json;

#[derive(Debug, Clone)]
pub(crate) enum Payload {
    Cbor,
    Influx,
    SenMl,
    Sparkplug,
    Protobuf(MessageDescriptor),
}

impl Payload {
    /// Returns `None` if there is nothing to decode. An error has the name of the wrong clause, and the cause.
    pub fn parse(settings: &PayloadSettings) -> Result<Option<Self>, (&'static str, String)> {
        let refusal = |clause, cause: &str| Err((clause, cause.to_owned()));
        let message = Some(settings.proto_message.as_str()).filter(|name| !name.is_empty());
        Ok(Some(match (settings.format.as_str(), settings.proto.as_str()) {
            (_, "") if message.is_some() => return refusal("proto", "the name of a message needs its .proto file"),
            ("" | "json", "") => return Ok(None),
            ("cbor", "") => Self::Cbor,
            ("influx", "") => Self::Influx,
            ("senml", "") => Self::SenMl,
            ("sparkplug", "") => Self::Sparkplug,
            (_, "") => {
                let formats = "the formats are json, cbor, influx, senml and sparkplug; Protobuf needs its .proto file or a schema registry instead";
                return refusal("payload", formats);
            }
            ("" | "auto" | "protobuf", bundle) => {
                let file = compile_bundle(bundle).map_err(|cause| ("proto", cause))?;
                Self::Protobuf(find_message(&file, message).map_err(|cause| ("proto-message", cause))?)
            }
            _ => return refusal("payload", "with a .proto file, the payload is protobuf"),
        }))
    }

    /// Returns the expression for the time, if the format has a place for that.
    pub fn own_time(&self) -> Option<&'static str> {
        match self {
            Self::Influx => Some("value.time"),
            Self::SenMl => Some("UNNEST(value).t"),
            Self::Sparkplug => Some("UNNEST(value.metrics).timestamp"),
            Self::Cbor | Self::Protobuf(_) => None,
        }
    }

    /// Returns `None` for a value that stays as it is. JSON does, because the devices of one topic often differ.
    pub fn decode(&self, record: &Record, birth: Option<&Birth>) -> Option<Result<Decoded, String>> {
        let data = record.value.as_ref()?;
        let decoded = match self {
            Self::Cbor => cbor::to_json(data),
            Self::Influx => influx::to_json(data, record.timestamp_ms),
            Self::SenMl => senml::to_json(data, record.timestamp_ms),
            Self::Protobuf(message) => protobuf::to_json(message, data),
            Self::Sparkplug => match Address::of(record) {
                None if sparkplug::mqtt_topic(record).is_some() => return None,
                address => sparkplug::to_json(data, address, birth),
            },
        };
        let is_pack = |text: &str| matches!(self, Self::SenMl) && text.starts_with('[');
        (decoded.is_ok() || json::of(data).is_none_or(is_pack)).then_some(decoded)
    }
}

/// Passes a decoded record to `visit`, or with `has_lines` a record for each line of its value.
#[inline]
pub(crate) fn for_each_part(record: &Record, has_lines: bool, mut visit: impl FnMut(&Record)) {
    let Some(lines) = record.value.as_ref().filter(|_| has_lines) else { return visit(record) };
    let mut part = record.clone();
    for line in lines.split(|byte| *byte == b'\n') {
        part.value = Some(lines.slice_ref(line));
        visit(&part);
    }
}
