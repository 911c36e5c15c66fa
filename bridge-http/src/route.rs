//! One row of the route table: a method and a path, their handler, and their description.
//!
//! Each module returns its rows from a function `routes`. `router` serves them, and `openapi` describes them.

use std::sync::Arc;

use axum::{extract::Request, handler::Handler, http::Method, response::Response};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};

use crate::bridge::Bridge;

/// A handler without its type, so that the table can hold it.
pub(crate) type BoxedHandler = Arc<dyn Fn(Request, Bridge) -> BoxFuture<'static, Response> + Send + Sync>;

/// A row of the route table.
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) handler: BoxedHandler,
    /// The OpenAPI operation object. `openapi` adds the path parameters and the default error response.
    pub(crate) operation: Value,
}

impl Route {
    /// Creates a row. `id` is the unique `operationId`. A row for GET also serves HEAD, unless HEAD has its own.
    ///
    /// The `State<Bridge>` that the handler extracts has the client and the producer of the request's principal.
    pub(crate) fn new<H, T>(method: Method, path: &'static str, id: &str, handler: H) -> Self
    where
        H: Handler<T, Bridge>,
    {
        let handler: BoxedHandler = Arc::new(move |request, bridge| Box::pin(handler.clone().call(request, bridge)));
        Self::boxed(method, path, id, handler)
    }

    fn boxed(method: Method, path: &'static str, id: &str, handler: BoxedHandler) -> Self {
        Self { method, path, handler, operation: json!({"operationId": id, "parameters": [], "responses": {}}) }
    }

    /// Sets the sentence that says what the route does.
    pub(crate) fn summary(mut self, summary: &str) -> Self {
        self.operation["summary"] = summary.into();
        self
    }

    /// Describes an optional query parameter.
    pub(crate) fn query(self, name: &str, schema: Value, description: &str) -> Self {
        self.parameter("query", name, schema, description)
    }

    /// Describes an optional request header.
    pub(crate) fn header(self, name: &str, schema: Value, description: &str) -> Self {
        self.parameter("header", name, schema, description)
    }

    fn parameter(mut self, location: &str, name: &str, schema: Value, description: &str) -> Self {
        let mut parameter = json!({"name": name, "in": location, "description": description});
        parameter["schema"] = schema;
        if let Value::Array(parameters) = &mut self.operation["parameters"] {
            parameters.push(parameter);
        }
        self
    }

    /// Describes the request body in one media type. Call it once for each type.
    pub(crate) fn body(mut self, media_type: &str, schema: Value) -> Self {
        self.operation["requestBody"]["content"][media_type]["schema"] = schema;
        self
    }

    /// Describes a response status.
    pub(crate) fn status(mut self, status: u16, description: &str) -> Self {
        self.operation["responses"][status.to_string()]["description"] = description.into();
        self
    }

    /// Describes the body of a response in one media type. Call it once for each type.
    pub(crate) fn response(mut self, status: u16, media_type: &str, schema: Value) -> Self {
        self.operation["responses"][status.to_string()]["content"][media_type]["schema"] = schema;
        self
    }
}
