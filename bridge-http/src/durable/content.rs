//! Converts between HTTP bodies and messages. A JSON stream keeps the boundaries of messages; others are plain bytes.

use bytes::Bytes;
use serde_json::value::RawValue;

use super::protocol::conflict;
use crate::{
    http::{
        error::{Kind, Problem},
        media_type::{Charset, essence_of},
    },
    records::json_body,
};

/// The most messages in one request or response.
pub(super) const MESSAGES_MAX: usize = 10_000;

pub(super) fn is_json(content_type: &str) -> bool {
    essence_of(content_type) == "application/json"
}

pub(super) fn is_text(content_type: &str) -> bool {
    is_json(content_type) || essence_of(content_type).starts_with("text/")
}

pub(super) fn require_same_type(of_stream: &str, of_request: &str) -> Result<(), Problem> {
    if essence_of(of_stream) == essence_of(of_request) {
        return Ok(());
    }
    Err(conflict(format!("the stream has the content type {of_stream}, not {of_request}")))
}

/// Splits a request body. Each element of a JSON array becomes a message, with its text unchanged.
pub(super) fn split(content_type: &str, body: &Bytes) -> Result<Vec<Bytes>, Problem> {
    if body.is_empty() {
        return Ok(Vec::new());
    }
    if !is_json(content_type) {
        return Ok(vec![body.clone()]);
    }
    let text = json_body::text(body, Charset::Utf8)?;
    let Ok(elements) = serde_json::from_slice::<Vec<&RawValue>>(&text) else {
        return Ok(vec![text.slice_ref(text.trim_ascii())]);
    };
    if elements.len() > MESSAGES_MAX {
        return Err(Problem::new(Kind::TooLarge, format!("one request may append at most {MESSAGES_MAX} messages")));
    }
    Ok(elements.iter().map(|element| text.slice_ref(element.get().as_bytes())).collect())
}

/// Builds a response body.
pub(super) fn join(content_type: &str, messages: &[Bytes]) -> Vec<u8> {
    if !is_json(content_type) {
        return messages.concat();
    }
    let mut body = vec![b'['];
    for (index, message) in messages.iter().enumerate() {
        if index > 0 {
            body.push(b',');
        }
        if serde_json::from_slice::<&RawValue>(message).is_ok() {
            body.extend_from_slice(message);
        } else {
            // A Kafka producer wrote this value. As a string it cannot break the array.
            body.extend_from_slice(serde_json::json!(String::from_utf8_lossy(message)).to_string().as_bytes());
        }
    }
    body.push(b']');
    body
}
