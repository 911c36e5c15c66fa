//! Collects the rows that the REST APIs add to the route table, and connects their handlers to their error format.

use std::sync::Arc;

use axum::{http::Method, response::Response};

use super::{
    call::{Call, JSON, V2_JSON},
    consumer,
    error::RestError,
    fetch, produce, topics, v3,
};
use crate::{
    bridge::route::{BoxedHandler, Route},
    http::schema::{integer, object, string},
};

pub(crate) fn routes() -> Vec<Route> {
    let modules = [
        topics::routes(),
        produce::routes(),
        fetch::routes(),
        consumer::routes(),
        v3::topics::routes(),
        v3::produce::routes(),
    ];
    modules.into_iter().flatten().collect()
}

/// Creates a row whose handler takes a [`Call`], and whose errors have the format of the path's API version.
pub(super) fn route<F>(
    method: Method,
    path: &'static str,
    id: &str,
    handler: impl Fn(Call) -> F + Send + Sync + 'static,
) -> Route
where
    F: Future<Output = Result<Response, RestError>> + Send + 'static,
{
    let handler = Arc::new(handler);
    let is_v3 = path.starts_with("/v3/");
    let handler: BoxedHandler = Arc::new(move |request, bridge| {
        let handler = Arc::clone(&handler);
        Box::pin(async move {
            let dialect = bridge.config.rest_dialect;
            let result = async { handler(Call::new(bridge, request).await?).await }.await;
            result
                .unwrap_or_else(|error| if is_v3 { error.into_v3_response() } else { error.into_v2_response(dialect) })
        })
    });
    let route = Route::boxed(method, path, id, handler);
    let schema = object(&[("error_code", integer()), ("message", string())]);
    if is_v3 {
        route.errors(JSON, schema, |problem, _| RestError::from(problem).into_v3_response())
    } else {
        route.errors(V2_JSON, schema, |problem, config| RestError::from(problem).into_v2_response(config.rest_dialect))
    }
}
