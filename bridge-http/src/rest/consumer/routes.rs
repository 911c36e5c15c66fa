//! The routes below `/consumers`. Each request is executed on this node or forwarded to the node of its instance.

use std::time::Duration;

use axum::{
    http::{Method, StatusCode, header::ALLOW},
    response::{IntoResponse, Response},
};
use serde_json::{Value, json};
use tidemark_client::admin::OffsetSpec;
use tokio::time::sleep;

use super::{
    command::{self, Command, Subscription},
    forward::{self, Forwarder},
    poll::Poll,
    registry::{InstanceKey, Instances},
    settings::InstanceSettings,
};
use crate::{
    bridge::route::Route,
    http::schema::{any, array, object, string, unsigned},
    rest::{
        call::{Call, V2_JSON, json_response},
        error::RestError,
        record_list::RecordList,
        routes::route,
    },
};

const INSTANCE: &str = "/consumers/{group}/instances/{instance}";
const SUBSCRIPTION: &str = "/consumers/{group}/instances/{instance}/subscription";
const ASSIGNMENTS: &str = "/consumers/{group}/instances/{instance}/assignments";
const RECORDS: &str = "/consumers/{group}/instances/{instance}/records";
const OFFSETS: &str = "/consumers/{group}/instances/{instance}/offsets";
const POSITIONS: &str = "/consumers/{group}/instances/{instance}/positions";
const BEGINNING: &str = "/consumers/{group}/instances/{instance}/positions/beginning";
const END: &str = "/consumers/{group}/instances/{instance}/positions/end";

type Parser = fn(&Call, &[u8]) -> Result<Command, RestError>;

pub(crate) fn routes() -> Vec<Route> {
    let partitions = || object(&[("partitions", partition_list(&[]))]);
    let offsets = || partition_list(&[("offset", unsigned()), ("metadata?", string())]);
    vec![
        route(Method::POST, "/consumers/{group}", "createConsumer", create)
            .summary("Creates a consumer instance in a group.")
            .body(V2_JSON, InstanceSettings::schema())
            .response(200, V2_JSON, object(&[("instance_id", string()), ("base_uri", string())])),
        command_route(Method::DELETE, INSTANCE, "deleteConsumer", |_, _| Ok(Command::Delete))
            .summary("Deletes an instance, which leaves its group."),
        command_route(Method::POST, SUBSCRIPTION, "subscribe", command::subscribe)
            .summary("Subscribes to a list of topics or to a pattern.")
            .body(V2_JSON, object(&[("topics?", array(string())), ("topic_pattern?", string())])),
        command_route(Method::GET, SUBSCRIPTION, "listSubscriptions", |_, _| Ok(Command::GetSubscription))
            .summary("Returns the topics that an instance reads.")
            .response(200, V2_JSON, object(&[("topics", array(string())), ("partitions?", array(any()))])),
        command_route(Method::DELETE, SUBSCRIPTION, "unsubscribe", |_, _| Ok(Command::Subscribe(Subscription::None)))
            .summary("Ends the subscription or the manual assignment."),
        command_route(Method::POST, ASSIGNMENTS, "assign", command::assign)
            .summary("Assigns partitions manually.")
            .body(V2_JSON, partitions()),
        command_route(Method::GET, ASSIGNMENTS, "listAssignments", |_, _| Ok(Command::GetAssignment))
            .summary("Returns the partitions that an instance reads.")
            .response(200, V2_JSON, partitions()),
        RecordList::describe(command_route(Method::GET, RECORDS, "poll", |call, _| {
            Poll::parse(call).map(Command::Poll)
        }))
        .summary("Returns the next records and moves the positions of the instance."),
        command_route(Method::POST, OFFSETS, "commit", command::commit)
            .summary("Commits the given offsets, or the positions of the instance if the body is empty.")
            .body(V2_JSON, object(&[("offsets?", offsets())]))
            .response(200, V2_JSON, array(any())),
        command_route(Method::GET, OFFSETS, "listCommittedOffsets", command::get_committed)
            .summary("Returns the committed offsets of the group.")
            .body(V2_JSON, partitions())
            .response(200, V2_JSON, object(&[("offsets", offsets())])),
        command_route(Method::POST, POSITIONS, "seek", command::seek)
            .summary("Moves positions to offsets or to times.")
            .body(
                V2_JSON,
                object(&[("offsets?", offsets()), ("timestamps?", partition_list(&[("timestamp", any())]))]),
            ),
        command_route(Method::POST, BEGINNING, "seekToBeginning", |_, body| {
            command::seek_to(OffsetSpec::Earliest, body)
        })
        .summary("Moves positions to the first record.")
        .body(V2_JSON, partitions()),
        command_route(Method::POST, END, "seekToEnd", |_, body| command::seek_to(OffsetSpec::Latest, body))
            .summary("Moves positions to the end of their partitions.")
            .body(V2_JSON, partitions()),
    ]
}

