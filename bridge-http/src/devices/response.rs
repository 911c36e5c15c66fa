//! What both kinds of routes have in common: the registry, the path, and Hono's errors.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::Request,
    http::{
        HeaderName, HeaderValue, Method, StatusCode, Uri,
        header::{CONTENT_TYPE, RETRY_AFTER},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tidemark_devices::{Cause, DeviceError};

use crate::{
    bridge::{Bridge, DeviceRoutes, route::Route},
    http::{
        error::Problem,
        percent,
        schema::{object, string},
    },
};

const JSON: &str = "application/json";

pub(super) struct Refusal(Box<Response>);

pub(super) type Handler = fn(Bridge, DeviceRoutes, Request) -> BoxFuture<'static, Result<Response, Refusal>>;

pub(super) fn route(method: Method, path: &'static str, id: &str, summary: &str, handler: Handler) -> Route {
    let serve = move |request, bridge: Bridge| match bridge.devices.clone() {
        Some(devices) => {
            handler(bridge, devices, request).map(|result| result.unwrap_or_else(|refusal| *refusal.0)).boxed()
        }
        None => {
            async { *Refusal::from(Cause::NotFound.because("only the HTTP port of a broker serves devices")).0 }.boxed()
        }
    };
    let route = Route::boxed(method, path, id, Arc::new(serve)).summary(summary);
    route.errors(JSON, object(&[("error", string())]), |problem, _| *Refusal::from(problem).0)
}

/// Returns the decoded segments of a path, which the server has validated.
pub(super) fn segments(uri: &Uri) -> Vec<String> {
    let decode =
        |segment: &str| String::from_utf8_lossy(&percent::decode(segment.as_bytes()).unwrap_or_default()).into_owned();
    uri.path().split('/').skip(1).map(decode).collect()
}

/// Builds a response without the headers that are empty.
pub(super) fn respond(status: u16, headers: &[(&str, &str)], body: Bytes) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    if matches!(status, 429 | 503 | 507) {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(2));
    }
    // A device or an application chooses the type of some bodies, which a browser must not run as a page of this origin.
    let sandbox = [("content-security-policy", if status == 200 { "sandbox" } else { "" })];
    for (name, value) in headers.iter().chain(&sandbox).filter(|(_, value)| !value.is_empty()) {
        if let (Ok(name), Ok(value)) =
            (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_bytes(value.as_bytes()))
        {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

impl From<DeviceError> for Refusal {
    fn from(error: DeviceError) -> Self {
        let challenge = if error.cause == Cause::Unauthorized { r#"Basic realm="devices""# } else { "" };
        Self(Box::new(respond(
            error.cause as u16,
            &[("content-type", JSON), ("www-authenticate", challenge)],
            error.to_json().into(),
        )))
    }
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        let body = format!(r#"{{"error":{}}}"#, problem.to_json()["detail"]);
        let mut response = problem.into_response().map(|_| Body::from(body));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
        Self(Box::new(response))
    }
}
