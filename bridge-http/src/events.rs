//! Sends records as server-sent events: first the stored ones, and then each new one when it is committed. With the id
//! of an event, a client can resume at any bridge.

use std::{convert::Infallible, time::Duration};

use axum::{
    body::Body,
    http::{
        HeaderValue,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::stream::unfold;
use tidemark_client::Record;
use tokio::time::{Instant, sleep_until};

use crate::{
    bridge::Bridge,
    error::Problem,
    format,
    headers::X_ACCEL_BUFFERING,
    memory_budget::{FREE_BYTES, Reservation},
    merged_reader::{MergedReader, ReadOutcome},
    metrics::{GaugeGuard, add},
    read_params::ReadParams,
};

/// Sent first: how long a browser waits before it connects again.
const OPENING: &[u8] = b"retry: 1000\n\n";
/// A comment, which clients ignore. It keeps proxies from closing an idle stream, and detects clients that have gone.
const HEARTBEAT: &[u8] = b":\n\n";
const HEARTBEAT_EVERY: Duration = Duration::from_secs(15);
/// How long a fetch waits at the broker for the next record.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The number of bytes that are sent at a time.
const PIECE_BYTES: usize = 32 * 1024;

/// Responds with a stream that runs until the client disconnects, the bridge stops, an error occurs or the limit is
/// reached.
///
/// # Errors
/// The first fetch fails. Later errors are sent as an event.
pub(crate) async fn follow(bridge: Bridge, params: ReadParams, mut reader: MergedReader) -> Result<Response, Problem> {
    reader.fetch(&bridge.client, &params, FREE_BYTES).await?;
    let open = GaugeGuard::new(&bridge.counters.event_streams);
    let stream = Stream {
        left: params.limit,
        bridge,
        params,
        reader,
        reservation: Reservation::default(),
        ended: false,
        _open: open,
    };
    let pieces = unfold((stream, Some(OPENING)), |(mut stream, opening)| async move {
        let piece = match opening {
            Some(opening) => Bytes::from_static(opening),
            None => stream.next_piece().await?,
        };
        Some((Ok::<_, Infallible>(piece), (stream, None)))
    });
    let mut response = Body::from_stream(pieces).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    Ok(response)
}

struct Stream {
    bridge: Bridge,
    params: ReadParams,
    reader: MergedReader,
    /// Covers the fetched records that have not been sent.
    reservation: Reservation,
    /// How many more events are wanted.
    left: usize,
    ended: bool,
    _open: GaugeGuard,
}

impl Stream {
    /// Events, or a heartbeat; None at the end.
    async fn next_piece(&mut self) -> Option<Bytes> {
        let heartbeat_at = Instant::now() + HEARTBEAT_EVERY;
        while !self.ended && self.left > 0 {
            let piece = self.known_events();
            if !piece.is_empty() {
                return Some(piece);
            }
            let bridge = self.bridge.clone();
            let more = tokio::select! {
                more = self.find_more() => more,
                () = sleep_until(heartbeat_at) => return Some(self.heartbeat()),
                () = bridge.stopped() => return None,
            };
            if let Err(problem) = more {
                self.ended = true;
                return Some(format!("event: problem\ndata: {}\n\n", problem.to_json()).into());
            }
        }
        None
    }

    /// With a key filter the heartbeat moves the client's position, so that it does not resume before the skipped
    /// records.
    fn heartbeat(&self) -> Bytes {
        match self.params.key {
            Some(_) => format!("id: {}\n\n", self.reader.cursor()).into(),
            None => Bytes::from_static(HEARTBEAT),
        }
    }

    fn known_events(&mut self) -> Bytes {
        let (mut piece, mut records) = (Vec::new(), 0);
        while piece.len() < PIECE_BYTES && records < self.left {
            let ReadOutcome::Record(partition, record) = self.reader.next(FREE_BYTES) else { break };
            if self.params.key.as_ref().is_some_and(|key| record.key.as_deref() != Some(key.as_bytes())) {
                continue;
            }
            self.write(&mut piece, partition, &record);
            records += 1;
        }
        self.left -= records;
        add(&self.bridge.counters.records_read, records as u64);
        add(&self.bridge.counters.bytes_read, piece.len() as u64);
        piece.into()
    }

    fn write(&self, piece: &mut Vec<u8>, partition: i32, record: &Record) {
        piece.extend_from_slice(format!("id: {}\ndata: ", self.reader.cursor()).as_bytes());
        format::write_record(piece, Some(partition), record, self.params.encoding, true);
        piece.extend_from_slice(b"\n\n");
    }

    /// Fetches stored records, or waits for new ones.
    async fn find_more(&mut self) -> Result<(), Problem> {
        self.reservation = Reservation::default();
        if self.reader.is_up_to_date() {
            self.reader.wait(&self.bridge, &self.params, WAIT_MAX).await?;
        } else {
            self.reader.fetch(&self.bridge.client, &self.params, FREE_BYTES).await?;
        }
        self.reservation = self.bridge.responses.reserve(self.reader.held_bytes()).await?;
        Ok(())
    }
}
