//! `GET /v1/streams/{topic}/producers/{id}`: the progress of a producer across the partitions of a topic.

use axum::{
    Json,
    extract::{Path, Request, State},
    http::Method,
};
use serde_json::{Value, json};
use tidemark_gateway::Progress;

use super::identity::Name;
use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::{Kind, Problem},
        path,
        query::Query,
        schema::{object, string, unsigned},
    },
};

pub(crate) fn routes() -> Vec<Route> {
    let progress =
        object(&[("producer", string()), ("epoch", unsigned()), ("seq", unsigned()), ("resume_seq", unsigned())]);
    vec![
        Route::new(Method::GET, "/v1/streams/{topic}/producers/{id}", "getProducer", get)
            .summary("Returns the last epoch and sequence number of a producer, and where it can resume.")
            .response(200, "application/json", progress),
    ]
}

async fn get(
    State(bridge): State<Bridge>,
    Path((topic, name)): Path<(String, String)>,
    request: Request,
) -> Result<Json<Value>, Problem> {
    path::topic(&topic)?;
    Query::parse(request.uri().query(), &[])?;
    let progress = Progress::load(&bridge.session, &topic, Name::Producer(&name).id(&bridge, &topic)).await?;
    let unknown = || format!("producer {name:?} has written nothing to topic {topic} in the last 24 hours");
    let last = progress.last().ok_or_else(|| Problem::new(Kind::UnknownProducer, unknown()))?;
    // Invalid records after the last one may have been corrected since, so a client must not leave them out.
    let resume_seq = last.resume_at.min(last.number.saturating_add(1));
    Ok(Json(json!({"producer": name, "epoch": last.epoch, "seq": last.number, "resume_seq": resume_seq})))
}
