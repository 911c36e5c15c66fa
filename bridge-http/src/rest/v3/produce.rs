//! Version 3: writes a stream of records with one report each, or a batch. `record` handles a single record.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc};

use axum::{
    body::{Body, BodyDataStream},
    http::{
        Method, StatusCode,
        header::{CONTENT_ENCODING, CONTENT_TYPE, TRANSFER_ENCODING},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{
    object_splitter::ObjectSplitter,
    record::{self, Destination},
};
use crate::{
    body,
    guard::Exchange,
    memory_budget::Reservation,
    rest::{
        Dialect,
        call::{Call, JSON, json_response, parse},
        error::{RestError, code},
        routes::route,
    },
    route::Route,
    schema::{any, array, integer, object, string},
};

/// The largest batch, and the largest number of a stream's records that are in flight together.
const BATCH_RECORDS_MAX: usize = 256;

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
    let destination = Destination::of(&call).await?;
    let (body, mut splitter) = (call.take_body(), ObjectSplitter::default());
    let headers = &call.head.headers;
    let body = if headers.contains_key(TRANSFER_ENCODING) && !headers.contains_key(CONTENT_ENCODING) {
        if let Some(exchange) = call.head.extensions.get::<Arc<Exchange>>() {
            exchange.allow_long_body();
        }
        Some(body.into_data_stream())
    } else {
        splitter.push(&call.bridge.bodies.take(headers, body).await?.bytes);
        None
    };
    let mut upload = Upload { destination, body, splitter, memory: Reservation::default() };
    let first = upload.next_reports().await;
    match &first[..] {
        [] => Err(RestError::new(code::BAD_REQUEST, "the body has no record")),
        [report] if upload.is_finished() => Ok(json_response(JSON, &report.clone()?)),
        _ => {
            let rest = stream::unfold(upload, |mut upload| async {
                let reports = upload.next_reports().await;
                (!reports.is_empty()).then_some((reports, upload))
            });
            let text = stream::iter([first]).chain(rest).map(|reports| Ok::<_, Infallible>(report_lines(reports)));
            Ok(([(CONTENT_TYPE, JSON)], Body::from_stream(text)).into_response())
        }
    }
}

fn report_lines(reports: Vec<Result<Value, RestError>>) -> String {
    let reports = reports.into_iter().map(|report| report.unwrap_or_else(|error| error.to_json(Dialect::Confluent)));
    reports.map(|report| report.to_string() + "\r\n").collect()
}

/// A request body with concatenated records.
struct Upload {
    destination: Destination,
    /// The part that has not been read, or `None` after its end.
    body: Option<BodyDataStream>,
    splitter: ObjectSplitter,
    memory: Reservation,
}

impl Upload {
    fn is_finished(&self) -> bool {
        self.body.is_none() && self.splitter.buffered_bytes() == 0
    }

    /// Writes the records that have arrived, after waiting for at least one. The list is empty at the end of the body.
    async fn next_reports(&mut self) -> Vec<Result<Value, RestError>> {
        let mut records = Vec::new();
        let read = self.read(&mut records).await;
        let mut reports = self.destination.write(&records).await;
        if let Err(error) = read {
            reports.push(Err(error));
            (self.body, self.splitter) = Default::default();
        }
        reports
    }

    async fn read(&mut self, records: &mut Vec<Bytes>) -> Result<(), RestError> {
        let bytes_max = self.destination.bridge.config.body_bytes_max;
        loop {
            self.memory.resize(&self.destination.bridge.bodies.budget, self.splitter.buffered_bytes())?;
            while records.len() < BATCH_RECORDS_MAX
                && let Some(record) = self.splitter.next()?
            {
                records.push(record);
            }
            if !records.is_empty() || self.is_finished() {
                return Ok(());
            }
            if self.splitter.buffered_bytes() > bytes_max {
                return Err(body::too_large(bytes_max).into());
            }
            let Some(body) = &mut self.body else {
                return Err(RestError::new(code::BAD_REQUEST, "the body ends inside a JSON object"));
            };
            match body.next().await {
                Some(piece) => self.splitter.push(&piece.map_err(|error| body::failed(&error))?),
                None => self.body = None,
            }
        }
    }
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
    RestError::check_whole_request(&reports)?;
    let (mut successes, mut failures) = (Vec::new(), Vec::new());
    for (id, report) in ids.into_iter().zip(reports) {
        let (list, mut entry) = match report {
            Ok(report) => (&mut successes, report),
            Err(error) => (&mut failures, error.to_json(Dialect::Confluent)),
        };
        entry["id"] = id.into();
        list.push(entry);
    }
    let body = json!({"successes": successes, "failures": failures});
    Ok((StatusCode::MULTI_STATUS, json_response(JSON, &body)).into_response())
}
