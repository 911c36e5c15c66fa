//! GET with `live=sse`: `data` events carry messages, and a `control` event after each says where to continue.

use std::{future::ready, time::Duration};

use axum::{
    http::{
        HeaderValue,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{once, unfold},
};
use serde_json::json;
use tidemark_client::Missed;
use tokio::time::Instant;

use super::{
    chunk::Chunk,
    content,
    protocol::{format_offset, next_cursor},
    read::wait_for_change,
    stream::Snapshot,
};
use crate::{
    bridge::{Bridge, missed},
    http::piecewise,
    http::{error::Problem, headers::X_ACCEL_BUFFERING},
};

/// The protocol asks servers to end a response after about a minute. Clients reconnect by themselves.
const RESPONSE_DURATION: Duration = Duration::from_secs(60);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
const EVENT_BYTES: usize = 32 * 1024;

/// Reads the first messages before it responds, because only the status can tell a client that they are gone.
pub(super) async fn follow(
    bridge: Bridge,
    stream: Snapshot,
    offset: i64,
    cursor: Option<i64>,
) -> Result<Response, Problem> {
    let is_text = content::is_text(&stream.status.settings.content_type);
    let deadline = Instant::now() + RESPONSE_DURATION;
    let cursor = next_cursor(cursor, bridge.now_ms());
    let mut reader = Reader { bridge, stream, offset, cursor, is_up_to_date: false, missed: None };
    let (first, missed) = (reader.next_events().await?, reader.missed.take());
    let events = unfold(reader, move |mut reader| async move {
        if reader.is_up_to_date && reader.stream.status.closed || Instant::now() >= deadline {
            return None;
        }
        let bridge = reader.bridge.clone();
        // An error ends the response. The client gets its status when it reconnects.
        let events = tokio::select! {
            events = reader.next_events() => events.ok()?,
            () = bridge.stopped() => return None,
        };
        Some((events, reader))
    });
    let headers = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-cache"), (X_ACCEL_BUFFERING, "no")];
    let mut response = (headers, piecewise::body(once(ready(first)).chain(events))).into_response();
    missed::add_header(response.headers_mut(), missed.as_slice());
    if !is_text {
        response.headers_mut().insert("stream-sse-data-encoding", HeaderValue::from_static("base64"));
    }
    Ok(response)
}

struct Reader {
    bridge: Bridge,
    stream: Snapshot,
    offset: i64,
    cursor: i64,
    /// Whether the last control event said that the client has everything.
    is_up_to_date: bool,
    missed: Option<Missed>,
}

impl Reader {
    async fn next_events(&mut self) -> Result<Bytes, Problem> {
        if self.is_up_to_date {
            self.stream = wait_for_change(&self.bridge, &self.stream, KEEP_ALIVE_INTERVAL).await?;
        }
        let chunk = Chunk::read(&self.bridge, &self.stream, self.offset, EVENT_BYTES).await?;
        let status = &self.stream.status;
        self.missed = chunk.missed;
        (self.offset, self.is_up_to_date) = (chunk.next_offset, chunk.next_offset >= status.tail());
        let mut events = String::new();
        if !chunk.messages.is_empty() {
            let content_type = &status.settings.content_type;
            let data = content::join(content_type, &chunk.messages);
            let text = if content::is_text(content_type) {
                String::from_utf8_lossy(&data)
            } else {
                STANDARD.encode(&data).into()
            };
            write_event(&mut events, "data", &text);
        }
        let mut control = json!({"streamNextOffset": format_offset(self.stream.id, self.offset)});
        if self.is_up_to_date && status.closed {
            control["streamClosed"] = true.into();
        } else {
            control["streamCursor"] = self.cursor.to_string().into();
        }
        if self.is_up_to_date {
            control["upToDate"] = true.into();
        }
        write_event(&mut events, "control", &control.to_string());
        Ok(chunk.reservation.hold(&self.bridge.responses(), events.into_bytes())?)
    }
}

/// Gives every line its own `data:` field, so that a message cannot end its event or begin another one.
fn write_event(events: &mut String, name: &str, text: &str) {
    events.extend(["event: ", name, "\n"]);
    for line in text.split("\r\n").flat_map(|part| part.split(['\r', '\n'])) {
        // Clients remove one space after the colon.
        events.extend([if line.starts_with(' ') { "data: " } else { "data:" }, line, "\n"]);
    }
    events.push('\n');
}
