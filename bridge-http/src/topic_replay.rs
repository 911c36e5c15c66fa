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
    lanes::{Lanes, Next},
    metrics::Held,
    page::Page,
    patience::Patience,
    preferences::Format,
    question::Question,
    room::FREE_BYTES,
};

/// Reads records of a topic.
pub(crate) async fn replay(
    State(bridge): State<Bridge>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let question = Question::parse(&bridge.config, topic, &request, &["cursor"])?;
    if question.format == Format::Events {
        let lanes = Lanes::open(&bridge, &question).await?;
        return events::follow(bridge, question, lanes).await;
    }
    let patience = Patience::new(&bridge, &request, question.wait);
    let mut ended = pin!(patience.ended());
    let mut lanes = Lanes::open(&bridge, &question).await?;
    let mut last = false;
    loop {
        // Even a small page needs enough records of each partition to merge them by time.
        let bytes_max = question.bytes_max.max(FREE_BYTES);
        let share = bridge.answers.share(bytes_max).await?;
        let page = fill(&bridge, &question, &mut lanes, bytes_max).await?;
        let left = patience.left();
        if page.records > 0 || last || left.is_zero() {
            let cursor = lanes.cursor().to_string();
            let places = HeaderValue::try_from(&cursor).map(|cursor| HeaderMap::from_iter([(NEXT_CURSOR, cursor)]));
            let members = [("next_cursor", cursor.into())];
            return page.answer(&bridge, share, places.unwrap_or_default(), &members, lanes.is_up_to_date()).await;
        }
        drop((page, share));
        let _waiting = Held::new(&bridge.counters.readers_waiting);
        tokio::select! {
            waited = lanes.wait(&bridge, &question, left) => waited?,
            () = &mut ended => last = true,
        }
    }
}

async fn fill<'a>(
    bridge: &Bridge,
    question: &'a Question,
    lanes: &mut Lanes,
    bytes_max: usize,
) -> Result<Page<'a>, Problem> {
    let mut page = Page::open(question, None);
    while !page.is_full() {
        match lanes.next(bytes_max) {
            Next::Record(partition, record) => page.add(partition, &record)?,
            Next::Unknown => match lanes.fetch(&bridge.client, question, bytes_max).await {
                Ok(()) => {}
                // The next read reports the error.
                Err(_) if page.records > 0 => break,
                Err(problem) => return Err(problem),
            },
            Next::Nothing => break,
        }
    }
    Ok(page)
}
