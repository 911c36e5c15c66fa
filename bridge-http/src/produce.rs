//! `POST /v1/streams/{topic}/records`: writes one record. `bulk` writes many.

use std::sync::Arc;

use axum::{
    extract::{Path, Request, State},
    http::{
        HeaderMap, HeaderName, HeaderValue, Method, StatusCode,
        header::{CONTENT_TYPE, LOCATION},
        request::Parts,
    },
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use tidemark_client::{ClientError, IdempotentWriter, KafkaError, ProducerRecord, RecordPosition};
use tidemark_record::dedup::{Gaps, Sequence, Verdict};
use tokio::time::Instant;

use crate::{
    body::must_have_length,
    bridge::Bridge,
    error::{Kind, Problem},
    headers::{
        IDEMPOTENCY_REPLAYED, PREFERENCE_APPLIED, RECORD_HEADER, RECORD_KEY, RECORD_KEY_BASE64, RECORD_POSITION,
        RECORD_TIMESTAMP, RECORD_TOMBSTONE, single,
    },
    identity::{self, Identity, Name, StoredRecord},
    input::{self, Input, ItemFormat, Syntax, set_content_type},
    json_body,
    media_type::{self, MediaType},
    path, percent, preferences,
    producers::Progress,
    proxy::BaseUrl,
    query::Query,
    route::Route,
    schema::{any, bytes, integer, nullable, object, one_of, string, unsigned},
    timestamp,
};

const JSON_ENVELOPE: &str = "application/vnd.tidemark.record+json";
const CBOR_ENVELOPE: &str = "application/vnd.tidemark.record+cbor";
const CLOUD_EVENT: &str = "application/cloudevents+json";

pub(crate) fn routes() -> Vec<Route> {
    let position = object(&[
        ("topic", string()),
        ("partition", unsigned()),
        ("offset", nullable(integer())),
        ("timestamp", integer()),
    ]);
    let route = Route::new(Method::POST, "/v1/streams/{topic}/records", "writeRecord", produce)
        .summary("Writes one record.")
        .header("Record-Tombstone", one_of(&["true"]), "Writes a null value.")
        .body("application/json", any())
        .body("application/octet-stream", bytes())
        .body(JSON_ENVELOPE, input::envelope_schema())
        .body(CBOR_ENVELOPE, bytes())
        .body(CLOUD_EVENT, object(&[("id", string()), ("source", string())]))
        .status(200, "An earlier request has written the record.")
        .response(200, "application/json", position.clone())
        .response(201, "application/json", position)
        .status(204, "The record is written, and the request had `Prefer: return=minimal`.");
    vec![identity::describe(describe_record_headers(route))]
}

/// Describes what [`record_from_request`] reads.
pub(crate) fn describe_record_headers(route: Route) -> Route {
    route
        .query("partition", unsigned(), "The partition. By default, the key determines it.")
        .header("Record-Key", string(), "The key, percent-encoded.")
        .header("Record-Key-Base64", string(), "The key in Base64.")
        .header("Record-Timestamp", string(), "Milliseconds since 1970, or RFC 3339.")
}

async fn produce(
    State(bridge): State<Bridge>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    path::topic(&topic)?;
    let (parts, body) = request.into_parts();
    let headers = &parts.headers;
    let mut record = record_from_request(&parts)?;
    let event = input::event_from_headers(&mut record, headers)?;
    let (identity, media_type) = (Identity::of(headers)?, MediaType::of(headers)?);
    if !headers.contains_key(RECORD_TOMBSTONE) {
        must_have_length(headers)?;
    }
    // The body counts against the memory budget until the record is acknowledged.
    let body = bridge.bodies.take(headers, body).await?;
    let mut input = decode(record, headers, media_type, &body.bytes)?;
    let event = input.event.take().or(event);
    let (bytes, started) = (input.record.value.as_ref().map_or(0, Bytes::len), Instant::now());
    let stored = match name_and_sequence(identity, event.as_ref())? {
        Some((name, sequence)) => Box::pin(write_once(&bridge, &topic, input, name, sequence)).await?,
        None => {
            let position = bridge.producer.send(ProducerRecord { topic: topic.clone(), ..input.record }).await?;
            StoredRecord { position, is_repeat: false }
        }
    };
    if !stored.is_repeat {
        bridge.counters.written(bytes, started.elapsed());
    }
    Ok(written(parts.extensions.get::<Arc<BaseUrl>>(), &topic, &stored, preferences::minimal(headers)))
}

fn decode(
    mut record: ProducerRecord,
    headers: &HeaderMap,
    media_type: MediaType,
    body: &Bytes,
) -> Result<Input, Problem> {
    let format = match media_type::essence(headers).as_deref() {
        Some(JSON_ENVELOPE) => ItemFormat::Envelope(Syntax::Json),
        Some(CBOR_ENVELOPE) => ItemFormat::Envelope(Syntax::Cbor),
        Some(CLOUD_EVENT) => ItemFormat::CloudEvent,
        Some(other) if other.contains("/vnd.tidemark.") => {
            let detail = format!("an envelope is {JSON_ENVELOPE} or {CBOR_ENVELOPE}; send several to records:bulk");
            return Err(Problem::new(Kind::UnsupportedMediaType, detail));
        }
        _ => ItemFormat::Value,
    };
    if let Some(content_type) = headers.get(CONTENT_TYPE).filter(|_| !matches!(format, ItemFormat::Envelope(_))) {
        set_content_type(&mut record, Bytes::copy_from_slice(content_type.as_bytes()));
    }
    match (single(headers, &RECORD_TOMBSTONE)?, media_type) {
        (Some("true"), _) if body.is_empty() => {
            let mut input = Input::decode(ItemFormat::Value, record, Bytes::new())?;
            input.record.value = None;
            Ok(input)
        }
        (Some(_), _) => {
            Err(Problem::new(Kind::InvalidHeader, "record-tombstone must be true, and the body must be empty"))
        }
        (None, MediaType::Json(charset)) => Input::decode(format, record, json_body::text(body, charset)?),
        (None, MediaType::Other) => Input::decode(format, record, body.clone()),
    }
}

/// The identity in the headers takes precedence over that of a CloudEvent.
fn name_and_sequence<'a>(
    identity: Option<Identity<'a>>,
    event: Option<&'a (String, String)>,
) -> Result<Option<(Name<'a>, Option<Sequence>)>, Problem> {
    match identity {
        Some(Identity::Key(key)) => Ok(Some((Name::Key(key), None))),
        Some(Identity::Producer { name, epoch, number: Some(number) }) => {
            Ok(Some((Name::Producer(name), Some(Sequence { epoch, number, resume_at: number + 1 }))))
        }
        Some(Identity::Producer { .. }) => Err(Problem::new(Kind::InvalidHeader, "Producer-Id needs a Producer-Seq")),
        None => Ok(event.map(|event| (Name::Event(event), None))),
    }
}

