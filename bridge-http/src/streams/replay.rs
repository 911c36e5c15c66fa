//! The routes that replay a topic or one partition, page by page. The bridge keeps no state between requests; each
//! response says where to continue. `events` serves the same routes as event streams.

use std::{pin::pin, time::Duration};

use axum::{
    body::Body,
    extract::{Path, Request, State},
    http::{HeaderMap, HeaderValue, Method},
    response::Response,
};
use serde::Deserialize;
use tidemark_client::{Event, Missed, Next};
use tidemark_gateway::Reading;
use tidemark_query::RecordFilter;
use tokio::time::Instant;

use super::{events, page::Page, read_params::ReadParams, selection, start};
use crate::{
    bridge::{Bridge, metrics::GaugeGuard, missed, poll_deadline::PollDeadline, route::Route},
    http::{
        error::{Kind, Problem},
        headers::{HIGH_WATERMARK, LOG_START_OFFSET, NEXT_CURSOR, NEXT_OFFSET, RECORDS_UNREADABLE},
        media_type::Charset,
        path,
        preferences::Format,
        schema::{any, array, bytes, nullable, object, one_of, string, unsigned},
    },
    records::json_body,
};

/// A page ends when its filter has looked at this many bytes, even if nothing has matched.
const SCANNED_BYTES_MAX: usize = 16 << 20;
/// What a record counts beside its key and value.
const RECORD_BYTES: usize = 32;

/// The filter of a page.
struct Filtering {
    filter: Option<Box<RecordFilter>>,
    scanned_bytes: usize,
}

pub(crate) fn routes() -> Vec<Route> {
    let chosen =
        |route: Route| route.query("partitions", string(), "Reads only these partitions, such as `0-499,700`.");
    let topic = Route::new(Method::GET, "/v1/streams/{topic}/records", "replayStream", replay_topic)
        .summary("Returns records of all partitions, oldest first.");
    let posted = Route::new(Method::POST, "/v1/streams/{topic}/records:read", "readStream", replay_posted)
        .summary("Returns records of all partitions. The cursors travel in the bodies, so they may have any length.")
        .body("application/json", object(&[("cursor?", nullable(string()))]));
    let partition = Route::new(
        Method::GET,
        "/v1/streams/{topic}/partitions/{partition}/records",
        "replayPartition",
        replay_partition,
    )
    .summary("Returns records of one partition.");
    [chosen(topic), chosen(posted), partition].map(describe_replay).into()
}

/// Adds the parameters and responses that all replay routes have.
fn describe_replay(route: Route) -> Route {
    selection::describe(route)
        .query("from", string(), "Begins at `earliest`, `latest`, an offset, a date, or a time ago such as `-1h`.")
        .query("offset", string(), "Begins at an offset, at `earliest` or at `latest`.")
        .query("timestamp", string(), "Begins at a time: milliseconds since 1970, or RFC 3339.")
        .query("tail", unsigned(), "Begins this many offsets before the end.")
        .query("cursor", string(), "Continues after an earlier response.")
        .query("limit", unsigned(), "The largest number of records.")
        .query("max_bytes", unsigned(), "The largest response. The first record is always complete.")
        .query("max_wait", unsigned(), "Milliseconds to wait for new records.")
        .query("isolation", one_of(&["read_uncommitted", "read_committed"]), "The isolation level.")
        .query("format", one_of(&["json", "text", "base64"]), "The encoding of keys and values in JSON.")
        .query(
            "timestamps",
            one_of(&["record", "payload"]),
            "With `payload`, a record gets the time that its topic names as its timestamp.",
        )
        .query("key", string(), "Restricts an event stream to the records with this key.")
        .query("missed", one_of(&["fail", "continue"]), "Whether records that cannot be read are an error or a report.")
        .header("If-None-Match", string(), "The `ETag` of an earlier response.")
        .header("Last-Event-ID", string(), "Continues an event stream after this event.")
        .response(200, "application/json", object(&[("records", array(any()))]))
        .response(200, "application/x-ndjson", string())
        .response(200, "application/octet-stream", bytes())
        .response(200, "text/event-stream", string())
        .response(200, "application/cbor", bytes())
        .response(200, "application/cbor-seq", bytes())
        .status(304, "The records have not changed.")
        .status(204, "No record arrived in time.")
}

async fn replay_topic(
    State(bridge): State<Bridge>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    replay(ReadParams::parse(&bridge, (topic, None), &request, None)?, bridge, request).await
}

