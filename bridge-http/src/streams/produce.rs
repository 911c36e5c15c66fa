//! `POST /v1/streams/{topic}/records`: writes one record. `bulk` writes many, and `report` one that comes with GET.

use std::sync::Arc;

use axum::{
    extract::{Path, Request, State},
    http::{
        HeaderMap, HeaderName, HeaderValue, Method, StatusCode,
        header::{CONTENT_TYPE, LOCATION},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use tidemark_client::{ClientError, IdempotentWriter, KafkaError, ProducerRecord, RecordPosition};
use tidemark_gateway::{Attempts, Expired, Progress};
use tidemark_record::dedup::{Gaps, Sequence, Verdict};
use tokio::time::Instant;

use super::identity::{self, Identity, Name, StoredRecord};
use crate::{
    bridge::{Bridge, route::Route},
    http::{
        body::must_have_length,
        error::{Kind, Problem},
        headers::{IDEMPOTENCY_REPLAYED, PREFERENCE_APPLIED, RECORD_POSITION, RECORD_TOMBSTONE, add_warning, single},
        media_type::{self, MediaType},
        path, preferences,
        proxy::BaseUrl,
        schema::{any, bytes, integer, nullable, object, one_of, string, unsigned},
    },
    records::{
        input::{self, Input, ItemFormat, Syntax, record_from_request, set_content_type},
        json_body,
    },
};

pub(crate) const PATH: &str = "/v1/streams/{topic}/records";
const JSON_ENVELOPE: &str = "application/vnd.tidemark.record+json";
const CBOR_ENVELOPE: &str = "application/vnd.tidemark.record+cbor";
const CLOUD_EVENT: &str = "application/cloudevents+json";

/// Describes what [`record_from_request`] reads.
pub(crate) fn describe_request(route: Route) -> Route {
    route
        .query("partition", unsigned(), "The partition. By default, the key determines it.")
        .query("key", string(), "The key.")
        .query("event", string(), "Becomes the record header `event`.")
        .header("Record-Key", string(), "The key, percent-encoded.")
        .header("Record-Key-Base64", string(), "The key in Base64.")
        .header("Record-Timestamp", string(), "Milliseconds since 1970, or RFC 3339.")
}

pub(crate) fn routes() -> Vec<Route> {
    let (topic, key) = (PATH, "/v1/streams/{topic}/keys/{key}");
    vec![
        describe(Route::new(Method::POST, topic, "writeRecord", produce)),
        describe(Route::new(Method::PUT, topic, "putRecord", produce)),
        describe(Route::new(Method::POST, key, "writeRecordWithKey", produce)),
        describe(Route::new(Method::PUT, key, "putRecordWithKey", produce)),
    ]
}

/// Describes the body of [`written`].
pub(crate) fn position_schema() -> Value {
    object(&[
        ("topic", string()),
        ("partition", unsigned()),
        ("offset", nullable(integer())),
        ("timestamp", integer()),
        ("warning?", string()),
    ])
}

fn describe(route: Route) -> Route {
    let route = route
        .summary("Writes one record.")
        .header("Record-Tombstone", one_of(&["true"]), "Writes a null value.")
        .body("application/json", any())
        .body("application/octet-stream", bytes())
        .body(JSON_ENVELOPE, input::envelope_schema())
        .body(CBOR_ENVELOPE, bytes())
        .body(CLOUD_EVENT, object(&[("id", string()), ("source", string())]))
        .status(200, "An earlier request has written the record.")
        .response(200, "application/json", position_schema())
        .response(201, "application/json", position_schema())
        .status(204, "The record is written, and the request had `Prefer: return=minimal`.");
    identity::describe(describe_request(route))
}

#[derive(Deserialize)]
struct Parameters {
    topic: String,
    key: Option<String>,
}

async fn produce(
    State(bridge): State<Bridge>,
    Path(Parameters { topic, key }): Path<Parameters>,
    request: Request,
) -> Result<Response, Problem> {
    path::topic(&topic)?;
    post(bridge, topic, key, request).await
}

/// The caller has checked the topic's name.
pub(crate) async fn post(
    bridge: Bridge,
    topic: String,
    key: Option<String>,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let headers = &parts.headers;
    let mut record = record_from_request(&parts, key.as_deref(), &bridge.config, &[])?;
    let event = input::event_from_headers(&mut record, headers)?;
    let (identity, media_type) = (Identity::of(headers)?, MediaType::of(headers)?);
    if !headers.contains_key(RECORD_TOMBSTONE) {
        must_have_length(headers)?;
    }
    // The body counts against the memory budget until the record is acknowledged.
    let body = bridge.bodies().take(headers, body).await?;
    let mut input = decode(record, headers, media_type, &body.bytes)?;
    let event = input.event.take().or(event);
    let (stored, expired) = store(&bridge, &topic, input, name_and_sequence(identity, event.as_ref())?).await?;
    Ok(written(parts.extensions.get::<Arc<BaseUrl>>(), &topic, &stored, expired, preferences::minimal(headers)))
}

/// Writes a record, and checks whether its topic will keep it.
pub(crate) async fn store(
    bridge: &Bridge,
    topic: &str,
    input: Input,
    identity: Option<(Name<'_>, Option<Sequence>)>,
) -> Result<(StoredRecord, Option<Expired>), Problem> {
    let (bytes, started) = (input.record.value.as_ref().map_or(0, Bytes::len), Instant::now());
    let stored = match identity {
        Some((name, sequence)) => Box::pin(write_once(bridge, topic, input, name, sequence)).await?,
        None => {
            let position = bridge.append(ProducerRecord { topic: topic.to_owned(), ..input.record }).await?;
            StoredRecord { position, is_repeat: false }
        }
    };
    if !stored.is_repeat {
        bridge.counters.written(bytes, started.elapsed());
    }
    Ok((stored, Expired::of(&bridge.session, topic, stored.position).await))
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
    let writer = &bridge.session.idempotent;
    let mut partition_count = writer.partition_count(topic, false).await?;
    let has_changed = bridge.partitions_of(topic).is_some_and(|count| count != partition_count);
    if has_changed || check_partition(&input.record, partition_count).is_err() {
        partition_count = writer.partition_count(topic, true).await?;
        check_partition(&input.record, partition_count)?;
    }
    let id = name.id(bridge, topic);
    let records = &[identity::stamp(input, id, sequence, bridge.now_ms())];
    let partition = IdempotentWriter::partition_of(&records[0], partition_count);
    let append = |gaps| async move {
        let verdicts = writer.append(topic, partition, records, gaps).await;
        verdicts.map(|mut verdicts| verdicts.pop().unwrap_or(Verdict::Aborted)).map_err(|error| write_failed(&error))
    };
    let attempts =
        Attempts { session: &bridge.session, counts: &bridge.partition_counts, topic, count: partition_count };
    if let [Some((partition, verdict))] = attempts.before_growth(records).await?[..] {
        return StoredRecord::of(verdict, partition);
    }
    let mut verdict = append(Gaps::Reject).await?;
    if let (Verdict::Gap | Verdict::Skipped(_), Some(Sequence { epoch, number, .. })) = (verdict, sequence) {
        // The preceding record, or this one, may be in another partition.
        let progress = Progress::load(&bridge.session, topic, id).await?;
        if progress.check(epoch, number)? >= Some(number) {
            if let [Some((partition, verdict))] = attempts.of_numbers(&progress, records).await?[..] {
                return StoredRecord::of(verdict, partition);
            }
            if !progress.has_reached(partition, epoch, number) {
                return Err(identity::mismatch());
            }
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

/// The response for a record that is stored.
pub(crate) fn written(
    base_url: Option<&Arc<BaseUrl>>,
    topic: &str,
    stored: &StoredRecord,
    expired: Option<Expired>,
    minimal: bool,
) -> Response {
    // The server adds two more headers.
    let mut headers = HeaderMap::with_capacity(6);
    let RecordPosition { partition, offset, timestamp_ms } = stored.position;
    if stored.is_repeat {
        headers.insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
    }
    let (mut partition_digits, mut offset_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
    let (partition, offset) = (partition_digits.format(partition), offset.map(|offset| offset_digits.format(offset)));
    if let Some(offset) = offset {
        let prefix = base_url.map_or("", |base_url| base_url.prefix.as_str());
        let location =
            [prefix, "/v1/streams/", topic, "/partitions/", partition, "/records?offset=", offset, "&limit=1"];
        insert(&mut headers, RECORD_POSITION, [partition, ":", offset].concat());
        insert(&mut headers, LOCATION, location.concat());
    }
    add_warning(&mut headers, expired);
    if minimal {
        headers.insert(PREFERENCE_APPLIED, HeaderValue::from_static("return=minimal"));
        return (StatusCode::NO_CONTENT, headers).into_response();
    }
    // A topic's name needs no escaping.
    let warning = expired.map(|expired| format!(r#","warning":"{expired}""#)).unwrap_or_default();
    let body = [
        [r#"{"topic":""#, topic],
        [r#"","partition":"#, partition],
        [r#","offset":"#, offset.unwrap_or("null")],
        [r#","timestamp":"#, itoa::Buffer::new().format(timestamp_ms)],
        [&warning, "}"],
    ]
    .as_flattened()
    .concat();
    headers.insert(CONTENT_TYPE, const { HeaderValue::from_static("application/json") });
    let mut response = Response::new(body.into());
    *response.status_mut() = if stored.is_repeat { StatusCode::OK } else { StatusCode::CREATED };
    *response.headers_mut() = headers;
    response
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
        match input::read_headers(&mut record, &headers) {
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
        let full = written(None, "t", &position, None, false);
        assert_eq!(full.status(), 201);
        assert_eq!(full.headers()["record-position"], "2:7");
        assert_eq!(full.headers()["location"], "/v1/streams/t/partitions/2/records?offset=7&limit=1");
        let minimal = written(None, "t", &position, None, true);
        assert_eq!((minimal.status().as_u16(), &minimal.headers()["record-position"]), (204, &"2:7".parse().unwrap()));
        assert_eq!(minimal.headers()["preference-applied"], "return=minimal");
    }
}
