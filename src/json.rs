//! Formats records as JSON for `consume --json`, without losing any bytes. `produce::json_line` parses them.
//!
//! Valid UTF-8 becomes a string, other bytes become `{"base64": "…"}`, and Kafka's null becomes `null`.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tidemark_client::Record;

use crate::time;

const BASE64: &str = "base64";

pub(crate) fn bytes(bytes: Option<&[u8]>) -> Value {
    match bytes.map(std::str::from_utf8) {
        None => Value::Null,
        Some(Ok(text)) => Value::from(text),
        Some(Err(_)) => json!({ BASE64: STANDARD.encode(bytes.unwrap_or_default()) }),
    }
}

pub(crate) fn record(topic: &str, partition: i32, record: &Record) -> Value {
    let headers: Vec<_> = record
        .headers
        .iter()
        .map(|header| json!({ "name": bytes(Some(&header.name)), "value": bytes(header.value.as_deref()) }))
        .collect();
    json!({
        "topic": topic,
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        "time": time::format(record.timestamp_ms),
        "key": bytes(record.key.as_deref()),
        "value": bytes(record.value.as_deref()),
        "headers": headers,
    })
}
