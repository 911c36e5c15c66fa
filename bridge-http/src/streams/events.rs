//! Sends records as server-sent events: first the stored ones, and then each new one when it is committed. With the id
//! of an event, a client can resume at any bridge.

use std::{future::ready, time::Duration};

use axum::{
    http::{
        HeaderValue,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tidemark_client::{Event, Missed, Next};
use tidemark_gateway::{Reading, ReadingError};
use tidemark_query::RecordFilter;
use tokio::time::{Instant, sleep_until};

use super::{read_params::ReadParams, start};
use crate::{
    bridge::{
        Bridge,
        metrics::{GaugeGuard, add},
        missed,
    },
    http::{error::Problem, headers::X_ACCEL_BUFFERING, piecewise},
    records::format,
};

/// Sent first: how long a browser waits before it connects again.
const RETRY: &str = "retry: 1000\n";
/// A comment, which clients ignore. It keeps proxies from closing an idle stream, and detects clients that have gone.
const HEARTBEAT: &[u8] = b":\n\n";
const HEARTBEAT_EVERY: Duration = Duration::from_secs(15);
/// How long a fetch waits at the broker for the next record.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The number of bytes that are sent at a time.
const PIECE_BYTES: usize = 32 * 1024;

/// Responds with a stream that runs until the client disconnects, the bridge stops, an error occurs or the limit is
/// reached. It begins with its position, so that a client that reconnects before its first event misses nothing.
///
/// # Errors
/// The first fetch fails. Later errors are sent as an event.
pub(crate) async fn follow(
    bridge: Bridge,
    params: ReadParams,
    (mut reading, filter): (Reading, Option<Box<RecordFilter>>),
) -> Result<Response, Problem> {
    let missed = start::pass(&mut reading, &params).await?;
    let (left, open) = (params.limit, GaugeGuard::new(&bridge.counters.event_streams));
    // Without the box, an idle stream would hold several copies of the state.
    let mut stream = Box::new(Stream { bridge, params, reading, filter, left, last_id: String::new(), _open: open });
    let opening = match missed.as_slice() {
        [] => format!("{RETRY}id: {}\n\n", stream.next_id()?),
        missed => format!("{RETRY}\n{}", stream.report(missed)?),
    };
    stream.reading.pause();
    let pieces = stream::unfold(stream, async |mut stream| Some((stream.next_piece().await?, stream)));
    let pieces = stream::once(ready(Bytes::from(opening))).chain(pieces);
    let mut response = piecewise::body(pieces).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    Ok(response)
}

struct Stream {
    bridge: Bridge,
    params: ReadParams,
    reading: Reading,
    filter: Option<Box<RecordFilter>>,
    /// How many more events are wanted.
    left: usize,
    /// The position that the client has.
    last_id: String,
    _open: GaugeGuard,
}

impl Stream {
    /// Returns events or a heartbeat, or `None` at the end.
    async fn next_piece(&mut self) -> Option<Bytes> {
        let (bridge, heartbeat_at) = (self.bridge.clone(), Instant::now() + HEARTBEAT_EVERY);
        while self.left > 0 {
            self.reading.shrink();
            let piece = tokio::select! {
                next = Self::find_more(&mut self.reading) => match next {
                    Ok(Next::Missed) => Box::pin(self.pass_missed()).await,
                    Ok(_) => Box::pin(self.known_events()).await,
                    Err(problem) => Err(problem),
                },
                () = sleep_until(heartbeat_at) => self.heartbeat(),
                () = bridge.stopped() => return None,
            };
            match piece {
                Ok(piece) if piece.is_empty() => {}
                Ok(piece) => {
                    self.reading.pause();
                    return Some(piece);
                }
                Err(problem) => {
                    self.left = 0;
                    return Some(format!("event: problem\ndata: {}\n\n", problem.to_json()).into());
                }
            }
        }
        None
    }

    /// Fetches stored records, or waits for new ones.
    async fn find_more(reading: &mut Reading) -> Result<Next, Problem> {
        loop {
            match Box::pin(reading.peek(None)).await {
                Ok(Next::CaughtUp) => reading.wait(WAIT_MAX).await?,
                // It has waited for memory, and a stream can wait longer.
                Err(ReadingError::OutOfMemory(_)) => {}
                next => return Ok(next?),
            }
        }
    }

    /// Moves the client's position if the reader has passed offsets without an event, such as those of other keys.
    fn heartbeat(&mut self) -> Result<Bytes, Problem> {
        let last_id = std::mem::take(&mut self.last_id);
        Ok(if self.next_id()? == last_id {
            Bytes::from_static(HEARTBEAT)
        } else {
            format!("id: {}\n\n", self.last_id).into()
        })
    }

    async fn pass_missed(&mut self) -> Result<Bytes, Problem> {
        let missed = start::pass(&mut self.reading, &self.params).await?;
        self.report(&missed).map(Bytes::from)
    }

    /// Returns one event for all reports, because the position is past all of them.
    fn report(&mut self, all: &[Missed]) -> Result<String, Problem> {
        let data = serde_json::json!({"missed": all.iter().map(missed::to_json).collect::<Vec<_>>()});
        Ok(format!("event: missed\nid: {}\ndata: {data}\n\n", self.next_id()?))
    }

    async fn known_events(&mut self) -> Result<Bytes, Problem> {
        let (mut piece, mut records) = (Vec::new(), 0);
        while piece.len() < PIECE_BYTES && records < self.left && self.reading.reader.peek() == Next::Record {
            let Some(Event::Record(partition, record)) = self.reading.reader.take() else { break };
            if self.params.key.as_ref().is_some_and(|key| record.key.as_deref() != Some(key.as_bytes())) {
                continue;
            }
            let rows = match &mut self.filter {
                Some(filter) => filter.rows(&self.params.topic, partition, record).await?,
                None => vec![record],
            };
            for (index, row) in rows.iter().enumerate() {
                // A reader that loses its connection within a record gets all its rows again.
                if index + 1 == rows.len() {
                    piece.extend_from_slice(format!("id: {}\n", self.next_id()?).as_bytes());
                }
                piece.extend_from_slice(b"data: ");
                format::write_record(&mut piece, Some(partition), row, self.params.encoding, true);
                piece.extend_from_slice(b"\n\n");
            }
            records += rows.len();
        }
        self.left = self.left.saturating_sub(records);
        add(&self.bridge.counters.records_read, records as u64);
        add(&self.bridge.counters.bytes_read, piece.len() as u64);
        Ok(self.reading.hold(piece)?)
    }

    fn next_id(&mut self) -> Result<&str, Problem> {
        self.last_id = self.params.cursor_text(&self.reading.reader.cursor())?;
        Ok(&self.last_id)
    }
}
