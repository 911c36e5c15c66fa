//! Version 2: `POST /topics/{topic}` and `POST /topics/{topic}/partitions/{partition}` write a list of records.

use axum::{http::Method, response::Response};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json, value::RawValue};
use tidemark_client::{Header, ProducerRecord};

use super::{
    call::{Call, V2_JSON, json_response, no_content, parse},
    embedded_format::EmbeddedFormat,
    error::{RestError, code},
    record_writer::{Outcome, RecordWriter, count},
    routes::route,
};
use crate::{
    bridge::route::Route,
    config::Dialect,
    http::{
        schema::{any, array, boolean, integer, nullable, object, string, unsigned},
        timestamp,
    },
    upload::Tally,
};

/// The largest number of records in a request. It bounds the memory for a body full of tiny records.
const RECORDS_MAX: usize = 10_000;

pub(super) fn routes() -> Vec<Route> {
    let to_topic = route(Method::POST, "/topics/{topic}", "send", produce).summary("Writes records to a topic.");
    let to_partition = route(Method::POST, "/topics/{topic}/partitions/{partition}", "sendToPartition", produce)
        .summary("Writes records to a partition.");
    vec![describe(to_topic), describe(to_partition)]
}

fn describe(mut route: Route) -> Route {
    for format in EmbeddedFormat::ALL {
        let data = if format == EmbeddedFormat::Json { any() } else { nullable(string()) };
        let headers = array(object(&[("key", string()), ("value?", nullable(string()))]));
        let record = object(&[
            ("key?", data.clone()),
            ("value", data),
            ("partition?", unsigned()),
            ("timestamp?", unsigned()),
            ("headers?", headers),
        ]);
        route = route.body(format.media_type(), object(&[("records", array(record))]));
    }
    let number = || nullable(integer());
    let result = object(&[("partition?", number()), ("offset?", number()), ("error_code?", number())]);
    route
        .query("async", boolean(), "Responds without a body if all records are written.")
        .response(200, V2_JSON, object(&[("offsets", array(result))]))
        .status(204, "The records of an asynchronous request are written.")
}

#[derive(Deserialize)]
struct ProduceRequest<'a> {
    #[serde(borrow)]
    records: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordRequest<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "keep_null")]
    value: Option<&'a RawValue>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    #[serde(borrow)]
    headers: Option<Vec<HeaderRequest<'a>>>,
}

/// A record header. Version 2 calls its name `key`, and version 3 calls it `name`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HeaderRequest<'a> {
    #[serde(alias = "name")]
    key: String,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
}

impl HeaderRequest<'_> {
    pub(super) fn decode(self) -> Result<Header, RestError> {
        Ok(Header { name: self.key.into(), value: EmbeddedFormat::Binary.decode("value of a header", self.value)? })
    }
}

/// Distinguishes `null` from a missing member.
fn keep_null<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Option<&'a RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

async fn produce(mut call: Call) -> Result<Response, RestError> {
    let body = call.read_json().await?;
    let is_async = call.query(&["async"])?.text("async").map_or(Ok(false), |text| text.to_ascii_lowercase().parse());
    let is_async = is_async.map_err(|_| RestError::new(code::BAD_REQUEST, "async must be true or false"))?;
    let records = decode_records(&call, &body.bytes)?;
    let outcomes = RecordWriter::of(&call)?.write(records.into_iter().map(Ok).collect()).await;
    let (dialect, mut tally) = (call.dialect(), Tally::default());
    let failure = match count(&mut tally, &outcomes) {
        // The sender of an asynchronous request reads only the status.
        None if is_async => outcomes.iter().find_map(|outcome| outcome.as_ref().err()),
        // Strimzi's clients look for an unknown topic or partition in the entries.
        Some(error) if !is_async && dialect == Dialect::Strimzi && error.status() == 404 => None,
        failure => failure,
    };
    let mut response = match failure {
        Some(error) => return Err(error.clone().of_request(&tally, results(dialect, &outcomes))),
        None if is_async => no_content(),
        None => json_response(V2_JSON, &results(dialect, &outcomes)),
    };
    tally.add_headers(response.headers_mut());
    Ok(response)
}

/// Decodes all records before any is written, so that an invalid request has no effect.
fn decode_records(call: &Call, body: &[u8]) -> Result<Vec<ProducerRecord>, RestError> {
    let format = EmbeddedFormat::of_request(&call.head.headers, call.dialect())?;
    let topic = call.topic()?;
    let path_partition = if call.parameter("partition").is_empty() { None } else { Some(call.partition()?) };
    let ProduceRequest { records } = parse(body)?;
    if records.is_empty() {
        return Err(RestError::new(code::UNPROCESSABLE, "the list of records is empty"));
    }
    if records.len() > RECORDS_MAX {
        return Err(RestError::new(code::TOO_LARGE, format!("a request can have at most {RECORDS_MAX} records")));
    }
    let decode = |json: &RawValue| {
        let request: RecordRequest = parse(json.get().as_bytes())?;
        if call.dialect() == Dialect::Strimzi {
            if request.value.is_none() {
                return Err(RestError::new(code::BAD_REQUEST, "the value is missing; use null for a tombstone"));
            }
            if path_partition.is_some() && request.partition.is_some() {
                return Err(RestError::new(code::UNPROCESSABLE, "both the path and the record name a partition"));
            }
        }
        Ok(ProducerRecord {
            topic: topic.to_owned(),
            partition: path_partition.or(request.partition),
            key: format.decode("key", request.key)?,
            value: format.decode("value", request.value)?,
            headers: request.headers.into_iter().flatten().map(HeaderRequest::decode).collect::<Result<_, _>>()?,
            timestamp_ms: request.timestamp.map(|number| decode_timestamp(&number.to_string())).transpose()?,
        })
    };
    let locate = |index, error: RestError| RestError::new(error.code, format!("records[{index}]: {}", error.message));
    records.into_iter().enumerate().map(|(index, json)| decode(json).map_err(|error| locate(index, error))).collect()
}

pub(super) fn decode_timestamp(text: &str) -> Result<i64, RestError> {
    timestamp::for_record(text).map_err(|cause| RestError::new(code::INVALID_PAYLOAD, format!("timestamp: {cause}")))
}

fn results(dialect: Dialect, outcomes: &[Outcome]) -> Value {
    let entry = |outcome: &Outcome| match (dialect, outcome) {
        (Dialect::Strimzi, Ok((position, _))) => json!({"partition": position.partition, "offset": position.offset}),
        (Dialect::Strimzi, Err(error)) => error.to_json(dialect),
        (Dialect::Confluent, Ok((position, _))) => {
            json!({"partition": position.partition, "offset": position.offset, "error_code": null, "error": null})
        }
        (Dialect::Confluent, Err(error)) => {
            let code = match error.status() {
                401 | 403 => error.code,
                429 | 503 | 507 => code::RETRIABLE_KAFKA_ERROR,
                _ => code::KAFKA_ERROR,
            };
            json!({"partition": null, "offset": null, "error_code": code, "error": error.message})
        }
    };
    let mut body = json!({});
    body["offsets"] = outcomes.iter().map(entry).collect();
    if dialect == Dialect::Confluent {
        body["key_schema_id"] = Value::Null;
        body["value_schema_id"] = Value::Null;
    }
    body
}