/// Writes a record unless its partition already has it.
async fn write_once(
    bridge: &Bridge,
    topic: &str,
    input: Input,
    name: Name<'_>,
    sequence: Option<Sequence>,
) -> Result<StoredRecord, Problem> {
    let writer = &bridge.idempotent;
    let mut partition_count = writer.partition_count(topic, false).await?;
    if check_partition(&input.record, partition_count).is_err() {
        partition_count = writer.partition_count(topic, true).await?;
        check_partition(&input.record, partition_count)?;
    }
    let id = name.id(bridge, topic);
    let records = &[identity::stamp(input, id, sequence)];
    let partition = IdempotentWriter::partition_of(&records[0], partition_count);
    let append = |gaps| async move {
        let verdicts = writer.append(topic, partition, records, gaps).await;
        verdicts.map(|mut verdicts| verdicts.pop().unwrap_or(Verdict::Aborted)).map_err(|error| write_failed(&error))
    };
    let mut verdict = append(Gaps::Reject).await?;
    if let (Verdict::Gap, Some(Sequence { epoch, number, .. })) = (verdict, sequence) {
        // The preceding record may be in another partition.
        let progress = Progress::load(bridge, topic, id).await?;
        if progress.check(epoch, number)? >= Some(number) && !progress.has_reached(partition, epoch, number) {
            return Err(identity::mismatch());
        }
        verdict = append(Gaps::Allow).await?;
    }
    StoredRecord::of(verdict, partition)
}

