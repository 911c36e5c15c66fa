//! `GET /topics/{topic}/partitions/{partition}/records`: reads without a consumer instance, as Redpanda's proxy does.

use std::time::Duration;

use axum::{http::Method, response::Response};
use tidemark_client::{Event, Next, Position, TopicReaderConfig};
use tidemark_gateway::exactly;
use tokio::time::Instant;

use super::{
    call::Call,
    embedded_format::EmbeddedFormat,
    error::{RestError, code},
    record_list::RecordList,
    routes::route,
};
use crate::{
    bridge::{metrics::GaugeGuard, missed, route::Route},
    http::{coding, schema::unsigned},
};

pub(super) fn routes() -> Vec<Route> {
    let route = route(Method::GET, "/topics/{topic}/partitions/{partition}/records", "fetch", fetch)
        .summary("Returns records of a partition, without a consumer instance.")
        .query("offset", unsigned(), "The first offset.")
        .required();
    vec![RecordList::describe(route)]
}

async fn fetch(call: Call) -> Result<Response, RestError> {
    let (bridge, topic, partition) = (&call.bridge, call.topic()?, call.partition()?);
    let query = call.query(&["offset", "timeout", "max_bytes"])?;
    let Some(offset) = query.number("offset", i64::MAX)? else {
        return Err(RestError::new(code::BAD_REQUEST, "the query parameter offset is missing"));
    };
    let Some(&format) = EmbeddedFormat::accepted(&call.head.headers).first() else {
        let known = EmbeddedFormat::ALL.map(EmbeddedFormat::media_type).join(", ");
        return Err(RestError::new(code::FORMAT_MISMATCH, format!("Accept must include one of {known}")));
    };
    let wait = Duration::from_millis(query.number("timeout", u64::MAX)?.unwrap_or(0));
    let deadline = Instant::now() + wait.min(bridge.config.wait_max);
    let mut list =
        RecordList::new(bridge, format, bridge.config.read_records_max, query.number("max_bytes", usize::MAX)?);
    let (partitions, from) = (Some(vec![partition]), exactly(partition, Position::at(offset)));
    let config = TopicReaderConfig { partitions, from, follows: true, ..TopicReaderConfig::default() };
    let mut reading = bridge.read(topic, config, list.bytes_max()).await?;
    let mut passed = Vec::new();
    loop {
        let wait_max = deadline.saturating_duration_since(Instant::now());
        match reading.peek((!list.is_empty()).then(|| list.bytes())).await {
            Err(problem) if list.is_empty() => return Err(RestError::of_read(problem)),
            Err(_) => break,
            Ok(Next::CaughtUp) if list.is_empty() && !wait_max.is_zero() => {
                let _waiting = GaugeGuard::new(&bridge.counters.readers_waiting);
                tokio::select! {
                    waited = reading.wait(wait_max) => waited.map_err(RestError::of_read)?,
                    () = bridge.stopped() => break,
                }
            }
            // The response has no next offset, so the list ends before whatever the next request must report.
            _ => match reading.reader.take() {
                Some(Event::Record(_, record)) => match list.push(topic, partition, &record) {
                    Ok(true) => {}
                    Err(error) if list.is_empty() => return Err(error),
                    _ => break,
                },
                Some(Event::Missed(missed)) if missed.precedes_first_record() => passed.push(missed),
                Some(Event::Missed(missed)) if list.is_empty() => {
                    let next = reading.reader.cursor().position(partition).unwrap_or_default().offset;
                    return Err(RestError::new(
                        code::REJECTED_BY_KAFKA,
                        format!("{missed}; continue at offset {next}"),
                    ));
                }
                _ => break,
            },
        }
    }
    list.reservation = reading.into_parts().1;
    let mut response = list.into_response(coding::accepted(&call.head.headers)).await?;
    missed::add_header(response.headers_mut(), &passed);
    Ok(response)
}
