//! Describes, resets and deletes groups.

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tidemark_client::admin::GroupListing;
use tidemark_operations::group::{
    GroupProgress, OffsetReset, SHARE,
    queue::{self, QueueState},
    queue_records::letter_topic,
};

use super::call::{Call, only, refusal, wrong_member};
use crate::http::error::Problem;

pub(super) async fn list(call: &Call) -> Result<Value, Problem> {
    let row = |one: GroupListing| json!({"group": one.group, "state": one.state, "protocol_type": one.protocol_type});
    Ok(Value::from_iter([("groups", call.admin.list_groups().await?.into_iter().map(row).collect::<Value>())]))
}

/// Kafka has no request for this, so each group is asked.
pub(super) async fn of_topic(call: &Call) -> Result<Value, Problem> {
    const GROUPS_AT_ONCE: usize = 8;
    let topic = call.topic()?;
    only(call.admin.describe_topics(&[topic]).await?)?;
    let ask = |one: GroupListing| async move {
        let group = only(call.admin.describe_groups(&[&one.group]).await).ok()?;
        GroupProgress::in_topic(&call.admin, group, topic).await.ok()
    };
    let mut all = stream::iter(call.admin.list_groups().await?).map(ask).buffered(GROUPS_AT_ONCE);
    let (mut groups, mut unknown) = (Vec::new(), 0);
    while let Some(progress) = all.next().await {
        unknown += u32::from(progress.is_none());
        groups.extend(progress.filter(|own| !own.partitions.is_empty()).map(|own| own.json()));
    }
    Ok(json!({"groups": groups, "unknown_groups": unknown}))
}

pub(super) async fn dead_letter_topic(call: &Call) -> Result<Option<String>, Problem> {
    Ok(letter_topic(&call.admin.describe_group_configs(&call.name).await.map_err(refusal)?))
}

pub(super) async fn describe(call: &Call) -> Result<Value, Problem> {
    let group = only(call.admin.describe_groups(&[&call.name]).await)?;
    let (is_queue, mut object) = (group.protocol_type == SHARE, GroupProgress::query(&call.admin, group).await?.json());
    if is_queue {
        let letters = dead_letter_topic(call).await.unwrap_or_default();
        object["queue"] = match QueueState::query(&call.bridge.session.client, &call.name).await {
            Ok(state) => state.sums(json!({"dead_letter_topic": letters, "problems": state.problems})),
            Err(error) => json!({"dead_letter_topic": letters, "problems": [error.to_string()]}),
        };
        let receivers = call.admin.survey_queues(Some(&call.name)).await?.0.receivers;
        object["queue"]["receivers"] = receivers.iter().map(queue::receiver).collect();
    }
    Ok(object)
}

pub(super) async fn reset(call: &Call) -> Result<Value, Problem> {
    let to =
        call.body["to"].as_str().unwrap_or_default().parse().map_err(|cause| wrong_member(&format!("to: {cause}")))?;
    let (topics, applies) =
        (Vec::from_iter(call.body["topic"].as_str().map(str::to_owned)), call.body["apply"] == true);
    let reset = OffsetReset::plan(&call.admin, &call.name, (&topics, &[]), to, call.bridge.now_ms()).await?;
    let outcomes = if applies { reset.apply(&call.admin).await? } else { Vec::new() };
    let is_done = |place: usize| outcomes.get(place).is_some_and(|(.., outcome)| outcome.is_ok());
    let changes: Value =
        reset.changes.iter().enumerate().map(|(place, change)| change.to_json(is_done(place))).collect();
    match outcomes.into_iter().find_map(|(.., outcome)| outcome.err()) {
        Some(error) => Err(refusal(error).member("changes", changes)),
        None => Ok(Value::from_iter([("changes", changes)])),
    }
}

pub(super) async fn delete(call: &Call) -> Result<Value, Problem> {
    queue::check_has_no_receivers(&call.admin, &[&call.name]).await?;
    only(call.admin.delete_groups(&[&call.name]).await).map(|()| json!({"group": call.name, "deleted": true}))
}
