//! `GET /topics/{topic}/partitions/{partition}/records`: reads without a consumer instance, as Redpanda's proxy does.

use std::time::Duration;

use axum::{http::Method, response::Response};
use tidemark_client::FetchLimits;
use tokio::time::Instant;

use super::{
    call::Call,
    embedded_format::EmbeddedFormat,
    error::{RestError, code},
    record_list::RecordList,
    routes::route,
};
use crate::{coding, metrics::GaugeGuard, route::Route, schema::unsigned};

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
    let Some(mut offset) = query.number("offset", i64::MAX)? else {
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
    let bytes_max = i32::try_from(list.bytes_max()).unwrap_or(i32::MAX).max(1);
    let _waiting = GaugeGuard::new(&bridge.counters.readers_waiting);
    // A fetch may return only transaction markers. The response has no next offset, so the bridge must read past them.
    while list.is_empty() {
        let wait_max = deadline.saturating_duration_since(Instant::now());
        let limits = FetchLimits { bytes_max, wait_max, ..FetchLimits::default() };
        let fetched = tokio::select! {
            fetched = bridge.client.fetch_once(topic, partition, offset, &limits) => fetched?,
            () = bridge.stopped() => break,
        };
        if fetched.is_empty() {
            break;
        }
        list.reserve().await?;
        match list.extend(&fetched).and_then(|remainder| remainder.error) {
            Some(error) if list.is_empty() => return Err(error),
            _ => offset = fetched.next_offset,
        }
    }
    list.into_response(coding::accepted(&call.head.headers)).await
}
