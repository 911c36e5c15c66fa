//! Guards the settings by which a queue is stored for its topics, and ends them when the queue is deleted.

use std::collections::BTreeMap;

use kafka_protocol::{
    ResponseError,
    messages::{
        IncrementalAlterConfigsRequest,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    },
};
use tidemark_wire::queue_admin::{
    ADDRESS, DELETED_AT, HOLD, IMMEDIATE_RETRIES, PREFETCH_MAX, PROVISIONAL, TOPICS, items,
};

use super::ask_leaders;
use crate::{
    api::{RequestContext, forwarded, resource::ResourceError, topic::text},
    controller::Resource,
    group::{DeletedAt, StoredStart},
    metadata::{ConfigOwner, Format, Operation, QueueHold},
};

/// Kafka's numbers for a group as a resource, and for setting and deleting a value.
const GROUP: i8 = 32;
const SET: i8 = 0;
const DELETE: i8 = 1;

fn own_settings(context: &RequestContext, group: &str) -> BTreeMap<String, String> {
    let image = context.broker.controller.image();
    image.owner_configs().get(&ConfigOwner::Group(group.to_owned())).cloned().unwrap_or_default()
}

/// Checks a change of settings. A hold acts on a topic, so it needs a permission there.
pub(in crate::api) fn check_change(
    context: &RequestContext,
    resource: &Resource,
    changes: &[(&str, Option<&str>)],
) -> Result<(), ResourceError> {
    let Resource::Owner(ConfigOwner::Group(group)) = resource else { return Ok(()) };
    let set = || changes.iter().filter_map(|(key, value)| Some((*key, (*value)?)));
    let new = [TOPICS, HOLD, ADDRESS, DELETED_AT, IMMEDIATE_RETRIES, PREFETCH_MAX, PROVISIONAL];
    if let Some((key, _)) = set().find(|(key, _)| new.contains(key))
        && !context.broker.controller.image().allows(Format::ShareGroup, 1)
    {
        let why = format!("{key} needs level 3 of the cluster; run `tidemark cluster upgrade`.");
        return Err(ResourceError::new(ResponseError::InvalidConfig, why));
    } else if !set().any(|(key, value)| key == TOPICS || (key == HOLD && value.trim() != "off")) {
        return Ok(());
    }
    let mut after = own_settings(context, group);
    after.extend(set().map(|(key, value)| (key.to_owned(), value.to_owned())));
    let (operation, need) = match QueueHold::of(&after) {
        QueueHold::Refuse => (Operation::AlterConfigs, "A hold that makes producers wait needs AlterConfigs"),
        _ => (Operation::Read, "A queue needs Read"),
    };
    for topic in items(after.get(TOPICS).map_or("", String::as_str)) {
        let denied = |denial| ResourceError::new(denial, format!("{need} on topic {topic}."));
        context.authorize_topic(operation, topic).map_err(denied)?;
    }
    Ok(())
}

async fn change(context: &RequestContext, group: &str, key: &str, value: Option<&str>) -> Result<(), ResponseError> {
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(if value.is_some() { SET } else { DELETE })
        .with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(text(group))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = forwarded::ask_controller(context, &request, forwarded::WAIT_DEFAULT_MS).await;
    let response = response.ok().and_then(|mut all| all.responses.pop());
    if response.is_some_and(|one| one.error_code == 0) { Ok(()) } else { Err(ResponseError::CoordinatorNotAvailable) }
}

/// Notes where the queue of an address ends. Its clients create it again by themselves, and must not repeat its work.
pub(in crate::api) async fn before_deletion(
    context: &RequestContext,
    group: &str,
    starts: &[StoredStart],
) -> Result<(), ResponseError> {
    if starts.is_empty() || !own_settings(context, group).contains_key(ADDRESS) {
        return Ok(());
    }
    let mut ends = DeletedAt(starts.iter().map(|start| (start.id, start.start_offset)).collect());
    let ids = Vec::from_iter(ends.0.keys().copied());
    for status in ask_leaders(&context.broker, group, &ids, false).await {
        ends.0.insert((status.topic_id, status.partition), status.end_offset);
    }
    change(context, group, DELETED_AT, Some(&ends.to_string())).await
}

/// Ends the holds of a deleted queue.
pub(in crate::api) async fn after_deletion(context: &RequestContext, group: &str) -> Result<(), ResponseError> {
    if own_settings(context, group).contains_key(TOPICS) { change(context, group, TOPICS, None).await } else { Ok(()) }
}
