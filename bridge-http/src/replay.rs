//! `GET /v1/streams/{topic}/partitions/{partition}/records`: reads from an offset, a time or the end. The bridge keeps
//! no state between requests; each response has the next offset.

use std::{pin::pin, time::Duration};

use axum::{
    extract::{Path, Request, State},
    http::{HeaderMap, HeaderValue, Method},
    response::Response,
};
use tidemark_client::Fetched;
use tokio::time::{Instant, sleep};

use crate::{
    bridge::Bridge,
    error::Problem,
    events,
    headers::{HIGH_WATERMARK, LOG_START_OFFSET, NEXT_OFFSET},
    memory_budget::{FREE_BYTES, Reservation},
    merged_reader::MergedReader,
    metrics::GaugeGuard,
    page::Page,
    path,
    poll_deadline::PollDeadline,
    preferences::Format,
    read_params::ReadParams,
    route::Route,
    schema::{any, array, bytes, object, one_of, string, unsigned},
    topic_replay,
};

/// The minimum duration of a fetch that returns nothing, in case a broker does not wait.
const EARLY_PAUSE: Duration = Duration::from_millis(100);

pub(crate) fn routes() -> Vec<Route> {
    let topic = Route::new(Method::GET, "/v1/streams/{topic}/records", "replayStream", topic_replay::replay)
        .summary("Returns records of all partitions, oldest first.")
        .query("cursor", string(), "Continues after an earlier response.");
    let partition =
        Route::new(Method::GET, "/v1/streams/{topic}/partitions/{partition}/records", "replayPartition", replay)
            .summary("Returns records of one partition.");
    vec![describe_replay(topic), describe_replay(partition)]
}

/// Adds the parameters and responses that both replay routes have.
fn describe_replay(route: Route) -> Route {
    route
        .query("offset", string(), "Begins at an offset, at `earliest` or at `latest`.")
        .query("timestamp", string(), "Begins at a time: milliseconds since 1970, or RFC 3339.")
        .query("tail", unsigned(), "Begins this many offsets before the end.")
        .query("limit", unsigned(), "The largest number of records.")
        .query("max_bytes", unsigned(), "The largest response. The first record is always complete.")
        .query("max_wait", unsigned(), "Milliseconds to wait for new records.")
        .query("isolation", one_of(&["read_uncommitted", "read_committed"]), "The isolation level.")
        .query("format", one_of(&["json", "text", "base64"]), "The encoding of keys and values in JSON.")
        .query("key", string(), "Restricts an event stream to the records with this key.")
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

/// Reads records of one partition.
pub(crate) async fn replay(
    State(bridge): State<Bridge>,
    Path((topic, partition)): Path<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let params = ReadParams::parse(&bridge.config, topic, &request, &[])?;
    let partition = path::partition(&partition)?;
    if params.format == Format::Events {
        let reader = MergedReader::open_one(&bridge, &params, partition).await?;
        return events::follow(bridge, params, reader).await;
    }
    let reading = PartitionRead { bridge: &bridge, partition, params: &params };
    let deadline = PollDeadline::new(&bridge, &request, params.wait);
    let mut ended = pin!(deadline.ended());
    let mut offset = params.start.offsets(&bridge, &params.topic, &[reading.partition]).await?[0];
    let mut last = false;
    loop {
        let reservation = bridge.responses.reserve(params.bytes_max).await?;
        let fetched = reading.fetch(offset, params.bytes_max, Duration::ZERO).await?;
        let (page, next_offset) = reading.render(&fetched)?;
        if page.records > 0 {
            return reading.response(&fetched, page, next_offset, reservation).await;
        }
        if fetched.next_offset > offset {
            // The fetch had only control records, and data may follow them.
            offset = fetched.next_offset;
            continue;
        }
        let left = deadline.left();
        if last || left.is_zero() {
            return reading.response(&fetched, page, next_offset, reservation).await;
        }
        drop((page, reservation, fetched));
        let found = tokio::select! {
            found = reading.wait_for_more(offset, left) => found?,
            () = &mut ended => {
                last = true;
                None
            }
        };
        if let Some(all) = found {
            let (page, next_offset) = reading.render(&all)?;
            if page.records > 0 {
                return reading.response(&all, page, next_offset, Reservation::default()).await;
            }
        }
    }
}

struct PartitionRead<'a> {
    bridge: &'a Bridge,
    partition: i32,
    params: &'a ReadParams,
}

impl<'a> PartitionRead<'a> {
    async fn fetch(&self, offset: i64, bytes_max: usize, wait_max: Duration) -> Result<Fetched, Problem> {
        let limits = self.params.limits(bytes_max, wait_max);
        Ok(self.bridge.client.fetch_once(&self.params.topic, self.partition, offset, &limits).await?)
    }

    /// Waits for new records without holding memory. Returns them only if they are small and reach the end of the
    /// partition. Otherwise the caller fetches them again with a reservation.
    async fn wait_for_more(&self, offset: i64, left: Duration) -> Result<Option<Fetched>, Problem> {
        let started = Instant::now();
        let _waiting = GaugeGuard::new(&self.bridge.counters.readers_waiting);
        let fetched = self.fetch(offset, 1, left).await?;
        if fetched.is_empty() {
            sleep(EARLY_PAUSE.saturating_sub(started.elapsed()).min(left)).await;
            return Ok(None);
        }
        let bytes: usize = fetched.batches().iter().map(|batch| batch.bytes.len()).sum();
        let is_all = bytes <= FREE_BYTES && fetched.next_offset >= self.params.end(&fetched);
        Ok(is_all.then_some(fetched))
    }

    /// Writes records up to the limits, and returns the page with the next offset.
    fn render(&self, fetched: &Fetched) -> Result<(Page<'a>, i64), Problem> {
        let mut page = Page::open(self.params, Some(self.partition));
        let mut next_offset = fetched.next_offset;
        for record in fetched.records() {
            let record = match record {
                Ok(record) => record,
                // The next read starts at the damaged batch and reports it.
                Err(_) if page.records > 0 => return Ok((page, next_offset)),
                Err(error) => return Err(error.into()),
            };
            if page.is_full() {
                return Ok((page, record.offset));
            }
            page.add(self.partition, &record)?;
            next_offset = record.offset + 1;
        }
        Ok((page, fetched.next_offset))
    }

    async fn response(
        &self,
        fetched: &Fetched,
        page: Page<'a>,
        next_offset: i64,
        reservation: Reservation,
    ) -> Result<Response, Problem> {
        let rows = [
            (NEXT_OFFSET, "next_offset", next_offset),
            (HIGH_WATERMARK, "high_watermark", fetched.high_watermark),
            (LOG_START_OFFSET, "log_start_offset", fetched.log_start_offset),
        ];
        let members = rows.each_ref().map(|(_, name, value)| (*name, (*value).into()));
        let places: HeaderMap = rows.into_iter().map(|(name, _, value)| (name, HeaderValue::from(value))).collect();
        page.response(self.bridge, reservation, places, &members, next_offset >= self.params.end(fetched)).await
    }
}
