//! Version 2: the JSON array of records that a poll or a fetch returns, within its limits.

use axum::{
    http::{
        HeaderMap, HeaderValue,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use serde_json::Value;
use tidemark_client::{Compression, Fetched, Header, Record};
use tidemark_gateway::Reservation;

use super::{
    embedded_format::EmbeddedFormat,
    error::{RestError, code},
};
use crate::{
    bridge::{Bridge, metrics::add, route::Route},
    config::Dialect,
    http::{
        coding,
        schema::{any, array, integer, object, string, unsigned},
    },
};

/// The size of a response if the request has no `max_bytes`.
const BYTES_DEFAULT: usize = 1024 * 1024;

/// A response under construction.
pub(super) struct RecordList<'a> {
    bridge: &'a Bridge,
    format: EmbeddedFormat,
    records_max: usize,
    bytes_max: usize,
    json: String,
    records: usize,
    pub(super) reservation: Reservation,
}

/// The part of a fetch that was not added to the list.
pub(super) struct Remainder {
    pub(super) offset: i64,
    /// The error of the record at `offset`, or `None` if the list is full.
    pub(super) error: Option<RestError>,
}

impl<'a> RecordList<'a> {
    /// Describes the parameters and the response of a route that returns records.
    pub(super) fn describe(route: Route) -> Route {
        let record = object(&[
            ("topic", string()),
            ("key", any()),
            ("value", any()),
            ("partition", unsigned()),
            ("offset", unsigned()),
            ("timestamp?", integer()),
            ("headers?", array(any())),
        ]);
        let route = route.query("timeout", unsigned(), "Milliseconds to wait for the first record.").query(
            "max_bytes",
            unsigned(),
            "The largest response.",
        );
        EmbeddedFormat::ALL
            .iter()
            .fold(route, |route, format| route.response(200, format.media_type(), array(record.clone())))
    }

    pub(super) fn new(
        bridge: &'a Bridge,
        format: EmbeddedFormat,
        records_max: usize,
        bytes_max: Option<usize>,
    ) -> Self {
        let bytes_max = bytes_max.unwrap_or(BYTES_DEFAULT).min(bridge.config.read_bytes_max);
        Self {
            bridge,
            format,
            records_max,
            bytes_max,
            json: "[".to_owned(),
            records: 0,
            reservation: Reservation::default(),
        }
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Takes memory for a full list from the budget of all responses.
    pub(super) async fn reserve(&mut self) -> Result<(), RestError> {
        self.reservation = self.bridge.responses().reserve(self.bytes_max).await?;
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// The size of the response before compression.
    pub(super) fn bytes(&self) -> usize {
        self.json.len() + "]".len()
    }

    /// Adds records until the list is full or a record cannot be encoded. The first record may exceed the size limit.
    pub(super) fn extend(&mut self, fetched: &Fetched) -> Option<Remainder> {
        let mut offset = fetched.offset;
        for record in fetched.records() {
            offset = record.as_ref().map_or(offset, |record| record.offset);
            match record
                .map_err(RestError::from)
                .and_then(|record| self.push(&fetched.topic, fetched.partition, &record))
            {
                Ok(true) => offset += 1,
                refused => return Some(Remainder { offset, error: refused.err() }),
            }
        }
        None
    }

    /// Adds a record, or returns false if the list is full.
    pub(super) fn push(&mut self, topic: &str, partition: i32, record: &Record) -> Result<bool, RestError> {
        let json = self.encode(topic, partition, record)?;
        if !self.is_empty() {
            if self.records >= self.records_max || self.bytes() + ",".len() + json.len() > self.bytes_max {
                return Ok(false);
            }
            self.json.push(',');
        }
        self.json.push_str(&json);
        self.records += 1;
        Ok(true)
    }

    fn encode(&self, name: &str, partition: i32, record: &Record) -> Result<String, RestError> {
        let (topic, offset) = (Value::from(name), record.offset);
        let mismatch = |member| {
            let message = format!(
                "the {member} at offset {offset} of {name}-{partition} cannot be represented as {}; read it in the binary format",
                self.format.media_type()
            );
            RestError::new(code::FORMAT_MISMATCH, message)
        };
        // JSON values often have plain text keys, which are returned as strings.
        let key =
            self.format.encode(record.key.as_deref()).or_else(|| EmbeddedFormat::Text.encode(record.key.as_deref()));
        let key = key.ok_or_else(|| mismatch("key"))?;
        let value = self.format.encode(record.value.as_deref()).ok_or_else(|| mismatch("value"))?;
        let mut json =
            format!(r#"{{"topic":{topic},"key":{key},"value":{value},"partition":{partition},"offset":{offset}"#);
        if self.bridge.config.rest_dialect == Dialect::Strimzi {
            json += &format!(r#","timestamp":{}"#, record.timestamp_ms);
            if !record.headers.is_empty() {
                let headers: Vec<_> = record.headers.iter().map(encode_header).collect();
                json += &format!(r#","headers":[{}]"#, headers.join(","));
            }
        }
        Ok(json + "}")
    }

    pub(super) async fn into_response(self, codec: Compression) -> Result<Response, RestError> {
        let mut headers = HeaderMap::from_iter([
            (CONTENT_TYPE, HeaderValue::from_static(self.format.media_type())),
            (CACHE_CONTROL, HeaderValue::from_static("no-store")),
        ]);
        let body = coding::encode(codec, &mut headers, (self.json + "]").into_bytes()).await;
        let body = self.reservation.hold(&self.bridge.responses(), body)?;
        add(&self.bridge.counters.records_read, self.records as u64);
        add(&self.bridge.counters.bytes_read, body.len() as u64);
        Ok((headers, body).into_response())
    }
}

fn encode_header(header: &Header) -> String {
    let value = EmbeddedFormat::Binary.encode(header.value.as_deref()).unwrap_or_default();
    format!(r#"{{"key":{},"value":{value}}}"#, Value::from(header.name_lossy()))
}
