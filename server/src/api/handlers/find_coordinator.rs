//! FindCoordinator (KIP-699): finds the broker that coordinates a consumer group or a transactional id. The first
//! request creates the coordinator's internal topic.

use kafka_protocol::{
    error::ResponseError,
    messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse, find_coordinator_response::Coordinator},
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        auto_create::{self, AUTO_CREATE_WAIT_MS},
        await_leaders::await_leaders,
        context::RequestContext,
        error_code::{NONE, denial_message},
        internal_topic::{automatic, coordinated_by},
        partition_lookup::leader_of,
        reply::HandlerAction,
        topic::{Endpoint, endpoint, text},
    },
    group::OFFSETS_TOPIC,
    metadata::Operation,
    txn::TRANSACTIONS_TOPIC,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 3,
    fields: &[
        field("key", Kind::String).until(3),
        field("key_type", Kind::Int8).since(1),
        field("coordinator_keys", Kind::List(&Kind::String)).since(4),
    ],
};

/// The first version with several keys.
const KEYS_SINCE: i16 = 4;
/// The first version that may ask for the coordinator of a share group.
const SHARE_SINCE: i16 = 6;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(in crate::api) fn handle(context: &RequestContext, request: FindCoordinatorRequest) -> HandlerAction {
    let version = context.version;
    let kind = if version == 0 { GROUP } else { request.key_type };
    let keys = if version < KEYS_SINCE { vec![request.key] } else { request.coordinator_keys };
    let topic = match kind {
        GROUP => Ok(OFFSETS_TOPIC),
        TRANSACTION => Ok(TRANSACTIONS_TOPIC),
        SHARE if version >= SHARE_SINCE => {
            context.authorize_cluster(Operation::ClusterAction).and(Err(ResponseError::CoordinatorNotAvailable))
        }
        _ => Err(ResponseError::InvalidRequest),
    };
    let topic = match topic {
        Ok(topic) => topic,
        Err(error) => {
            let refused = keys.into_iter().map(|key| (key, Err(error))).collect();
            return HandlerAction::ready(&response(version, refused), version);
        }
    };
    let authorize = |key: &str| match kind {
        GROUP => context.authorize_group(Operation::Describe, key),
        _ => context.authorize_transaction(Operation::Describe, key),
    };
    let keys: Vec<_> = keys.into_iter().map(|key| (authorize(&key), key)).collect();
    if keys.iter().all(|(authorized, _)| authorized.is_err())
        || context.broker.controller.image().topic(topic).is_some()
        || context.is_impaired()
    {
        return context.respond_or_send_away(&response(version, found(context, topic, keys)), true);
    }
    // Kafka would respond with COORDINATOR_NOT_AVAILABLE and let the client retry. This waits briefly instead.
    let context = context.clone();
    HandlerAction::decided(version, async move {
        auto_create::create(&context, &[automatic(&context.broker, topic)]).await;
        await_leaders(&context.broker.controller, &[topic], AUTO_CREATE_WAIT_MS).await;
        response(version, found(&context, topic, keys))
    })
}

type Coordinators = Vec<(StrBytes, Result<Endpoint, ResponseError>)>;

fn found(context: &RequestContext, topic: &str, keys: Vec<(Result<(), ResponseError>, StrBytes)>) -> Coordinators {
    let image = context.broker.controller.image();
    let coordinator = |key: &StrBytes| {
        let partition = coordinated_by(&context.broker, topic, key);
        let leader = leader_of(&context.broker, image.topic(topic), partition).id;
        let broker = image.broker(leader.0).filter(|broker| !broker.fenced);
        broker.and_then(|broker| endpoint(context, broker)).ok_or(ResponseError::CoordinatorNotAvailable)
    };
    keys.into_iter().map(|(authorized, key)| (key.clone(), authorized.and_then(|()| coordinator(&key)))).collect()
}

fn response(version: i16, found: Coordinators) -> FindCoordinatorResponse {
    let coordinators = found.into_iter().map(|(key, found)| coordinator(key, found));
    if version >= KEYS_SINCE {
        return FindCoordinatorResponse::default().with_coordinators(coordinators.collect());
    }
    let Coordinator { node_id, host, port, error_code, error_message, .. } = coordinators.last().unwrap_or_default();
    FindCoordinatorResponse::default()
        .with_error_code(error_code)
        .with_error_message(error_message)
        .with_node_id(node_id)
        .with_host(host)
        .with_port(port)
}

fn coordinator(key: StrBytes, found: Result<Endpoint, ResponseError>) -> Coordinator {
    let coordinator = Coordinator::default().with_key(key);
    match found {
        Ok(Endpoint { id, host, port, .. }) => {
            coordinator.with_error_code(NONE).with_node_id(id).with_host(host).with_port(port)
        }
        Err(error) => coordinator
            .with_error_code(error.code())
            .with_error_message(Some(text(error_message(error))))
            .with_node_id(BrokerId(-1))
            .with_port(-1),
    }
}

fn error_message(error: ResponseError) -> &'static str {
    match error {
        ResponseError::CoordinatorNotAvailable => "The coordinator is not available.",
        ResponseError::InvalidRequest => "This version of the request does not support the key type.",
        denial => denial_message(denial),
    }
}
