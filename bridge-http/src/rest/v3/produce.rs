//! Version 3: the routes that write records. `record` handles a single record, and `stream` concatenated ones.

use std::collections::BTreeSet;

use axum::{
    http::{
        Method, StatusCode,
        header::{CONTENT_ENCODING, TRANSFER_ENCODING},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{json, value::RawValue};

use super::{
    record::{self, Destination},
    stream::RecordStream,
};
use crate::{
    bridge::route::Route,
    config::Dialect,
    http::{
        headers::add_warning,
        schema::{any, array, integer, object, string},
    },
    records::splitter::Splitter,
    rest::{
        call::{Call, JSON, json_response, parse},
        error::{RestError, code},
        record_writer::count,
        routes::route,
    },
    upload::{self, Tally},
};

/// The largest batch, and the largest number of a stream's records that are in flight together.
pub(super) const BATCH_RECORDS_MAX: usize = 256;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        route(Method::POST, "/v3/clusters/{cluster}/topics/{topic}/records", "produceV3", produce)
            .summary("Writes one record or several concatenated ones, and returns a report for each.")
            .body(JSON, record::schema(&[]))
            .response(
                200,
                JSON,
                object(&[("error_code", integer()), ("partition_id?", integer()), ("offset?", integer())]),
            ),
        route(Method::POST, "/v3/clusters/{cluster}/topics/{topic}/records:batch", "produceBatchV3", produce_batch)
            .summary("Writes a batch of records.")
            .body(JSON, object(&[("entries", array(record::schema(&[("id", string())])))]))
            .response(207, JSON, object(&[("successes", array(any())), ("failures", array(any()))])),
    ]
}

async fn produce(mut call: Call) -> Result<Response, RestError> {
    let (destination, body) = (Destination::of(&call).await?, call.take_body());
    let headers = &call.head.headers;
    if headers.contains_key(TRANSFER_ENCODING) && !headers.contains_key(CONTENT_ENCODING) {
        let stream = RecordStream::new(destination, Some(body), &[]);
        return Ok(upload::run(call.bridge, &call.head, stream).await);
    }
    let body = call.bridge.bodies().take(headers, body).await?;
    let Some(record) = only_record(&body.bytes) else {
        let stream = RecordStream::new(destination, None, &body.bytes);
        drop(body);
        return Ok(upload::run(call.bridge, &call.head, stream).await);
    };
    let report = destination.write(&[record]).await.pop();
    let (report, expired) = report.ok_or_else(|| RestError::new(code::INTERNAL, "the record has no report"))??;
    let mut response = json_response(JSON, &report);
    add_warning(response.headers_mut(), expired);
    Ok(response)
}

fn only_record(body: &[u8]) -> Option<Bytes> {
    let mut splitter = Splitter::of_objects();
    splitter.push(body);
    let record = splitter.next_object().ok()??;
    (matches!(splitter.next_object(), Ok(None)) && splitter.buffered_bytes() == 0).then_some(record)
}

#[derive(Deserialize)]
struct BatchRequest<'a> {
    #[serde(borrow)]
    entries: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct EntryId {
    id: String,
}

async fn produce_batch(mut call: Call) -> Result<Response, RestError> {
    let body = call.read_json().await?;
    let destination = Destination::of(&call).await?;
    let BatchRequest { entries } = parse(&body.bytes)?;
    if !(1..=BATCH_RECORDS_MAX).contains(&entries.len()) {
        return Err(RestError::new(code::INVALID_BATCH, format!("a batch must have 1 to {BATCH_RECORDS_MAX} entries")));
    }
    let records: Vec<_> = entries.iter().map(|entry| body.bytes.slice_ref(entry.get().as_bytes())).collect();
    let ids = records.iter().map(|json| parse(json).map(|EntryId { id }| id)).collect::<Result<Vec<_>, _>>()?;
    if BTreeSet::from_iter(&ids).len() < ids.len() {
        return Err(RestError::new(code::INVALID_BATCH, "the entries of a batch must have different ids"));
    }
    let reports = destination.write(&records).await;
    let mut tally = Tally::default();
    let failure = count(&mut tally, &reports).cloned();
    let (mut successes, mut failures) = (Vec::new(), Vec::new());
    for (id, report) in ids.into_iter().zip(reports) {
        let (list, mut entry) = match report {
            Ok((report, _)) => (&mut successes, report),
            Err(error) => (&mut failures, error.to_json(Dialect::Confluent)),
        };
        entry["id"] = id.into();
        list.push(entry);
    }
    let body = json!({"successes": successes, "failures": failures});
    if let Some(error) = failure {
        return Err(error.of_request(&tally, body));
    }
    let mut response = (StatusCode::MULTI_STATUS, json_response(JSON, &body)).into_response();
    tally.add_headers(response.headers_mut());
    Ok(response)
}
