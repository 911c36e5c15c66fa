//! The table of the administrative routes, and the two that describe the caller and the cluster.

use std::sync::Arc;

use axum::{http::Method, response::IntoResponse};
use futures_util::FutureExt;
use serde_json::{Value, json};
use tidemark_operations::health::{ClusterState, Overview};

use super::{
    access,
    call::{Call, Handler, serve},
    copying, edges, groups, mqtt, queue_records, topics,
};
use crate::{
    bridge::route::Route,
    http::{
        error::{Kind, Problem},
        schema::string,
    },
};

/// The method, the path, the operation, the summary, the members of the body with their types, and the handler.
type Row = (Method, &'static str, &'static str, &'static str, &'static [(&'static str, &'static str)], Handler);

#[rustfmt::skip]
static ROWS: [Row; 35] = [
    (Method::GET, "/v1/admin/session", "getSession", "Returns who the caller is, and what this bridge offers.",
        &[], |call| async { Ok(session(call)) }.boxed()),
    (Method::GET, "/v1/admin/cluster", "getClusterState", "Returns what needs attention, and the brokers.",
        &[], |call| cluster(call).boxed()),
    (Method::GET, "/v1/admin/topics", "listTopicStates", "Lists the topics with their sizes.",
        &[], |call| topics::list(call).boxed()),
    (Method::GET, "/v1/admin/topics/{topic}", "getTopicState", "Returns the partitions and the settings of a topic.",
        &[], |call| topics::describe(call).boxed()),
    (Method::PUT, "/v1/admin/topics/{topic}", "addTopic", "Creates a topic.",
        &[("partitions", "integer"), ("replicas", "integer"), ("settings", "object")],
        |call| topics::create(call).boxed()),
    (Method::POST, "/v1/admin/topics/{topic}", "changeTopic", "Adds partitions, or changes settings; null resets one.",
        &[("partitions", "integer"), ("settings", "object")], |call| topics::change(call).boxed()),
    (Method::DELETE, "/v1/admin/topics/{topic}", "removeTopic", "Deletes a topic with its records.",
        &[], |call| topics::delete(call).boxed()),
    (Method::POST, "/v1/admin/topics/{topic}/preview", "previewTopicDeletion",
        "Says which records these settings would delete, or without them the deletion of the topic.",
        &[("settings", "object")], |call| topics::preview(call).boxed()),
    (Method::GET, "/v1/admin/topics/{topic}/consumers", "listTopicConsumers", "Lists the groups that read a topic.",
        &[], |call| groups::of_topic(call).boxed()),
(Method::GET, "/v1/admin/groups", "listGroups", "Lists the consumer groups and the queues.",
        &[], |call| groups::list(call).boxed()),
    (Method::GET, "/v1/admin/groups:describe", "getGroup", "Returns the members and the lag, and a queue's counts.",
        &[], |call| groups::describe(call).boxed()),
    (Method::POST, "/v1/admin/groups:reset", "resetGroup", "Previews a reset of offsets, or makes it with apply.",
        &[("to", "string"), ("topic", "string"), ("apply", "boolean")], |call| groups::reset(call).boxed()),
    (Method::POST, "/v1/admin/groups:redrive", "redriveQueue", "Delivers the dead records of a queue again.",
        &[], |call| queue_records::redrive(call).boxed()),
    (Method::GET, "/v1/admin/groups:records", "listQueueRecords", "Lists the first unfinished and dead records of a queue.",
        &[], |call| queue_records::show(call).boxed()),
    (Method::POST, "/v1/admin/groups:purge", "purgeQueue", "Deletes the waiting or the dead records from a queue.",
        &[("dead", "boolean")], |call| queue_records::purge(call).boxed()),
    (Method::POST, "/v1/admin/groups:redriveRecord", "redriveQueueRecord", "Delivers one dead record of a queue again.",
        queue_records::PLACE, |call| queue_records::redrive_one(call).boxed()),
    (Method::POST, "/v1/admin/groups:removeRecord", "removeQueueRecord", "Deletes one record from a queue.",
        queue_records::PLACE, |call| queue_records::remove_one(call).boxed()),
    (Method::POST, "/v1/admin/groups:moveRecord", "moveQueueRecord", "Moves one record of a queue to a topic.",
        queue_records::MOVE, |call| queue_records::move_one(call).boxed()),
    (Method::POST, "/v1/admin/groups:delete", "deleteGroup", "Deletes a group without members.",
        &[], |call| groups::delete(call).boxed()),
    (Method::GET, "/v1/admin/mirrors", "listMirrors", "Lists the mirrored topics with their state and lag.",
        &[], |call| copying::mirrors(call).boxed()),
    (Method::GET, "/v1/admin/routes", "listRoutes", "Lists the routes between topics.",
        &[], |call| copying::routes(call).boxed()),
    (Method::PUT, "/v1/admin/routes/{route}", "createRoute", "Creates a route, and its target if that is missing.",
        &[("from", "string"), ("to", "string"), ("where", "string"), ("select", "string"), ("start", "string")],
        |call| copying::create_route(call).boxed()),
    (Method::DELETE, "/v1/admin/routes/{route}", "deleteRoute", "Deletes a route, and keeps its target.",
        &[], |call| copying::delete_route(call).boxed()),
    (Method::GET, "/v1/admin/tables", "listTables", "Lists the Iceberg tables with their rows, lag and problems.",
        &[], |call| copying::tables(call).boxed()),
    (Method::GET, "/v1/admin/users", "listUsers", "Lists the users that have a password in the cluster.",
        &[], |call| access::users(call).boxed()),
    (Method::POST, "/v1/admin/users:delete", "deleteUser", "Deletes a user's password, and keeps the ACLs.",
        &[("user", "string")], |call| access::delete_user(call).boxed()),
    (Method::GET, "/v1/admin/acls", "listAcls", "Lists the ACLs.",
        &[], |call| access::acls(call).boxed()),
    (Method::POST, "/v1/admin/acls:create", "createAcl", "Creates one ACL.",
        access::ACL_MEMBERS, |call| access::create_acl(call).boxed()),
    (Method::POST, "/v1/admin/acls:delete", "deleteAcl", "Deletes one ACL.",
        access::ACL_MEMBERS, |call| access::delete_acl(call).boxed()),
(Method::GET, "/v1/admin/edges", "listEdges", "Lists the edges of a core, and an edge's own link.",
        &[], |call| edges::list(call).boxed()),
    (Method::POST, "/v1/admin/edges/{edge}/invite", "inviteEdge", "Returns a token with which one edge joins.",
        &[("valid_hours", "integer"), ("replace", "boolean"), ("adopt", "boolean"), ("labels", "object")], |call| edges::invite(call).boxed()),
    (Method::POST, "/v1/admin/edges/{edge}/revoke", "revokeEdge", "Locks an edge out, and keeps its topics.",
        &[], |call| edges::revoke(call).boxed()),
    (Method::GET, "/v1/admin/mqtt:clients", "listMqttClients", "Lists the MQTT clients with their subscriptions and backlogs.", &[],
        |call| mqtt::clients(call).boxed()),
    (Method::GET, "/v1/admin/mqtt:bridges", "listMqttBridges", "Lists the bridges to other MQTT brokers.", &[],
        |call| mqtt::bridges(call).boxed()),
    (Method::GET, "/v1/admin/mqtt:topics", "listMqttTopics", "Lists MQTT topics with their last values.", &[],
        |call| mqtt::topics(call).boxed()),
];

