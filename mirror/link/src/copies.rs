//! The state of mirrored topics, with what the link knows about their edges.

use std::time::Duration;

use serde_json::{Value, json};
use tidemark_client::{
    Client,
    admin::MirrorState,
    wire::continuation::{BROKEN, OffsetMap},
};
pub use tidemark_mirror::StoreError;
use tidemark_mirror::{Condition, CopyDetails, Mode, status_details};

use crate::{
    operator::Operator,
    overview::{EdgeDescription, EdgeState},
};

const EDGES_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns some copies or all, each with the object that `mirror status --json` documents.
///
/// # Errors
/// The cluster does not answer, or refuses the request.
pub async fn describe(target: &Client, topics: &[&str]) -> Result<Vec<(Value, CopyDetails)>, StoreError> {
    let copies = status_details(target, topics).await?;
    // A mirror that has lost its link cannot report that. Without an answer, its silence shows it later.
    let (operator, has_prefix) =
        (Operator(target.clone()), copies.iter().any(|one| one.status.copy.topic.contains('.')));
    let described =
        if has_prefix { tokio::time::timeout(EDGES_TIMEOUT, operator.describe(None)).await.ok() } else { None };
    let edges = described.and_then(Result::ok).unwrap_or_default().edges;
    Ok(copies.into_iter().map(|details| (line(&details, &edges), details)).collect())
}

fn mode(details: &CopyDetails) -> &'static str {
    if details.status.mode == Mode::Relay { "relay" } else { "exact" }
}

/// Returns where the partitions of a copy have continued after a break.
pub fn continued(CopyDetails { continuation, .. }: &CopyDetails) -> impl Iterator<Item = &OffsetMap> {
    continuation.maps.iter().filter(|map| !continuation.breaks.is_empty() && map.stage != BROKEN)
}

/// Whether the copy was created before its source, which is no problem.
pub fn awaits_source(details: &CopyDetails) -> bool {
    details.condition == Condition::SourceMissing && details.status.copy.state == MirrorState::Waiting
}

fn state<'a>(details: &'a CopyDetails, edges: &[EdgeDescription]) -> (&'static str, Option<&'a str>) {
    let prefix = details.status.copy.topic.split_once('.').map(|(prefix, _)| prefix);
    let edge = edges.iter().find(|edge| Some(&*edge.name) == prefix).map(|edge| edge.state);
    match &details.status.copy.state {
        MirrorState::Mirroring | MirrorState::Waiting if edge == Some(EdgeState::Revoked) => {
            ("waiting", Some("its edge was revoked"))
        }
        MirrorState::Mirroring if edge == Some(EdgeState::Offline) => ("silent", Some("its edge is offline")),
        _ if awaits_source(details) => ("waiting", Some("its source topic does not exist")),
        _ if details.condition == Condition::Stalled => ("stalled", None),
        _ if details.condition == Condition::Exited => ("waiting", Some("its mirror has exited")),
        _ if details.condition == Condition::Silent => ("silent", Some("its mirror has not reported for 3 minutes")),
        MirrorState::Mirroring => ("mirroring", None),
        MirrorState::Stopped(why) => ("stopped", Some(why)),
        MirrorState::Promoting => ("promoting", None),
        MirrorState::Writable => ("promoted", None),
        MirrorState::Reversing => ("reversing", None),
        MirrorState::Waiting => ("waiting", None),
    }
}

fn line(details: &CopyDetails, edges: &[EdgeDescription]) -> Value {
    let (state, why) = state(details, edges);
    let (status, source) = (&details.status, &details.status.copy.source);
    let deleted = details.deleted.iter();
    let deleted =
        deleted.map(|(partition, offsets)| json!({ "partition": partition, "from": offsets.start, "to": offsets.end }));
    let report = status.report.as_ref();
    let gaps: Vec<_> = status
        .gaps
        .iter()
        .map(|(partition, gap)| json!({ "partition": partition, "from": gap.from, "to": gap.to, "found_ms": gap.found_ms }))
        .collect();
    let mut line = json!({
        "topic": status.copy.topic,
        "mode": mode(details),
        "state": state,
        "reason": why,
        "source_cluster": source.cluster_id,
        "source_topic": source.topic,
        "partitions": status.copy.partitions,
        "lag_records": report.map(|report| report.lag_records),
        "lag_bytes": report.map(|report| report.lag_bytes),
        "lag_ms": report.map(|report| report.lag_ms),
        "last_contact_ms": report.map(|report| report.at_ms),
        "trouble": report.and_then(|report| report.trouble.as_ref()),
        "gaps": gaps,
        "deleted": deleted.collect::<Vec<_>>(),
        "warning": details.warning,
    });
    if !details.continuation.breaks.is_empty() {
        line["breaks"] =
            details.continuation.breaks.iter().map(|one| json!({ "at_ms": one.at_ms, "cause": one.cause })).collect();
        let place = |map: &OffsetMap| json!({ "partition": map.partition, "source_offset": map.source_offset, "offset": map.copy_offset });
        line["continues"] = continued(details).map(place).collect();
    }
    line
}