fn partition_list(more_members: &[(&str, Value)]) -> Value {
    array(object(&[&[("topic", string()), ("partition", unsigned())], more_members].concat()))
}

fn command_route(method: Method, path: &'static str, id: &str, parser: Parser) -> Route {
    let has_content = method == Method::GET;
    let route = route(method, path, id, move |call| execute(call, parser));
    if has_content { route } else { route.status(204, "The request succeeded.") }
}

async fn create(mut call: Call) -> Result<Response, RestError> {
    let body = call.read_json().await?;
    let group = call.parameter("group");
    let settings = InstanceSettings::parse(group, &body.bytes, call.dialect())?;
    let random_name = || format!("consumer-{}", call.bridge.session.client.environment().random().uuid());
    let key = InstanceKey::new(&call, settings.name.clone().unwrap_or_else(random_name));
    // The lookup checks that the caller may use the group.
    call.bridge.session.client.admin().group_coordinator(group).await?;
    let instances = call.bridge.states.get::<Instances>();
    let forwarder = Forwarder::new(&call, &key, &body.bytes).filter(|_| settings.name.is_some());
    let is_elsewhere = async || match &forwarder {
        Some(forwarder) => forwarder.search().await.map(|found| found.is_some()),
        None => Ok(false),
    };
    while !is_elsewhere().await? {
        instances.create(&call.bridge, key.clone(), settings.clone())?;
        // Of two nodes that create the same name at once, at least one finds the other's instance here.
        let is_taken = is_elsewhere().await;
        if matches!(is_taken, Ok(false)) {
            let response = json!({"instance_id": key.name, "base_uri": forward::client_url(&call, &key)});
            return Ok(json_response(V2_JSON, &response));
        }
        instances.remove(&key);
        is_taken?;
        sleep(Duration::from_millis(call.bridge.session.client.environment().random().below(100))).await;
    }
    Err(key.already_exists())
}

async fn execute(mut call: Call, parser: Parser) -> Result<Response, RestError> {
    let body = call.read_json().await?;
    let key = InstanceKey::new(&call, call.parameter("instance").to_owned());
    let instance = call.bridge.states.get::<Instances>().get(&key);
    if let Some(response) = forward::presence_response(&call, instance.is_some()) {
        return Ok(response);
    }
    let command = parser(&call, &body.bytes)?;
    let is_poll = matches!(command, Command::Poll(_));
    if is_poll && call.head.method == Method::HEAD {
        // A poll with HEAD would move the positions and discard the records.
        return Ok((StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET")]).into_response());
    }
    match (instance, Forwarder::new(&call, &key, &body.bytes), command) {
        (Some(instance), _, command) => instance.execute(&call.bridge, &key, command).await,
        (None, Some(forwarder), Command::Poll(poll)) => tokio::select! {
            response = forwarder.forward() => response,
            // This closes the connection to the other node, which then ends the poll.
            () = poll.client_gone() => Err(RestError::unavailable("the client closed the connection during the poll")),
        },
        (None, Some(forwarder), _) => forwarder.forward().await,
        (None, None, _) => Err(key.not_found()),
    }
}
