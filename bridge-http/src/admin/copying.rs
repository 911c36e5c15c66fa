//! Lists mirrored topics and Iceberg tables, and lists, creates and deletes the routes between topics.

use serde_json::{Value, json};
use tidemark_client::{ClientError, admin::NewRoute};
use tidemark_link::copies::{self, StoreError};
use tidemark_operations::{route, table};
use tidemark_query::{Clauses, Query, position::Position};

use super::call::{Call, refusal, wrong_member};
use crate::http::{
    error::{Kind, Problem},
    path,
};

pub(super) async fn mirrors(call: &Call) -> Result<Value, Problem> {
    let copies = copies::describe(&call.bridge.session.client, &[]).await.map_err(|error| match error {
        _ if error.is_denied() => Problem::new(Kind::Forbidden, error.to_string()),
        StoreError::Client(error) if !matches!(error, ClientError::Invalid(_)) => refusal(error),
        other => Problem::new(Kind::Refused, other.to_string()),
    })?;
    Ok(
        json!({"copies": copies.into_iter().map(|(object, _)| object).collect::<Value>(), "now_ms": call.bridge.now_ms()}),
    )
}

pub(super) async fn tables(call: &Call) -> Result<Value, Problem> {
    let tables = table::describe(&call.admin, false).await.map_err(refusal)?;
    Ok(json!({"tables": tables.iter().map(table::to_json).collect::<Value>(), "now_ms": call.bridge.now_ms()}))
}

pub(super) async fn routes(call: &Call) -> Result<Value, Problem> {
    let routes = call.admin.describe_routes().await.map_err(refusal)?;
    Ok(Value::from_iter([("routes", route::describe_all(&call.admin, &routes).await)]))
}

pub(super) async fn create_route(call: &Call) -> Result<Value, Problem> {
    let (client, source, target) = (&call.bridge.session.client, call.required("from")?, call.required("to")?);
    path::topic(&source.replace('*', "x")).and(path::topic(target))?;
    let query = Query::for_route(Clauses::from_fn(|name| call.text(name)), source)?;
    let text = call.text("start").unwrap_or("earliest");
    let start: Position = text.parse().map_err(|cause| wrong_member(&format!("start: {cause}")))?;
    let mut new = NewRoute {
        name: call.name.clone(),
        source: source.to_owned(),
        target: target.to_owned(),
        ..route::with_query(&query, None)?
    };
    route::set_start(client, &mut new, &query, start.in_zone(text, query.zone()).bound(call.bridge.now_ms())).await?;
    let created = route::add(client, &new, &query).await?;
    Ok(json!({"route": call.name, "from": source, "to": target, "created_target": created.is_some()}))
}

pub(super) async fn delete_route(call: &Call) -> Result<Value, Problem> {
    call.admin.remove_route(&call.name).await.map(|()| json!({"route": call.name, "deleted": true})).map_err(refusal)
}