async fn replay_partition(
    State(bridge): State<Bridge>,
    Path((topic, partition)): Path<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let partition = Some(path::partition(&partition)?);
    replay(ReadParams::parse(&bridge, (topic, partition), &request, None)?, bridge, request).await
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Posted {
    cursor: Option<String>,
}

pub(super) async fn posted_cursor(bridge: &Bridge, headers: &HeaderMap, body: Body) -> Result<Option<String>, Problem> {
    let body = bridge.bodies().take(headers, body).await?;
    let posted = match body.bytes.trim_ascii() {
        [] => Posted::default(),
        _ => serde_json::from_slice(&json_body::text(&body.bytes, Charset::Utf8)?).map_err(|_| {
            Problem::new(
                Kind::InvalidBody,
                r#"the body must be {"cursor":"…"} or {}; other parameters go into the URL"#,
            )
        })?,
    };
    Ok(posted.cursor)
}

async fn replay_posted(
    State(bridge): State<Bridge>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let cursor = posted_cursor(&bridge, &head.headers, body).await?;
    let request = Request::from_parts(head, Body::empty());
    let params = ReadParams::parse(&bridge, (topic, None), &request, cursor.as_deref())?;
    drop(cursor);
    replay(params, bridge, request).await
}

async fn replay(params: ReadParams, bridge: Bridge, request: Request) -> Result<Response, Problem> {
    let deadline = PollDeadline::new(&bridge, &request, params.wait);
    drop(request);
    let is_stream = params.format == Format::Events;
    let mut filter = match &params.selection {
        Some(selection) => Box::pin(selection.filter(&bridge, &params.topic, is_stream)).await?,
        None => None,
    };
    filter.iter_mut().filter(|_| params.stamps_times).for_each(|filter| filter.stamp_times());
    let mut reading = start::open(&bridge, &params, filter.as_deref()).await?;
    if is_stream {
        return events::follow(bridge, params, (reading, filter)).await;
    }
    let mut filtering = Filtering { filter, scanned_bytes: 0 };
    let (mut ended, mut is_last, mut missed) = (pin!(deadline.ended()), false, Vec::new());
    loop {
        missed.extend(start::pass(&mut reading, &params).await?);
        let page = fill(&params, &mut reading, &mut filtering).await?;
        let left = deadline.left();
        if page.records > 0 || is_last || left.is_zero() || filtering.scanned_bytes >= SCANNED_BYTES_MAX {
            let mut response = respond(&bridge, &params, reading, page, &missed).await?;
            response
                .headers_mut()
                .extend(filtering.filter.map(|filter| (RECORDS_UNREADABLE, filter.failures().into())));
            return Ok(response);
        }
        let _waiting = GaugeGuard::new(&bridge.counters.readers_waiting);
        tokio::select! {
            waited = reading.wait(left) => waited?,
            () = &mut ended => is_last = true,
        }
    }
}

/// Adds records up to the limits. The page ends before missed records and before an error, which the next read reports.
async fn fill<'a>(
    params: &'a ReadParams,
    reading: &mut Reading,
    filtering: &mut Filtering,
) -> Result<Page<'a>, Problem> {
    /// The broker skips other keys and times unseen, so the bytes do not limit such a search.
    const SKIPPING_MAX: Duration = Duration::from_secs(2);
    let skips = |filter: &RecordFilter| filter.wanted_keys().is_some() || filter.query().wanted_records(None).is_some();
    let skips_until = filtering.filter.as_deref().is_some_and(skips).then(|| Instant::now() + SKIPPING_MAX);
    let mut page = Page::open(params);
    while !page.is_full() && filtering.scanned_bytes < SCANNED_BYTES_MAX {
        match reading.peek((page.records > 0).then(|| page.bytes())).await {
            Ok(Next::Record) => {}
            Err(error) if page.records == 0 => return Err(error.into()),
            _ => break,
        }
        let Some(Event::Record(partition, record)) = reading.reader.take() else { continue };
        match &mut filtering.filter {
            Some(filter) => {
                let bytes = [&record.key, &record.value].into_iter().flatten().map(|bytes| bytes.len());
                filtering.scanned_bytes += RECORD_BYTES + bytes.sum::<usize>();
                if skips_until.is_some_and(|until| until <= Instant::now()) {
                    filtering.scanned_bytes = SCANNED_BYTES_MAX;
                }
                filter
                    .rows(&params.topic, partition, record)
                    .await?
                    .iter()
                    .try_for_each(|row| page.add(partition, row))?;
            }
            None => page.add(partition, &record)?,
        }
    }
    Ok(page)
}

async fn respond(
    bridge: &Bridge,
    params: &ReadParams,
    reading: Reading,
    page: Page<'_>,
    missed: &[Missed],
) -> Result<Response, Problem> {
    let (reader, reservation) = reading.into_parts();
    let (cursor, is_up_to_date) = (reader.cursor(), reader.peek() == Next::CaughtUp);
    let (mut headers, mut members) = (HeaderMap::new(), Vec::new());
    if let Some(partition) = params.partition {
        let bounds = reader.log_bounds(partition);
        for (header, member, value) in [
            (NEXT_OFFSET, "next_offset", cursor.position(partition).map(|position| position.offset)),
            (HIGH_WATERMARK, "high_watermark", bounds.map(|bounds| bounds.high_watermark)),
            (LOG_START_OFFSET, "log_start_offset", bounds.map(|bounds| bounds.log_start_offset)),
        ] {
            headers.insert(header, value.unwrap_or(-1).into());
            members.push((member, value.unwrap_or(-1).into()));
        }
    }
    drop(reader);
    let cursor = params.cursor_text(&cursor)?;
    // Proxies have little room for the headers of a response.
    if !(params.is_posted && page.has_members()) {
        headers.extend(HeaderValue::try_from(&cursor).map(|cursor| (NEXT_CURSOR, cursor)));
    }
    members.push(("next_cursor", cursor.into()));
    if !missed.is_empty() {
        missed::add_header(&mut headers, missed);
        members.push(("missed", missed.iter().map(missed::to_json).collect()));
    }
    page.response(bridge, reservation, headers, &members, is_up_to_date).await
}
