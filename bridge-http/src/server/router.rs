//! Collects the route table from the modules and builds the router from it. `server` handles connections.

use axum::{
    Router,
    extract::{Request, State},
    http::{Method, Uri},
    response::{IntoResponse, Response},
    routing::{MethodFilter, on},
};
use futures_util::{FutureExt, future::BoxFuture};

use super::{health, openapi};
use crate::{
    admin,
    bridge::{Bridge, admission::admit, route::Route},
    console, devices, durable,
    http::{
        error::{Kind, Problem},
        path,
    },
    iceberg, queues, rest, streams,
};

/// Returns the rows of all modules.
pub(crate) fn table() -> Vec<Route> {
    let modules = [
        health::routes(),
        openapi::routes(),
        streams::routes(),
        streams::replay::routes(),
        streams::download::routes(),
        streams::chart::routes(),
        streams::produce::routes(),
        streams::bulk::routes(),
        streams::report::routes(),
        streams::producers::routes(),
        streams::group_offsets::routes(),
        queues::receive::routes(),
        queues::settle::routes(),
        devices::adapter::routes(),
        devices::management::routes(),
        durable::routes(),
        rest::routes(),
        iceberg::routes(),
        admin::routes(),
        console::routes(),
    ];
    modules.into_iter().flatten().collect()
}

/// Builds the router. The server validates each path before it calls the router.
pub(crate) fn router(bridge: Bridge) -> Router {
    let mut router = Router::new();
    for Route { method, path, handler, is_public, render_problem, .. } in
        if is_for_devices(&bridge) { devices::adapter::routes() } else { table() }
    {
        // Only methods that HTTP does not define lack a filter.
        let Ok(filter) = MethodFilter::try_from(method) else { continue };
        let serve = move |State(bridge), request: Request| async move {
            if is_public {
                return handler(request, bridge).await;
            }
            let response = admit(&bridge, request, path, &*handler).await;
            response.unwrap_or_else(|problem| render_problem(problem, &bridge.config))
        };
        router = router.route(path, on(filter, serve));
    }
    router.fallback(unknown_path).method_not_allowed_fallback(method_not_allowed).with_state(bridge)
}

fn is_for_devices(bridge: &Bridge) -> bool {
    bridge.devices.as_ref().is_some_and(|devices| devices.is_exclusive)
}

/// Returns the topic if a request posts one record, and its path needs no decoding.
pub(crate) fn plain_post<'a, B>(bridge: &Bridge, request: &'a Request<B>) -> Option<&'a str> {
    let topic = request.uri().path().strip_prefix("/v1/streams/")?.strip_suffix("/records")?;
    (request.method() == Method::POST && path::topic(topic).is_ok() && !is_for_devices(bridge)).then_some(topic)
}

/// Serves that request as its row of the table would. It is the most frequent one, and the router would add a sixth to
/// its instructions. The box keeps the future of an idle connection small.
pub(crate) fn serve_plain_post(bridge: &Bridge, topic: String, request: Request) -> BoxFuture<'_, Response> {
    let handler =
        |request, bridge| streams::produce::post(bridge, topic, None, request).map(IntoResponse::into_response);
    admit(bridge, request, streams::produce::PATH, handler).map(IntoResponse::into_response).boxed()
}

/// Completes a problem that no route renders. Outside `/v1/`, it gets the members that Kafka REST clients read.
pub(crate) fn before_handler(problem: Problem, uri: &Uri) -> Problem {
    if uri.path().starts_with("/v1/") {
        return problem;
    }
    let (status, message) = (problem.status(), problem.to_json()["detail"].take());
    problem.member("error_code", status).member("message", message)
}

async fn unknown_path(uri: Uri) -> Problem {
    before_handler(Problem::new(Kind::UnknownPath, "/v1/openapi.json lists all paths"), &uri)
}

async fn method_not_allowed(method: Method, uri: Uri) -> Problem {
    let detail = format!("this path does not support {method}; the Allow header lists its methods");
    before_handler(Problem::new(Kind::MethodNotAllowed, detail), &uri)
}
