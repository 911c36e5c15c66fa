//! The routes for operators: `/`, `/healthy`, `/ready` and `/metrics`.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Json,
    extract::State,
    http::{
        HeaderMap, HeaderValue, Method, Uri,
        header::{CONTENT_TYPE, VARY},
        request::Parts,
    },
    response::IntoResponse,
};
use serde_json::{Value, json};
use tidemark_server_gateway::Actor;
use tokio::time::timeout;

use crate::{
    bridge::{Bridge, admission, route::Route},
    console,
    http::{
        coding,
        error::{Kind, Problem},
        preferences,
        proxy::BaseUrl,
        query::{Query, invalid},
        schema::{any, boolean, object, one_of, string, unsigned},
    },
};

const EDGE_LABEL: &str = "{edge=\"";
/// The bridge is not ready if the brokers take longer than this to respond.
const READY_IN: Duration = Duration::from_secs(2);

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/", "getRoot", root)
            .public()
            .summary("Returns the name and version of the bridge, and links to its main routes. Browsers get a page.")
            .response(200, "text/html", string())
            .response(200, "application/json", object(&[("name", string()), ("version", string()), ("links", any())])),
        Route::new(Method::GET, "/healthy", "getHealth", healthy)
            .public()
            .summary("Succeeds while the process is running.")
            .response(200, "application/json", object(&[("healthy", boolean())])),
        Route::new(Method::GET, "/ready", "getReadiness", ready)
            .public()
            .summary("Succeeds while a write to any partition would succeed.")
            .query(
                "scope",
                one_of(&["cluster", "broker"]),
                "With broker, succeeds while this broker has caught up and can serve, even if another one has failed.",
            )
            .response(200, "application/json", object(&[("ready", boolean()), ("brokers?", unsigned())])),
        Route::new(Method::GET, "/metrics", "getMetrics", metrics)
            .public()
            .summary("Returns the metrics of the process in the Prometheus text format.")
            .response(200, "text/plain", string()),
    ]
}

/// Returns the page to browsers, and JSON to all other clients.
async fn root(base_url: Option<Extension<Arc<BaseUrl>>>, headers: HeaderMap) -> impl IntoResponse {
    let response =
        if preferences::prefers_html(&headers) { console::page() } else { index(base_url.as_ref()).into_response() };
    ([(VARY, "accept")], response)
}

/// Returns the name, the version and links to the main routes.
fn index(base_url: Option<&Extension<Arc<BaseUrl>>>) -> Json<Value> {
    let link = |path: &str| format!("{}{path}", base_url.as_ref().map_or("", |base_url| base_url.prefix.as_str()));
    Json(json!({
        "name": "tidemark",
        "version": env!("CARGO_PKG_VERSION"),
        "bridge_version": env!("CARGO_PKG_VERSION"),
        "links": {
            "streams": link("/v1/streams"),
            "produce": link("/v1/streams/{topic}/records"),
            "replay": link("/v1/streams/{topic}/partitions/{partition}/records"),
            "partition": link("/v1/streams/{topic}/partitions/{partition}"),
            "openapi": link("/v1/openapi.json"),
            "healthy": link("/healthy"),
            "ready": link("/ready"),
            "metrics": link("/metrics"),
        },
    }))
}

/// Succeeds while the process is running.
pub(crate) async fn healthy() -> Json<Value> {
    Json(json!({"healthy": true}))
}

/// Succeeds if a write to any partition would.
pub(crate) async fn ready(State(bridge): State<Bridge>, uri: Uri) -> Result<Json<Value>, Problem> {
    if *bridge.stopping.borrow() {
        return Err(Problem::new(Kind::BrokerUnavailable, "the bridge is stopping"));
    } else if Query::parse_known(uri.query(), &["scope"])?.is_second("scope", ["cluster", "broker"])? {
        let probe = bridge
            .probe
            .as_ref()
            .ok_or_else(|| invalid("this bridge has no broker of its own; leave out the scope".to_owned()))?;
        probe.readiness().await.map_err(|cause| Problem::new(Kind::BrokerUnavailable, cause))?;
        return Ok(Json(json!({"ready": true})));
    }
    admission::check_service(&bridge, None)?;
    match timeout(READY_IN, bridge.session.client.check_writable()).await {
        Ok(Ok(brokers)) => Ok(Json(json!({"ready": true, "brokers": brokers}))),
        // Probes repeat every few seconds, so their failures are not logged.
        Ok(Err(error)) => Err(match error.kafka_error() {
            Some(error) => Problem::new(Kind::BrokerUnavailable, format!("a write would fail with {}", error.name))
                .member("kafka_error", error.code),
            None => Problem::new(Kind::BrokerUnavailable, "a broker cannot be reached"),
        }),
        Err(_) => Err(Problem::new(Kind::BrokerUnavailable, "no broker answered in time")),
    }
}

/// Whether the caller could also run `tidemark edge list`.
async fn may_see_edges(bridge: &Bridge, head: &Parts) -> bool {
    let Ok((bridge, _)) = admission::authenticate(bridge, head).await else { return false };
    let actor = Actor { principal: bridge.session.principal.clone(), address: bridge.session.address };
    bridge.broker.as_ref().is_some_and(|broker| broker.may_describe_cluster(&actor))
}

/// Counters of the process and the bridge, for Prometheus.
pub(crate) async fn metrics(State(bridge): State<Bridge>, head: Parts) -> impl IntoResponse {
    let mut page = (bridge.metrics_page)();
    if page.contains(EDGE_LABEL)
        && bridge.probe.as_ref().is_some_and(|probe| probe.hides_edges())
        && !may_see_edges(&bridge, &head).await
    {
        page = page.lines().filter(|line| !line.contains(EDGE_LABEL)).flat_map(|line| [line, "\n"]).collect();
        page += "# The series of single edges need a login with Describe on the cluster.\n";
    }
    bridge.counters.expose(&mut page);
    if let Some(probe) = &bridge.probe {
        page += &probe.metrics().await;
    }
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, content_type)]);
    let page = coding::encode(coding::accepted(&head.headers), &mut headers, page.into_bytes()).await;
    (headers, page)
}