/// The problem for an idempotent write that failed.
pub(crate) fn write_failed(error: &ClientError) -> Problem {
    let problem = Problem::from(error);
    if error.retryable() { problem.member("maybe_written", true) } else { problem }
}

/// Checks the partition that a record names, if it names one.
pub(crate) fn check_partition(record: &ProducerRecord, count: i32) -> Result<(), Problem> {
    let Some(partition) = record.partition.filter(|partition| *partition >= count) else { return Ok(()) };
    let detail = format!("there is no partition {partition}: the topic has {count}");
    Err(Problem::new(Kind::UnknownPartition, detail).member("kafka_error", KafkaError::UNKNOWN_TOPIC_OR_PARTITION))
}

/// Reads `?partition` and the `Record-` headers into a record without topic and value.
pub(crate) fn record_from_request(parts: &Parts) -> Result<ProducerRecord, Problem> {
    let query = Query::parse(parts.uri.query(), &["partition"])?;
    let partition = query.text("partition").map(path::partition).transpose();
    let partition =
        partition.map_err(|_| crate::query::invalid("partition must be a non-negative integer".to_owned()))?;
    let mut record = ProducerRecord { partition, ..ProducerRecord::default() };
    describe(&mut record, &parts.headers)?;
    Ok(record)
}

/// Sets the record's key, timestamp and headers from the request.
fn describe(record: &mut ProducerRecord, headers: &HeaderMap) -> Result<(), Problem> {
    record.key = match (single(headers, &RECORD_KEY)?, single(headers, &RECORD_KEY_BASE64)?) {
        (None, None) => None,
        (Some(text), None) => Some(decoded(&RECORD_KEY, text.as_bytes())?),
        (None, Some(text)) => {
            let detail = "record-key-base64 is not Base64 (RFC 4648, section 4, with padding)";
            Some(STANDARD.decode(text).map_err(|_| Problem::new(Kind::Unprocessable, detail))?.into())
        }
        (Some(_), Some(_)) => {
            return Err(Problem::new(Kind::InvalidHeader, "send either record-key or record-key-base64, not both"));
        }
    };
    if let Some(text) = single(headers, &RECORD_TIMESTAMP)? {
        let wrong = |cause| Problem::new(Kind::InvalidHeader, format!("record-timestamp: {cause}"));
        record.timestamp_ms = Some(timestamp::for_record(text).map_err(wrong)?);
    }
    let own = headers.keys().filter_map(|name| Some((name, name.as_str().strip_prefix(RECORD_HEADER)?)));
    for (http_name, name) in own {
        let name = decoded(http_name, name.as_bytes())?;
        let name = String::from_utf8(name.into())
            .map_err(|_| Problem::new(Kind::Unprocessable, "a record header's name must be UTF-8"))?;
        for value in headers.get_all(http_name) {
            record.headers.push(tidemark_client::Header::new(name.clone(), decoded(http_name, value.as_bytes())?));
        }
    }
    Ok(())
}

fn decoded(name: &HeaderName, text: &[u8]) -> Result<Bytes, Problem> {
    let detail =
        || format!("{name} is percent-encoded: a percent sign must be followed by two hex digits (%25 is one)");
    let decoded = percent::decode(text).ok_or_else(|| Problem::new(Kind::Unprocessable, detail()))?;
    Ok(Bytes::from(decoded.into_owned()))
}

