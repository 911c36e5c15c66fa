//! Maps the HTTP binding of CloudEvents 1.0 to its Kafka binding. An event keeps its mode and its data.

use std::borrow::Cow;

use axum::http::HeaderMap;
use serde::Deserialize;
use serde_json::value::RawValue;
use tidemark_client::{Header, ProducerRecord};

use crate::http::{
    error::{Kind, Problem},
    headers::single,
    percent,
};

/// Binary mode: copies the `ce-` headers to `ce_` record headers. Returns `source` and `id` if the request is an event.
///
/// # Errors
/// A required attribute is missing, or an attribute is not percent-encoded UTF-8.
pub(crate) fn from_headers(
    record: &mut ProducerRecord,
    headers: &HeaderMap,
) -> Result<Option<(String, String)>, Problem> {
    if !headers.contains_key("ce-specversion") {
        return Ok(None);
    }
    let mut attributes = Vec::new();
    for name in headers.keys() {
        let Some(attribute) = name.as_str().strip_prefix("ce-") else { continue };
        let text = unquoted(single(headers, name)?.unwrap_or_default());
        let decoded = percent::decode(text.as_bytes());
        let value = decoded.and_then(|bytes| String::from_utf8(bytes.into_owned()).ok());
        let invalid = || Problem::new(Kind::InvalidHeader, format!("{name} must be percent-encoded UTF-8"));
        attributes.push((attribute, value.ok_or_else(invalid)?));
    }
    let find = |wanted: &str| {
        attributes.iter().find(|(name, value)| *name == wanted && !value.is_empty()).map(|(_, value)| value.clone())
    };
    let (Some(source), Some(id), Some(_)) = (find("source"), find("id"), find("type")) else {
        return Err(Problem::new(Kind::InvalidHeader, "a CloudEvent needs the headers ce-id, ce-source and ce-type"));
    };
    record.key = record.key.take().or_else(|| find("partitionkey").map(Into::into));
    record.headers.extend(attributes.into_iter().map(|(name, value)| Header::new(format!("ce_{name}"), value)));
    Ok(Some((source, id)))
}

/// Removes the quotes and escapes of a quoted string (RFC 9110, section 5.6.4). Any other text stays as it is.
fn unquoted(text: &str) -> Cow<'_, str> {
    let Some(quoted) = text.strip_prefix('"') else { return text.into() };
    let (mut rest, mut content) = (quoted.chars(), String::new());
    while let Some(next) = rest.next() {
        match next {
            '"' if rest.as_str().is_empty() => return content.into(),
            '"' => break,
            '\\' => content.extend(rest.next()),
            other => content.push(other),
        }
    }
    text.into()
}

#[derive(Deserialize)]
struct Attributes<'a> {
    source: String,
    id: String,
    #[serde(borrow)]
    partitionkey: Option<&'a RawValue>,
}

/// Structured mode: takes the key from `partitionkey`. Returns `source` and `id` if the JSON has both.
pub(super) fn from_json(record: &mut ProducerRecord, json: &[u8]) -> Option<(String, String)> {
    let Attributes { source, id, partitionkey } = serde_json::from_slice(json).ok()?;
    let key =
        partitionkey.map(|raw| serde_json::from_str::<String>(raw.get()).unwrap_or_else(|_| raw.get().to_owned()));
    record.key = record.key.take().or(key.map(Into::into));
    (!source.is_empty() && !id.is_empty()).then_some((source, id))
}
