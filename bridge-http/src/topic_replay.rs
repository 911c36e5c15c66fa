//! `GET /v1/streams/{topic}/records`: reads all partitions, oldest record first, and returns a cursor to continue with.

use std::pin::pin;

use axum::{
    extract::{Path, Request, State},
    http::{HeaderMap, HeaderValue},
    response::Response,
};

use crate::{
    bridge::Bridge,
    error::Problem,
    events,
    headers::NEXT_CURSOR,
    memory_budget::FREE_BYTES,
    merged_reader::{MergedReader, ReadOutcome},
    metrics::GaugeGuard,
    page::Page,
    poll_deadline::PollDeadline,
    preferences::Format,
    read_params::ReadParams,
};

/// Reads records of a topic.
pub(crate) async fn replay(
    State(bridge): State<Bridge>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let params = ReadParams::parse(&bridge.config, topic, &request, &["cursor"])?;
    if params.format == Format::Events {
        let reader = MergedReader::open(&bridge, &params).await?;
        return events::follow(bridge, params, reader).await;
    }
    let deadline = PollDeadline::new(&bridge, &request, params.wait);
    let mut ended = pin!(deadline.ended());
    let mut reader = MergedReader::open(&bridge, &params).await?;
    let mut last = false;
    loop {
        // Even a small page needs enough records of each partition to merge them by time.
        let bytes_max = params.bytes_max.max(FREE_BYTES);
        let reservation = bridge.responses.reserve(bytes_max).await?;
        let page = fill(&bridge, &params, &mut reader, bytes_max).await?;
        let left = deadline.left();
        if page.records > 0 || last || left.is_zero() {
            let cursor = reader.cursor().to_string();
            let places = HeaderValue::try_from(&cursor).map(|cursor| HeaderMap::from_iter([(NEXT_CURSOR, cursor)]));
            let members = [("next_cursor", cursor.into())];
            return page
                .response(&bridge, reservation, places.unwrap_or_default(), &members, reader.is_up_to_date())
                .await;
        }
        drop((page, reservation));
        let _waiting = GaugeGuard::new(&bridge.counters.readers_waiting);
        tokio::select! {
            waited = reader.wait(&bridge, &params, left) => waited?,
            () = &mut ended => last = true,
        }
    }
}

async fn fill<'a>(
    bridge: &Bridge,
    params: &'a ReadParams,
    reader: &mut MergedReader,
    bytes_max: usize,
) -> Result<Page<'a>, Problem> {
    let mut page = Page::open(params, None);
    while !page.is_full() {
        match reader.next(bytes_max) {
            ReadOutcome::Record(partition, record) => page.add(partition, &record)?,
            ReadOutcome::Unknown => match reader.fetch(&bridge.client, params, bytes_max).await {
                Ok(()) => {}
                // The next read reports the error.
                Err(_) if page.records > 0 => break,
                Err(problem) => return Err(problem),
            },
            ReadOutcome::Nothing => break,
        }
    }
    Ok(page)
}
