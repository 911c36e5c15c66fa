//! HEAD describes a stream, and GET reads it at once or as a long poll. `events` handles `live=sse`.

use std::time::Duration;

use axum::{
    extract::{Path, Request, State},
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH},
    },
    response::{IntoResponse, Response},
};
use tidemark_client::admin::OffsetSpec;
use tokio::time::sleep;

use super::{
    chunk::{Chunk, offset_in},
    content, events,
    protocol::{self, TRUE, next_cursor, position_headers, status_headers},
    state::{Expiry, Status},
    stream::{Snapshot, Stream, fetch, not_found},
};
use crate::{
    bridge::{Bridge, missed, poll_deadline::PollDeadline},
    http::{
        coding,
        error::Problem,
        etag, preferences,
        query::{Query, invalid},
    },
};

const PARAMETERS: [&str; 3] = ["offset", "live", "cursor"];
const LONG_POLL_WAIT: Duration = Duration::from_secs(20);
/// The pause after an empty fetch, in case the broker did not wait.
const EMPTY_FETCH_PAUSE: Duration = Duration::from_millis(20);
const RESPONSE_BYTES: usize = 256 * 1024;

pub(super) async fn describe(State(bridge): State<Bridge>, Path(name): Path<String>) -> Result<HeaderMap, Problem> {
    let topic = protocol::topic_of(&name)?;
    let stream = Stream::open(&bridge, &topic).await?;
    Ok(status_headers(stream.id, &stream.live_status()?))
}

pub(super) async fn read(
    State(bridge): State<Bridge>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let query = known_parameters(request.uri().query().unwrap_or_default())?;
    let (live, cursor) = (query.text("live"), query.text("cursor").and_then(|cursor| cursor.parse().ok()));
    let wait = preferences::wait(request.headers()).unwrap_or(LONG_POLL_WAIT).min(bridge.config.wait_max);
    let deadline = PollDeadline::new(&bridge, &request, wait);
    let (head, _) = request.into_parts();
    let mut stream = open_and_renew(&bridge, &protocol::topic_of(&name)?).await?;
    let offset = start_offset(&bridge, &stream, &query).await?;
    match live {
        None => {}
        Some("sse") => return events::follow(bridge, stream, offset, cursor).await,
        Some("long-poll") => {
            while offset == stream.status.tail() && !stream.status.closed && !deadline.left().is_zero() {
                tokio::select! {
                    next = wait_for_change(&bridge, &stream, deadline.left()) => stream = next?,
                    () = deadline.ended() => break,
                }
            }
        }
        Some(other) => return Err(invalid(format!("live must be long-poll or sse, not {other:?}"))),
    }
    let Status { closed, settings, .. } = &stream.status;
    let chunk = Chunk::read(&bridge, &stream, offset, RESPONSE_BYTES).await?;
    let is_up_to_date = chunk.next_offset == stream.status.tail();
    let mut headers = position_headers(stream.id, chunk.next_offset, is_up_to_date && *closed);
    missed::add_header(&mut headers, chunk.missed.as_slice());
    if is_up_to_date {
        headers.insert("stream-up-to-date", TRUE);
    }
    if live.is_some() {
        headers.insert("stream-cursor", next_cursor(cursor, bridge.now_ms()).into());
        if chunk.messages.is_empty() {
            return Ok((StatusCode::NO_CONTENT, headers).into_response());
        }
    }
    if query.text("offset") != Some("now") {
        let end = if !is_up_to_date {
            "more"
        } else if *closed {
            "closed"
        } else {
            "open"
        };
        let tag = format!("\"{}:{offset}:{}:{end}\"", stream.id.simple(), chunk.next_offset);
        let caching = if is_up_to_date { "private, no-cache" } else { "private, max-age=60" };
        headers.insert(CACHE_CONTROL, HeaderValue::from_static(caching));
        headers.insert(ETAG, protocol::value(&tag));
        if etag::is_listed(&head.headers, IF_NONE_MATCH, tag.trim_matches('"')) {
            return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
        }
    }
    headers.insert(CONTENT_TYPE, protocol::value(&settings.content_type));
    let body = content::join(&settings.content_type, &chunk.messages);
    let body = coding::encode(coding::accepted(&head.headers), &mut headers, body).await;
    Ok((headers, chunk.reservation.hold(&bridge.responses(), body)?).into_response())
}

/// Unlike the bridge's own routes, this protocol ignores unknown parameters: its extensions add some.
fn known_parameters(query: &str) -> Result<Query, Problem> {
    Query::parse_known(Some(query), &PARAMETERS)
}

async fn start_offset(bridge: &Bridge, stream: &Snapshot, query: &Query) -> Result<i64, Problem> {
    let tail = stream.status.tail();
    match query.text("offset") {
        None if query.text("live").is_some() => Err(invalid("a live read needs an offset, such as -1 or now".into())),
        None | Some("-1") => {
            // An operator may have deleted old records.
            let log_start = bridge.session.client.list_offset(&stream.topic, 0, OffsetSpec::Earliest).await?.offset;
            Ok(log_start.filter(|start| *start > 0).map_or(0, |start| tail.min(stream.status.base() + start)))
        }
        Some("now") => Ok(tail),
        Some(text) => Some(offset_in(bridge, stream, text).await?)
            .filter(|offset| *offset <= tail)
            .ok_or_else(|| invalid(format!("offset {text} is beyond the end of the stream"))),
    }
}

/// Opens a stream for reading, and restarts its time to live.
async fn open_and_renew(bridge: &Bridge, topic: &str) -> Result<Snapshot, Problem> {
    let mut stream = Stream::open(bridge, topic).await?;
    let (status, used_ms) = (stream.live_status()?, bridge.now_ms());
    // The read continues if the write fails, for example because the principal may only read.
    if status.needs_renewal(used_ms)
        && let Err(problem) = stream.write(&[], Status { used_ms, ..status }, None).await
    {
        tracing::debug!(topic, ?problem, "a read could not restart the stream's time to live");
    }
    stream.into_snapshot()
}

/// Waits until the stream's log grows, at most for `wait`, and returns a new snapshot.
pub(super) async fn wait_for_change(bridge: &Bridge, stream: &Snapshot, wait: Duration) -> Result<Snapshot, Problem> {
    // A waiting reader keeps the stream from expiring.
    let wait = match stream.status.settings.expiry {
        Some(Expiry::IdleSeconds(seconds)) => wait.min(Duration::from_secs(seconds.unsigned_abs()) / 2),
        _ => wait,
    };
    if fetch(bridge, &stream.topic, stream.log_end, wait).await?.is_empty() {
        sleep(EMPTY_FETCH_PAUSE).await;
    }
    Some(open_and_renew(bridge, &stream.topic).await?).filter(|next| next.id == stream.id).ok_or_else(not_found)
}
