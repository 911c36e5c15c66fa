//! Version 3: one record of a produce request, and its delivery report.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use tidemark_client::ProducerRecord;
use tidemark_gateway::Expired;

use super::cluster::Cluster;
use crate::{
    http::schema::{any, array, nullable, object, one_of, string, unsigned},
    rest::{
        call::{Call, parse},
        embedded_format::{EmbeddedFormat, needs_schema_registry},
        error::{RestError, code},
        produce::{HeaderRequest, decode_timestamp},
        record_writer::{Outcome, RecordWriter},
    },
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordRequest<'a> {
    /// The id of an entry in a batch, which `produce` reads.
    #[serde(rename = "id")]
    _id: Option<&'a RawValue>,
    partition_id: Option<i32>,
    #[serde(borrow)]
    headers: Option<Vec<HeaderRequest<'a>>>,
    key: Option<Data<'a>>,
    value: Option<Data<'a>>,
    timestamp: Option<&'a RawValue>,
}

/// A key or a value.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Data<'a> {
    #[serde(rename = "type")]
    format: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    #[serde(alias = "schema_id", alias = "schema_version")]
    schema: Option<&'a RawValue>,
}

pub(super) fn schema(more_members: &[(&str, Value)]) -> Value {
    let data = || object(&[("type?", one_of(&["BINARY", "JSON", "STRING"])), ("data?", any())]);
    let headers = array(object(&[("name", string()), ("value?", nullable(string()))]));
    let members = [
        ("partition_id?", unsigned()),
        ("headers?", headers),
        ("key?", data()),
        ("value?", data()),
        ("timestamp?", string()),
    ];
    object(&[more_members, &members].concat())
}

/// The report of a stored record with its warning, or the reason why it is not stored.
pub(super) type Report = Result<(Value, Option<Expired>), RestError>;

/// The topic that a request writes to.
pub(super) struct Destination {
    pub(super) writer: RecordWriter,
    cluster_id: String,
}

impl Destination {
    pub(super) async fn of(call: &Call) -> Result<Self, RestError> {
        Ok(Self { cluster_id: Cluster::of(call).await?.id, writer: RecordWriter::of(call)? })
    }

    /// Writes records in order, and returns a report for each.
    pub(super) async fn write(&self, records: &[Bytes]) -> Vec<Report> {
        let report = json!({"error_code": 200, "cluster_id": self.cluster_id, "topic_name": self.writer.topic});
        let mut reports = vec![report; records.len()];
        let records = records.iter().zip(&mut reports).map(|(json, report)| self.decode(json, report)).collect();
        let outcomes = self.writer.write(records).await;
        reports.into_iter().zip(outcomes).map(|(report, outcome)| complete_report(report, outcome)).collect()
    }

    fn decode(&self, json: &[u8], report: &mut Value) -> Result<ProducerRecord, RestError> {
        let request: RecordRequest = parse(json)?;
        Ok(ProducerRecord {
            topic: self.writer.topic.clone(),
            partition: request.partition_id,
            key: decode("key", request.key, report)?,
            value: decode("value", request.value, report)?,
            headers: request.headers.into_iter().flatten().map(HeaderRequest::decode).collect::<Result<_, _>>()?,
            timestamp_ms: request.timestamp.map(|json| decode_timestamp(json.get().trim_matches('"'))).transpose()?,
        })
    }
}

/// Decodes a key or a value, and adds its type and size to the report.
fn decode(member: &str, data: Option<Data<'_>>, report: &mut Value) -> Result<Option<Bytes>, RestError> {
    let Some(Data { format, data, schema }) = data else { return Ok(None) };
    if schema.is_some() {
        return Err(needs_schema_registry());
    }
    let format = format.as_deref().unwrap_or("JSON");
    let bytes = EmbeddedFormat::from_name(format, code::BAD_REQUEST)?.decode(member, data)?;
    report[member] = json!({"type": format.to_ascii_uppercase(), "size": bytes.as_ref().map_or(0, Bytes::len)});
    Ok(bytes)
}

fn complete_report(mut report: Value, outcome: Outcome) -> Report {
    let (position, expired) = outcome?;
    report["partition_id"] = position.partition.into();
    report["offset"] = position.offset.into();
    report["timestamp"] =
        jiff::Timestamp::from_millisecond(position.timestamp_ms).ok().map(|time| time.to_string()).into();
    if let Some(expired) = expired {
        report["message"] = expired.to_string().into();
    }
    Ok((report, expired))
}
