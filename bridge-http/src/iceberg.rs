//! Iceberg's REST catalogue below `/iceberg`. It is read-only, and has all tables in the namespace `default`.

use std::sync::Arc;

use axum::{
    Json,
    body::Body,
    extract::Request,
    http::{
        Method, StatusCode,
        header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use serde_json::{Value, json};
use tidemark_client::{ClientError, KafkaError};
use tidemark_messages::table::LoadTableResponse;
use tidemark_operations::table;

use crate::{
    BridgeConfig,
    bridge::{Bridge, route::Route},
    http::{
        error::{Kind, Problem},
        percent,
        schema::string,
    },
};

const NAMESPACE: &str = "default";
const JSON: &str = "application/json";

const CONFIG: &str = "/iceberg/v1/config";
const NAMESPACES: &str = "/iceberg/v1/namespaces";
const ONE_NAMESPACE: &str = "/iceberg/v1/namespaces/{namespace}";
const TABLES: &str = "/iceberg/v1/namespaces/{namespace}/tables";
const ONE_TABLE: &str = "/iceberg/v1/namespaces/{namespace}/tables/{table}";

/// The path, the operation and the summary.
const READS: [(&str, &str, &str); 5] = [
    (CONFIG, "getIcebergConfig", "Lists the requests that the Iceberg catalogue serves."),
    (NAMESPACES, "listIcebergNamespaces", "Lists the only namespace, which is default."),
    (ONE_NAMESPACE, "getIcebergNamespace", "Returns the namespace."),
    (TABLES, "listIcebergTables", "Lists the tables whose topics the caller may all read."),
    (ONE_TABLE, "loadIcebergTable", "Returns the newest metadata of a table."),
];

/// These get an answer that readers can show, in case they ignore the list of endpoints.
const WRITES: [(Method, &str, &str); 9] = [
    (Method::POST, NAMESPACES, "createIcebergNamespace"),
    (Method::DELETE, ONE_NAMESPACE, "dropIcebergNamespace"),
    (Method::POST, "/iceberg/v1/namespaces/{namespace}/properties", "changeIcebergNamespace"),
    (Method::POST, "/iceberg/v1/namespaces/{namespace}/register", "registerIcebergTable"),
    (Method::POST, TABLES, "createIcebergTable"),
    (Method::POST, ONE_TABLE, "changeIcebergTable"),
    (Method::DELETE, ONE_TABLE, "dropIcebergTable"),
    (Method::POST, "/iceberg/v1/tables/rename", "renameIcebergTable"),
    (Method::POST, "/iceberg/v1/transactions/commit", "changeIcebergTables"),
];

pub(crate) fn routes() -> Vec<Route> {
    let object = || json!({"type": "object"});
    let mut routes = Vec::new();
    for (path, id, summary) in READS {
        let serve = move |request, bridge| read(path, request, bridge).map(finish).boxed();
        let route = Route::boxed(Method::GET, path, id, Arc::new(serve)).summary(summary).response(200, JSON, object());
        routes.push(match path {
            NAMESPACES => {
                route.query("parent", string(), "Lists the namespaces within this one, of which there are none.")
            }
            _ => route,
        });
    }
    for (method, path, id) in WRITES {
        let refuse = |_, _| async { finish(Err(read_only())) }.boxed();
        let route =
            Route::boxed(method, path, id, Arc::new(refuse)).summary("Refuses a change of the Iceberg catalogue.");
        routes.push(route.response(403, JSON, object()));
    }
    routes.into_iter().map(|route| route.errors(JSON, object(), |problem, _: &BridgeConfig| failure(problem))).collect()
}

fn read_only() -> Response {
    failure(Problem::new(Kind::Forbidden, "the catalogue is read-only, because the cluster alone writes its tables"))
}

fn finish(answer: Result<Response, Response>) -> Response {
    ([(CACHE_CONTROL, "no-store")], answer.unwrap_or_else(|refusal| refusal)).into_response()
}

/// Returns a problem with its status and its headers, in Iceberg's format.
fn failure(problem: Problem) -> Response {
    let kind = match problem.status() {
        401 => "NotAuthorizedException",
        403 => "ForbiddenException",
        400..500 => "BadRequestException",
        _ => "ServiceUnavailableException",
    };
    let message = problem.to_json()["detail"].take();
    let mut head = problem.into_response().into_parts().0;
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(CONTENT_TYPE);
    let body = error(head.status, kind, message).into_body();
    ([(CONTENT_TYPE, JSON)], Response::from_parts(head, body)).into_response()
}

fn error(status: StatusCode, kind: &str, message: impl Into<Value>) -> Response {
    (status, Json(json!({"error": {"message": message.into(), "type": kind, "code": status.as_u16()}}))).into_response()
}

async fn read(path: &str, request: Request, bridge: Bridge) -> Result<Response, Response> {
    let (head, _) = request.into_parts();
    let part = |index| {
        let decoded = percent::decode(head.uri.path().split('/').nth(index)?.as_bytes()).unwrap_or_default();
        Some(String::from_utf8_lossy(&decoded).into_owned())
    };
    let parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    let parent = parameters.filter(|(name, value)| name == "parent" && !value.is_empty()).last();
    let namespace = part(4).or(parent.map(|(_, value)| value.into_owned()));
    if let Some(other) = namespace.as_ref().filter(|name| !name.eq_ignore_ascii_case(NAMESPACE)) {
        let message = format!("there is no namespace {other:.100}; all tables are in {NAMESPACE}");
        // Spark looks for a metadata table only after it has heard that a table is missing.
        let kind = if path == ONE_TABLE { "NoSuchTableException" } else { "NoSuchNamespaceException" };
        return Err(error(StatusCode::NOT_FOUND, kind, message));
    }
    let admin = bridge.session.client.with_own_connections().admin();
    let load = async |name: Option<&str>| table::load(&admin, name).await.map_err(|error| failure(unavailable(error)));
    let answer = match path {
        CONFIG => {
            let paths = READS[1..].iter().map(|(path, ..)| path.replace("/iceberg/v1", "/v1/{prefix}"));
            let mut endpoints: Vec<_> = paths.map(|path| format!("GET {path}")).collect();
            endpoints.extend([1, 3].map(|index| endpoints[index].replace("GET", "HEAD")));
            Json(json!({"defaults": {}, "overrides": {}, "endpoints": endpoints})).into_response()
        }
        NAMESPACES => {
            Json(json!({"namespaces": Vec::from_iter(namespace.is_none().then_some([NAMESPACE]))})).into_response()
        }
        ONE_NAMESPACE => Json(json!({"namespace": [NAMESPACE], "properties": {}})).into_response(),
        TABLES => {
            let names = load(None).await?.names.into_iter();
            let identifiers: Value = names.map(|name| json!({"namespace": [NAMESPACE], "name": name})).collect();
            Json(json!({"identifiers": identifiers})).into_response()
        }
        _ => {
            let name = part(6).unwrap_or_default();
            let loaded = load(Some(&name)).await?;
            if loaded.names.is_empty() {
                let message = format!("there is no table {name:.100}, or you may not read all of its topics");
                return Err(error(StatusCode::NOT_FOUND, "NoSuchTableException", message));
            }
            ([(CONTENT_TYPE, JSON)], Body::from(table_json(&loaded))).into_response()
        }
    };
    Ok(if head.method == Method::HEAD { StatusCode::NO_CONTENT.into_response() } else { answer })
}

/// The broker's own sentence says what is wrong with the store.
fn unavailable(error: ClientError) -> Problem {
    match error.kafka_error() {
        Some(own) if own.code == KafkaError::KAFKA_STORAGE_ERROR => {
            Problem::new(Kind::BrokerUnavailable, own.message.clone())
        }
        _ => error.into(),
    }
}

/// It tells a reader where the bucket is, but never has keys.
fn table_json(table: &LoadTableResponse) -> Vec<u8> {
    let mut config = json!({});
    if let Some(region) = &table.region {
        config["s3.region"] = region.as_str().into();
        config["client.region"] = region.as_str().into();
    }
    if let Some(endpoint) = &table.endpoint {
        config["s3.endpoint"] = endpoint.as_str().into();
        config["s3.path-style-access"] = table.has_bucket_in_path.to_string().into();
    }
    let location = Value::from(table.metadata_location.as_str());
    let begin = format!("{{\"metadata-location\":{location},\"config\":{config},\"metadata\":");
    [begin.as_bytes(), &table.metadata, b"}"].concat()
}
