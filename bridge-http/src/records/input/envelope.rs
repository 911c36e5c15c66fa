//! Reads an envelope: a record with its key, value, headers, timestamp and partition, in the form that a replay
//! returns.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde_json::Value;
use tidemark_client::{Header, ProducerRecord};

use super::{Syntax, node::Node, set_content_type};
use crate::http::{
    error::{Kind, Problem},
    schema::{any, nullable, object, one_of, string, unsigned},
    timestamp,
};

const HEADERS_MAX: usize = 1000;

/// Describes an envelope for OpenAPI.
pub(crate) fn schema() -> Value {
    let encoding = || one_of(&["text", "base64", "json"]);
    object(&[
        ("value", any()),
        ("value_encoding?", encoding()),
        ("key?", nullable(string())),
        ("key_encoding?", encoding()),
        ("headers?", any()),
        ("timestamp?", any()),
        ("partition?", unsigned()),
    ])
}

/// Sets the fields of `record` that the envelope has.
///
/// # Errors
/// A member is unknown, missing or invalid.
pub(super) fn read(record: &mut ProducerRecord, syntax: Syntax, raw: &[u8]) -> Result<(), Problem> {
    let mut members = Members::of(Node { syntax, raw }, "an envelope")?;
    let value = *members.0.get("value").ok_or_else(|| invalid("an envelope needs a value; null writes a tombstone"))?;
    record.value = members.bytes("value")?;
    record.key = members.bytes("key")?.or(record.key.take());
    if let Some(node) = members.take("partition") {
        let partition = node.parse::<i32>().filter(|partition| *partition >= 0);
        let partition = partition.ok_or_else(|| invalid("partition must be a non-negative integer"))?;
        // The query parameter wins, so that a replay can be written to a topic with fewer partitions.
        record.partition.get_or_insert(partition);
    }
    if let Some(node) = members.take("timestamp") {
        let text = node.parse::<i64>().map(|number| number.to_string()).or_else(|| node.parse());
        let text = text.ok_or_else(|| invalid("timestamp must be an integer or a string"))?;
        record.timestamp_ms =
            Some(timestamp::for_record(&text).map_err(|cause| invalid(format!("timestamp: {cause}")))?);
    }
    if let Some(node) = members.take("headers") {
        record.headers.extend(headers(node)?);
    }
    if record.value.as_deref() == Some(value.raw) {
        set_content_type(record, syntax.content_type());
    }
    members.take("offset");
    members.finish("key, value, headers, timestamp and partition")
}

/// Reads a list of headers, or an object from names to values.
fn headers(node: Node<'_>) -> Result<Vec<Header>, Problem> {
    let too_many = || Err(invalid(format!("a record can have at most {HEADERS_MAX} headers")));
    if let Some(members) = node.members() {
        let header = |(name, value): (String, _)| Header { name: name.into(), value: plain_bytes(value) };
        return if members.len() > HEADERS_MAX { too_many() } else { Ok(members.into_iter().map(header).collect()) };
    }
    let elements = node.elements().ok_or_else(|| invalid("headers must be an array or an object"))?;
    let header = |element| {
        let mut members = Members::of(element, "a header")?;
        let name = members.bytes("name")?.ok_or_else(|| invalid("a header needs a name"))?;
        let value = members.bytes("value")?;
        members.finish("name and value").map(|()| Header { name, value })
    };
    if elements.len() > HEADERS_MAX { too_many() } else { elements.into_iter().map(header).collect() }
}

/// A string gives its content, and any other value the bytes that were sent.
fn plain_bytes(node: Node<'_>) -> Option<Bytes> {
    (!node.is_null()).then(|| node.string().unwrap_or_else(|| node.raw.to_vec()).into())
}

/// The members of an object that have not been read yet.
struct Members<'a>(BTreeMap<String, Node<'a>>);

impl<'a> Members<'a> {
    fn of(node: Node<'a>, what: &str) -> Result<Self, Problem> {
        node.members().map(Self).ok_or_else(|| invalid(format!("{what} must be one object with named members")))
    }

    fn take(&mut self, name: &str) -> Option<Node<'a>> {
        self.0.remove(name).filter(|node| !node.is_null())
    }

    /// Reads `NAME` as `NAME_encoding` says.
    fn bytes(&mut self, name: &str) -> Result<Option<Bytes>, Problem> {
        let encoding = self.take(&format!("{name}_encoding")).map(|node| node.string().unwrap_or_default());
        let Some(node) = self.0.remove(name) else { return Ok(None) };
        match encoding.as_deref() {
            None | Some(b"text") => Ok(plain_bytes(node)),
            Some(b"json") if node.syntax == Syntax::Json => Ok(Some(Bytes::copy_from_slice(node.raw))),
            Some(b"base64") => {
                let decoded = plain_bytes(node).map(|text| STANDARD.decode(text).map(Bytes::from)).transpose();
                decoded.map_err(|_| invalid(format!("{name} is not Base64 with padding")))
            }
            Some(_) => Err(invalid(format!("{name}_encoding must be text or base64, or json in a JSON envelope"))),
        }
    }

    fn finish(self, known: &str) -> Result<(), Problem> {
        match self.0.keys().next() {
            Some(name) => Err(invalid(format!("the member \"{name:.64}\" is unknown; the known ones are {known}"))),
            None => Ok(()),
        }
    }
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Kind::Unprocessable, detail)
}
