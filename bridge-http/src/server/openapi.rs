//! `GET /v1/openapi.json`: the route table as an OpenAPI 3.1 document.
//!
//! The document is built for each request, so that it takes no memory while nobody asks for it.

use std::sync::Arc;

use axum::{
    Extension, Json,
    http::{Method, StatusCode},
};
use serde_json::{Value, json};

use super::router;
use crate::{
    bridge::route::Route,
    http::{
        proxy::BaseUrl,
        schema::{any, boolean, integer, nullable, object, string},
    },
};

pub(crate) fn routes() -> Vec<Route> {
    let route = |path, id| {
        Route::new(Method::GET, path, id, serve).public().summary("Returns this description.").response(
            200,
            "application/json",
            any(),
        )
    };
    vec![
        route("/v1/openapi.json", "getOpenApi"),
        route("/openapi", "getOpenApiAtStrimziPath"),
        route("/openapi/v3", "getOpenApiV3AtStrimziPath"),
    ]
}

async fn serve(base_url: Option<Extension<Arc<BaseUrl>>>) -> Json<Value> {
    // Strimzi's bridge takes X-Forwarded-Path for the prefix here.
    let prefix = base_url.as_ref().map_or("", |base_url| base_url.path.as_ref().unwrap_or(&base_url.prefix));
    Json(document(router::table(), prefix))
}

/// Describes `routes`, which a proxy may serve below `prefix`.
fn document(routes: Vec<Route>, prefix: &str) -> Value {
    let problem = object(&[
        ("type", string()),
        ("title", string()),
        ("status", integer()),
        ("detail", string()),
        ("retryable", boolean()),
        ("kafka_error", nullable(integer())),
    ]);
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {"title": "Tidemark HTTP bridge", "version": env!("CARGO_PKG_VERSION")},
        "servers": [{"url": if prefix.is_empty() { "/" } else { prefix }}],
        "security": [{}, {"basic": []}, {"bearer": []}, {"certificate": []}],
        "components": {
            "schemas": {"Problem": problem},
            "securitySchemes": {
                "basic": {"type": "http", "scheme": "basic"},
                "bearer": {"type": "http", "scheme": "bearer"},
                "certificate": {"type": "mutualTLS"},
            },
        },
    });
    for Route { method, path, mut operation, .. } in routes {
        complete_responses(&mut operation["responses"]);
        // OpenAPI has no notation for a parameter that spans several segments.
        let path = path.replace("{*", "{");
        let names = path.split('{').skip(1).filter_map(|rest| rest.split('}').next());
        let item = &mut document["paths"][&path];
        item["parameters"] = names.map(path_parameter).collect();
        item[method.as_str().to_ascii_lowercase()] = operation;
    }
    document
}

/// Adds the error response that every route has, and the descriptions that OpenAPI requires.
fn complete_responses(responses: &mut Value) {
    responses["default"]["content"]["application/problem+json"]["schema"] =
        json!({"$ref": "#/components/schemas/Problem"});
    for (status, response) in responses.as_object_mut().into_iter().flatten() {
        if response.get("description").is_none() {
            let reason = status.parse::<StatusCode>().ok().and_then(|status| status.canonical_reason());
            response["description"] = reason.unwrap_or("The request failed.").into();
        }
    }
}

fn path_parameter(name: &str) -> Value {
    let schema = match name {
        "topic" => json!({"type": "string", "pattern": "^[A-Za-z0-9._-]{1,249}$"}),
        "partition" => json!({"type": "integer", "minimum": 0, "maximum": i32::MAX}),
        _ => json!({"type": "string", "minLength": 1}),
    };
    json!({"name": name, "in": "path", "required": true, "schema": schema})
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_route_has_a_summary_a_response_and_a_unique_id() {
        let document = document(router::table(), "");
        let mut ids = BTreeSet::new();
        for Route { method, path, .. } in router::table() {
            let operation = &document["paths"][path.replace("{*", "{")][method.as_str().to_ascii_lowercase()];
            assert!(operation["summary"].is_string(), "{method} {path} has no summary");
            assert!(operation["responses"].as_object().unwrap().len() > 1, "{method} {path} has no response");
            assert!(ids.insert(operation["operationId"].to_string()), "{method} {path} repeats an id");
        }
    }
}
