//! The formats in which keys and values are embedded in JSON, and their media types.

use axum::http::{
    HeaderMap,
    header::{ACCEPT, CONTENT_TYPE},
};
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use serde_json::{Value, value::RawValue};

use super::{
    call::{JSON, V2_JSON},
    error::{RestError, code},
};
use crate::{config::Dialect, http::media_type::essence_of, records::splitter::StringTracker};

/// Standard Base64. Like Java's decoder, it does not require padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// How the bytes of a key or a value appear in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EmbeddedFormat {
    /// As a Base64 string.
    Binary,
    /// As they are. The bytes are a JSON text.
    Json,
    /// As a string. The bytes are UTF-8.
    Text,
}

impl EmbeddedFormat {
    pub(super) const ALL: [Self; 3] = [Self::Binary, Self::Json, Self::Text];

    /// Parses the name of a format. An unknown name is an error with the code `unknown`.
    pub(super) fn from_name(name: &str, unknown: u16) -> Result<Self, RestError> {
        match name.to_ascii_lowercase().as_str() {
            "binary" => Ok(Self::Binary),
            "json" => Ok(Self::Json),
            "text" | "string" => Ok(Self::Text),
            "avro" | "protobuf" | "jsonschema" => Err(needs_schema_registry()),
            _ => Err(RestError::new(unknown, format!("the format {name:?} is unknown; use binary, json or text"))),
        }
    }

    pub(super) fn media_type(self) -> &'static str {
        match self {
            Self::Binary => "application/vnd.kafka.binary.v2+json",
            Self::Json => "application/vnd.kafka.json.v2+json",
            Self::Text => "application/vnd.kafka.text.v2+json",
        }
    }

    /// Returns the format that the `Content-Type` of a produce request names.
    pub(super) fn of_request(headers: &HeaderMap, dialect: Dialect) -> Result<Self, RestError> {
        let Some(value) = headers.get(CONTENT_TYPE) else { return Ok(Self::Binary) };
        let media_type = essence_of(value.to_str().unwrap_or_default());
        let unknown = if dialect == Dialect::Strimzi { code::BAD_REQUEST } else { code::UNSUPPORTED_MEDIA_TYPE };
        match media_type.strip_prefix("application/vnd.kafka.").and_then(|rest| rest.strip_suffix(".v2+json")) {
            Some(name) => Self::from_name(name, unknown),
            None if dialect == Dialect::Confluent && media_type == V2_JSON => Ok(Self::Binary),
            None => {
                let known = Self::ALL.map(Self::media_type).join(", ");
                Err(RestError::new(unknown, format!("Content-Type is {media_type:?}; use one of {known}")))
            }
        }
    }

    /// Returns the formats that `Accept` names, or all formats if it only has generic media types.
    pub(super) fn accepted(headers: &HeaderMap) -> Vec<Self> {
        let lines = headers.get_all(ACCEPT).iter().filter_map(|line| line.to_str().ok());
        let ranges: Vec<_> = lines.flat_map(|line| line.split(',')).map(essence_of).collect();
        let by_type = |range: &String| Self::ALL.into_iter().find(|format| format.media_type() == range);
        let named: Vec<_> = ranges.iter().filter_map(by_type).collect();
        let is_generic = |range: &String| ["*/*", "application/*", JSON, V2_JSON].contains(&range.as_str());
        if named.is_empty() && (ranges.is_empty() || ranges.iter().any(is_generic)) {
            Self::ALL.to_vec()
        } else {
            named
        }
    }

    /// Returns the bytes that `json` stands for. `member` names it in errors.
    pub(super) fn decode(self, member: &str, json: Option<&RawValue>) -> Result<Option<Bytes>, RestError> {
        let Some(json) = json.map(RawValue::get).filter(|json| *json != "null") else { return Ok(None) };
        let invalid = |expected| RestError::new(code::INVALID_PAYLOAD, format!("the {member} must be {expected}"));
        let text = || serde_json::from_str::<String>(json).ok();
        let bytes = match self {
            Self::Json => compact(json),
            Self::Text => text().ok_or_else(|| invalid("a string"))?.into_bytes(),
            Self::Binary => {
                text().and_then(|text| BASE64.decode(text).ok()).ok_or_else(|| invalid("a Base64 string"))?
            }
        };
        Ok(Some(bytes.into()))
    }

    /// Returns the JSON text for `bytes`, or `None` if this format cannot represent them.
    pub(super) fn encode(self, bytes: Option<&[u8]>) -> Option<String> {
        let Some(bytes) = bytes else { return Some("null".to_owned()) };
        match self {
            Self::Binary => Some(format!("\"{}\"", BASE64.encode(bytes))),
            Self::Text => Some(Value::from(str::from_utf8(bytes).ok()?).to_string()),
            Self::Json => Some(serde_json::from_slice::<&RawValue>(bytes).ok()?.get().to_owned()),
        }
    }
}

pub(super) fn needs_schema_registry() -> RestError {
    let message = "the bridge has no schema registry; serialize records in the client and use the binary format";
    RestError::new(code::UNSUPPORTED_MEDIA_TYPE, message)
}

/// Removes the whitespace between tokens, so that a key has the same partition however the client indents it. Parsing
/// and printing the value would do that too, but would round long numbers.
fn compact(json: &str) -> Vec<u8> {
    let mut strings = StringTracker::default();
    json.bytes().filter(|byte| strings.is_inside_after(*byte) || !byte.is_ascii_whitespace()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_keeps_strings_and_digits() {
        let json = r#"{ "a \" b\\" : [ 1.10, 123456789012345678901234567890 ], "c" : " " }"#;
        assert_eq!(compact(json), br#"{"a \" b\\":[1.10,123456789012345678901234567890],"c":" "}"#);
    }

    #[test]
    fn a_stored_value_cannot_add_members_to_a_response() {
        for value in [&br#"1,"offset":9"#[..], b"", b"{", b"\"\xff\""] {
            assert_eq!(EmbeddedFormat::Json.encode(Some(value)), None);
        }
    }
}
