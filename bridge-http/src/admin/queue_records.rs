//! Lists, redrives, deletes and moves the records of a queue.

use serde_json::{Value, json};
use tidemark_operations::group::{
    queue,
    queue_records::{QueueRecords, Shown},
};

use super::{
    call::{Call, wrong_member},
    groups::dead_letter_topic,
};
use crate::http::error::Problem;

const SHOWN_MAX: usize = 50;
/// A longer key or value is cut, because a page has many.
const SHOWN_BYTES_MAX: usize = 2048;

/// The members of a request about one record.
pub(super) const PLACE: &[(&str, &str)] = &[("topic", "string"), ("partition", "integer"), ("offset", "integer")];
pub(super) const MOVE: &[(&str, &str)] = &[PLACE[0], PLACE[1], PLACE[2], ("to", "string")];

async fn open(call: &Call) -> Result<QueueRecords, Problem> {
    let topics = Vec::from_iter(call.text("topic").map(str::to_owned));
    let records = QueueRecords::open(&call.bridge.session.client, &call.name, &topics).await?;
    let partition = call.body["partition"].as_i64().map(i32::try_from).transpose();
    Ok(records.in_partition(partition.map_err(|_| wrong_member("the topic has no such partition"))?))
}

fn offset(call: &Call) -> Result<i64, Problem> {
    let offset = call.body["offset"].as_i64().filter(|offset| (0..i64::MAX).contains(offset));
    offset.ok_or_else(|| wrong_member("offset must be a number from 0 on"))
}

fn listed(shown: &[Shown]) -> Value {
    let text = |bytes: &Option<bytes::Bytes>| {
        bytes.as_ref().map(|bytes| String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)]).into_owned())
    };
    let row = |one: &Shown| {
        one.with_state(json!({"topic": one.topic, "partition": one.partition, "offset": one.record.offset,
            "timestamp": one.record.timestamp_ms, "key": text(&one.record.key), "value": text(&one.record.value)}))
    };
    shown.iter().map(row).collect()
}

pub(super) async fn show(call: &Call) -> Result<Value, Problem> {
    let records = open(call).await?;
    let (waiting, dead) = (records.waiting(0, SHOWN_MAX).await?, records.dead(None, 0, SHOWN_MAX).await?);
    Ok(json!({"waiting": listed(&waiting), "dead": listed(&dead)}))
}

pub(super) async fn redrive(call: &Call) -> Result<Value, Problem> {
    let letters = dead_letter_topic(call).await?;
    let reports = open(call).await?.redrive(letters.as_deref(), true, &|| ()).await?;
    Ok(json!({"topics": Vec::from_iter(reports.iter().map(|(topic, report)| queue::redriven(topic, report)))}))
}

pub(super) async fn purge(call: &Call) -> Result<Value, Problem> {
    Ok(open(call).await?.purge(call.body["dead"] == true).await?.to_json(&call.name))
}

pub(super) async fn redrive_one(call: &Call) -> Result<Value, Problem> {
    open(call).await?.redrive_one(offset(call)?).await?;
    Ok(json!({"group": call.name, "redriven": 1}))
}

pub(super) async fn remove_one(call: &Call) -> Result<Value, Problem> {
    open(call).await?.delete_one(offset(call)?).await?;
    Ok(json!({"group": call.name, "removed": true}))
}

pub(super) async fn move_one(call: &Call) -> Result<Value, Problem> {
    let target = call.required("to")?;
    let is_appended = open(call).await?.move_one(offset(call)?, target).await?;
    Ok(json!({"group": call.name, "moved_to": target, "appended": is_appended}))
}