/// A part of a path, with the name and the description of its parameter.
const PARAMETERS: [(&str, &str, &str); 3] = [
    ("groups:", "group", "The name of the group."),
    ("mqtt:clients", "search", "A text in the client id or the user."),
    ("mqtt:topics", "filter", "An MQTT filter. The default is #."),
];

pub(crate) fn routes() -> Vec<Route> {
    let route = |&(ref method, path, id, summary, members, handler): &Row| {
        let parameter = PARAMETERS.into_iter().find(|(part, ..)| path.contains(part));
        let serve = move |request, bridge| {
            serve(request, bridge, (parameter.map(|(_, name, _)| name), members), handler)
                .map(IntoResponse::into_response)
                .boxed()
        };
        let mut route = Route::boxed(method.clone(), path, id, Arc::new(serve)).summary(summary);
        let mut schema = json!({"type": "object"});
        route = route.response(200, "application/json", schema.clone());
        if let Some((_, name, description)) = parameter {
            route = route.query(name, string(), description);
            route = if name == "group" { route.required() } else { route };
        }
        members.iter().for_each(|(name, kind)| schema["properties"][name]["type"] = (*kind).into());
        if members.is_empty() { route } else { route.body("application/json", schema) }
    };
    ROWS.iter().map(route).collect()
}

fn session(Call { bridge, .. }: &Call) -> Value {
    json!({
        "principal": *bridge.session.principal,
        "logins": bridge.host.logins.as_ref().is_some_and(|logins| logins.checks_credentials()),
        "devices": bridge.devices.is_some(),
        "version": env!("CARGO_PKG_VERSION"),
    })
}

async fn cluster(call: &Call) -> Result<Value, Problem> {
    let admin = call.bridge.session.client.admin();
    if let Some(overview) = Overview::query(&admin, &call.admin).await {
        return Ok(overview.summary());
    }
    match ClusterState::query(&admin, &call.admin).await? {
        state if state.is_denied => {
            Err(Problem::new(Kind::Forbidden, "this needs the permission Describe on the cluster"))
        }
        state => Ok(state.summary()),
    }
}
