//! StreamsGroupHeartbeat (KIP-1071): returns the tasks that `group` assigns to a stream thread, and creates the internal topics of
//! its application with the client's permissions.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    shape::Shape,
    streams::{
        InternalTopic, Status, StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response,
        Topology,
    },
};

use crate::{
    api::{
        auto_create,
        context::RequestContext,
        error_code::ErrorCode,
        reply::{HandlerAction, Reply},
    },
    controller::NewTopic,
    group::{LEAVES_FOR_NOW, StreamsHeartbeat},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Request::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: Request) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let response = answer(&context, request).await.unwrap_or_else(|(error, message)| Response {
            error_code: error.code(),
            error_message: Some(message),
            recovery_lag: -1,
            status: Some(Vec::new()),
            ..Response::default()
        });
        Reply::encode(&response, context.version)
    }))
}

async fn answer(context: &RequestContext, request: Request) -> Result<Response, (ResponseError, String)> {
    let denied =
        |denial| (denial, "The client needs the permission Read on the group of its application.id.".to_owned());
    context.authorize_group(Operation::Read, &request.group_id).map_err(denied)?;
    for name in request.topology.iter().flat_map(Topology::topics) {
        let denied = |denial| (denial, format!("The client needs the permission Describe on the topic {name:.300}."));
        context.authorize_topic(Operation::Describe, name).map_err(denied)?;
    }
    context.broker.check_streams_groups().map_err(|why| (ResponseError::UnsupportedVersion, why.to_owned()))?;
    check(&request).map_err(|why| (ResponseError::InvalidRequest, why.to_owned()))?;
    let client_id = context.client_id.as_deref().unwrap_or_default().to_owned();
    let heartbeat = StreamsHeartbeat { request, client_id, client_host: format!("/{}", context.connection.peer) };
    let answered = context.broker.groups.streams_heartbeat(heartbeat).await;
    let (mut response, missing) = answered.map_err(|error| (error.response_error(), error.to_string()))?;
    let status = response.status.get_or_insert_default();
    status.retain(|one| context.version > 0 || one.code != Status::MISSING_CLIENT_TAGS);
    if let Some(waiting) = status.iter_mut().find(|one| one.code == Status::MISSING_INTERNAL_TOPICS)
        && let Some((topic, why)) = create(context, missing).await
    {
        waiting.detail += &format!(" The broker could not create {topic}: {why}");
    }
    Ok(response)
}

fn check(request: &Request) -> Result<(), &'static str> {
    let mut names =
        [&request.group_id, &request.member_id].into_iter().chain(&request.instance_id).chain(&request.rack_id);
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let mut parts = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let epoch = request.member_epoch;
    Err(match () {
        () if names.any(|name| name.trim().is_empty()) => {
            "The id of the group, the member, the instance or the rack is blank."
        }
        () if (epoch == 0) != request.topology.is_some() => {
            "A member must send its topology when it joins, and only then."
        }
        () if epoch == 0 && request.rebalance_timeout_ms == -1 => "A joining member must send its rebalance timeout.",
        () if epoch == 0 && tasks.iter().any(|list| list.as_ref().is_none_or(|list| !list.is_empty())) => {
            "A joining member must send three empty lists of tasks."
        }
        () if tasks.iter().any(|list| list.is_some() != tasks[0].is_some()) => {
            "A member must send all three lists of tasks, or none."
        }
        () if epoch < LEAVES_FOR_NOW || epoch == LEAVES_FOR_NOW && request.instance_id.is_none() => {
            "The lowest member epoch is -1, or -2 for a static member."
        }
        () if parts.any(|part| !part.source_regexes.is_empty()) => {
            "A streams group cannot read topics by a pattern. Name the topics, or set group.protocol=classic."
        }
        () => return Ok(()),
    })
}

/// Returns a topic that could not be created, with the reason.
async fn create(context: &RequestContext, topics: Vec<InternalTopic>) -> Option<(String, String)> {
    if let Some(denied) =
        topics.iter().find(|topic| context.authorize_cluster_or_topic(Operation::Create, &topic.name).is_err())
    {
        return Some((denied.name.clone(), "the client lacks the permission Create.".to_owned()));
    }
    let topics = topics.into_iter().map(|topic| NewTopic {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        assignments: Vec::new(),
        configs: topic.configs.into_iter().map(|config| (config.key, Some(config.value))).collect(),
    });
    auto_create::create(context, &topics.collect::<Vec<_>>()).await
}
