//! A request to one of the REST APIs, with access to its path parameters and its JSON body.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{FromRequestParts, RawPathParams, Request},
    http::{StatusCode, header::CONTENT_TYPE, request::Parts},
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use serde_json::Value;
use tidemark_client::admin::Outcomes;

use super::error::{RestError, code};
use crate::{
    bridge::Bridge,
    config::Dialect,
    http::{body::RequestBody, media_type::Charset, path, proxy::BaseUrl, query::Query},
    records::json_body,
};

/// The media type of all version 2 bodies that contain no records.
pub(super) const V2_JSON: &str = "application/vnd.kafka.v2+json";
/// The media type of version 3.
pub(super) const JSON: &str = "application/json";

/// The argument of every REST handler.
pub(super) struct Call {
    pub(super) bridge: Bridge,
    pub(super) head: Parts,
    parameters: RawPathParams,
    /// `Body` is not `Sync`. The mutex lets handlers hold a `&Call` across an await.
    body: tokio::sync::Mutex<Body>,
}

impl Call {
    pub(super) async fn new(bridge: Bridge, request: Request) -> Result<Self, RestError> {
        let (mut head, body) = request.into_parts();
        let parameters = RawPathParams::from_request_parts(&mut head, &()).await;
        let parameters = parameters.map_err(|error| RestError::new(code::BAD_REQUEST, error.body_text()))?;
        Ok(Self { bridge, head, parameters, body: body.into() })
    }

    pub(super) fn dialect(&self) -> Dialect {
        self.bridge.config.rest_dialect
    }

    /// Returns a percent-decoded path parameter, or an empty string if the route has none of this name.
    pub(super) fn parameter(&self, name: &str) -> &str {
        self.parameters.iter().find(|(other, _)| *other == name).map_or("", |(_, value)| value)
    }

    pub(super) fn topic(&self) -> Result<&str, RestError> {
        let topic = self.parameter("topic");
        path::topic(topic)?;
        Ok(topic)
    }

    pub(super) fn partition(&self) -> Result<i32, RestError> {
        Ok(path::partition(self.parameter("partition"))?)
    }

    /// Parses the `known` query parameters. Others are ignored, as they are by the products that the clients were
    /// written for.
    pub(super) fn query(&self, known: &[&str]) -> Result<Query, RestError> {
        Ok(Query::parse_known(self.head.uri.query(), known)?)
    }

    /// Returns the URL under which the client reached the bridge, without a trailing slash.
    pub(super) fn base_url(&self) -> String {
        match self.head.extensions.get::<Arc<BaseUrl>>().map(Arc::as_ref) {
            Some(BaseUrl { host: Some(host), scheme, prefix, .. }) => {
                format!("{}://{host}{prefix}", scheme.as_deref().unwrap_or("http"))
            }
            _ => String::new(),
        }
    }

    /// Returns the URL that the client asked for, if a proxy has replaced more than its prefix.
    pub(super) fn rewritten_url(&self) -> Option<String> {
        let BaseUrl { host, scheme, path, .. } = self.head.extensions.get::<Arc<BaseUrl>>()?.as_ref();
        Some(format!("{}://{}{}", scheme.as_deref().unwrap_or("http"), host.as_ref()?, path.as_ref()?))
    }

    pub(super) fn take_body(&mut self) -> Body {
        std::mem::take(self.body.get_mut())
    }

    /// Reads and decompresses the body, and checks that it is JSON. An empty body becomes `{}`.
    pub(super) async fn read_json(&mut self) -> Result<RequestBody, RestError> {
        let body = self.take_body();
        let mut body = self.bridge.bodies().take(&self.head.headers, body).await?;
        let is_empty = body.bytes.trim_ascii().is_empty();
        body.bytes = if is_empty { "{}".into() } else { json_body::text(&body.bytes, Charset::Utf8)? };
        Ok(body)
    }
}

/// Deserializes a JSON object.
pub(super) fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, RestError> {
    // serde would also fill a struct from an array.
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(RestError::new(code::BAD_REQUEST, "expected a JSON object"));
    }
    serde_json::from_slice(json).map_err(|error| RestError::new(code::BAD_REQUEST, error.to_string()))
}

/// Returns the result of an admin call about a single resource.
pub(super) fn only<T>(outcomes: Outcomes<T>) -> Result<T, RestError> {
    let first = outcomes.into_iter().next();
    Ok(first.ok_or_else(|| RestError::new(code::KAFKA_ERROR, "the broker's response is empty"))?.1?)
}

pub(super) fn json_response(media_type: &'static str, body: &Value) -> Response {
    ([(CONTENT_TYPE, media_type)], body.to_string()).into_response()
}

pub(super) fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}
