//! Describes routes, with their lag.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tidemark_client::{
    Admin,
    admin::{DescribedRoute, OffsetSpec},
};

use crate::{REPORTS_AT_ONCE, topic::reachable_offsets};

/// Returns the objects that `route list --json` documents, in the order of the routes.
pub async fn describe_all(admin: &Admin, routes: &[DescribedRoute]) -> Vec<Value> {
    let reports: Vec<_> = routes.iter().map(|route| describe(admin, route)).collect();
    stream::iter(reports).buffered(REPORTS_AT_ONCE).collect().await
}

async fn describe(admin: &Admin, route: &DescribedRoute) -> Value {
    let (state, reason) = match (&route.stopped, &route.problem) {
        (Some(reason), _) => ("stopped", Some(reason)),
        (_, Some(reason)) => ("retrying", Some(reason)),
        _ => (if route.positions.is_empty() { "starting" } else { "running" }, None),
    };
    let (lag, broker) = (lag(admin, route).await, Some(route.broker_id).filter(|id| *id >= 0));
    let options: serde_json::Map<_, _> =
        route.options.iter().map(|one| (one.name.clone(), one.text.clone().into())).collect();
    json!({
        "route": route.name, "from": route.source, "to": route.target, "where": route.condition,
        "select": route.columns, "schemas_topic": route.schemas_topic, "creator": route.principal, "broker": broker,
        "state": state, "lag": lag, "reason": reason, "missed_offsets": route.missed_offsets, "note": route.note, "options": options, "late_records": route.late_records,
        "records_without_room": route.records_without_room,
    })
}

/// Compares the positions with the ends of the source as they are now.
async fn lag(admin: &Admin, route: &DescribedRoute) -> Option<i64> {
    route.positions.first()?;
    let sources = BTreeMap::from_iter(route.sources());
    let names = Vec::from_iter(sources.keys().copied());
    if names.is_empty() {
        return Some(0);
    }
    let mut partitions = Vec::new();
    for (name, topic) in admin.describe_topics(&names).await.ok()? {
        let (name, _) = sources.get_key_value(name.as_str())?;
        partitions.extend((0..topic.ok()?.partitions.len() as i32).map(|index| (*name, index, OffsetSpec::Latest)));
    }
    let ends = reachable_offsets(admin, &partitions).await;
    let position =
        |(name, index, _): (&str, i32, _)| sources[name].get(index as usize).map_or(0, |position| position.offset);
    partitions.into_iter().zip(ends).map(|(partition, end)| Some((end? - position(partition)).max(0))).sum()
}