/// The response for a record that is stored.
fn written(base_url: Option<&Arc<BaseUrl>>, topic: &str, stored: &StoredRecord, minimal: bool) -> Response {
    let mut headers = HeaderMap::new();
    let RecordPosition { partition, offset, timestamp_ms } = stored.position;
    if stored.is_repeat {
        headers.insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
    }
    if let Some(offset) = offset {
        let prefix = base_url.map_or("", |base_url| base_url.prefix.as_str());
        let location = format!("{prefix}/v1/streams/{topic}/partitions/{partition}/records?offset={offset}&limit=1");
        insert(&mut headers, RECORD_POSITION, format!("{partition}:{offset}"));
        insert(&mut headers, LOCATION, location);
    }
    if minimal {
        headers.insert(PREFERENCE_APPLIED, HeaderValue::from_static("return=minimal"));
        return (StatusCode::NO_CONTENT, headers).into_response();
    }
    // A topic's name needs no escaping.
    let offset = serde_json::Value::from(offset);
    let body = format!(r#"{{"topic":"{topic}","partition":{partition},"offset":{offset},"timestamp":{timestamp_ms}}}"#);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    (if stored.is_repeat { StatusCode::OK } else { StatusCode::CREATED }, headers, body).into_response()
}

fn insert(headers: &mut HeaderMap, name: HeaderName, value: String) {
    if let Ok(value) = HeaderValue::try_from(value) {
        headers.insert(name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(pairs: &[(&str, &str)]) -> Result<ProducerRecord, u16> {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(HeaderName::try_from(*name).unwrap(), HeaderValue::from_str(value).unwrap());
        }
        let mut record = ProducerRecord::new("t");
        match describe(&mut record, &headers) {
            Ok(()) => Ok(decode(record, &headers, MediaType::Other, &Bytes::new()).unwrap().record),
            Err(problem) => Err(problem.into_response().status().as_u16()),
        }
    }

    #[test]
    fn headers_describe_the_record() {
        let record = described(&[
            ("content-type", "text/plain"),
            ("record-key", "roof%00 50%25"),
            ("record-timestamp", "2026-11-28T10:00:00Z"),
            ("Record-Header-Trace", "a"),
            ("record-header-%54race", "%ff"),
            ("record-header-trace", "b"),
            ("x-other", "not kept"),
        ])
        .unwrap();
        assert_eq!(record.key.as_deref(), Some(b"roof\0 50%".as_slice()));
        assert_eq!(record.timestamp_ms, Some(1_795_860_000_000));
        let names: Vec<_> = record.headers.iter().map(|header| (&header.name[..], header.value.as_deref())).collect();
        let expected: [(&[u8], Option<&[u8]>); 4] = [
            (b"content-type", Some(b"text/plain")),
            (b"trace", Some(b"a")),
            (b"trace", Some(b"b")),
            (b"Trace", Some(b"\xff")),
        ];
        assert_eq!(names, expected);
        assert_eq!(described(&[("record-key-base64", "AP8=")]).unwrap().key.as_deref(), Some(b"\0\xff".as_slice()));
        assert_eq!(described(&[("record-key", "")]).unwrap().key.as_deref(), Some(b"".as_slice()));
        assert_eq!(described(&[]).unwrap(), ProducerRecord::new("t").value(""));
    }

    #[test]
    fn a_content_type_among_the_records_headers_wins() {
        let record = described(&[("content-type", "a/b"), ("record-header-content-type", "c/d")]).unwrap();
        assert_eq!(record.headers, [tidemark_client::Header::new("content-type", "c/d")]);
    }

    #[test]
    fn headers_that_cannot_be_understood_are_refused() {
        let cases: [(&[(&str, &str)], u16); 8] = [
            (&[("record-key", "a"), ("record-key-base64", "YQ==")], 400),
            (&[("record-key", "a"), ("record-key", "b")], 400),
            (&[("record-key", "50%")], 422),
            (&[("record-key-base64", "YQ")], 422),
            (&[("record-timestamp", "yesterday")], 400),
            (&[("record-timestamp", "-1")], 400),
            (&[("record-header-a", "%zz")], 422),
            (&[("record-header-%ff", "x")], 422),
        ];
        for (pairs, status) in cases {
            assert_eq!(described(pairs).unwrap_err(), status, "{pairs:?}");
        }
    }

    #[test]
    fn the_response_says_where_the_record_is() {
        let position = RecordPosition { partition: 2, offset: Some(7), timestamp_ms: 9 };
        let position = StoredRecord { position, is_repeat: false };
        let full = written(None, "t", &position, false);
        assert_eq!(full.status(), 201);
        assert_eq!(full.headers()["record-position"], "2:7");
        assert_eq!(full.headers()["location"], "/v1/streams/t/partitions/2/records?offset=7&limit=1");
        let minimal = written(None, "t", &position, true);
        assert_eq!((minimal.status().as_u16(), &minimal.headers()["record-position"]), (204, &"2:7".parse().unwrap()));
        assert_eq!(minimal.headers()["preference-applied"], "return=minimal");
    }
}
