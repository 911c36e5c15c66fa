//! One row of the route table: a method and a path, their handler, and their description.
//!
//! Each module returns its rows from a function `routes`. `router` serves them, and `openapi` describes them.

use std::sync::Arc;

use axum::{
    extract::Request,
    handler::Handler,
    http::Method,
    response::{IntoResponse, Response},
};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};

use super::Bridge;
use crate::{BridgeConfig, http::error::Problem};

/// A handler without its type, so that the table can hold it.
pub(crate) type BoxedHandler = Arc<dyn Fn(Request, Bridge) -> BoxFuture<'static, Response> + Send + Sync>;

/// Turns a problem into the error response of a route's API.
pub(crate) type ProblemRenderer = fn(Problem, &BridgeConfig) -> Response;

/// A row of the route table.
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) handler: BoxedHandler,
    /// Whether the route needs no login.
    pub(crate) is_public: bool,
    pub(crate) render_problem: ProblemRenderer,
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

    pub(crate) fn boxed(method: Method, path: &'static str, id: &str, handler: BoxedHandler) -> Self {
        let operation = json!({"operationId": id, "parameters": [], "responses": {}});
        Self {
            method,
            path,
            handler,
            is_public: false,
            render_problem: |problem, _| problem.into_response(),
            operation,
        }
    }

    /// Serves the route without a login. Its handler gets the bridge's own client, and must not reveal topics or
    /// records.
    pub(crate) fn public(mut self) -> Self {
        self.is_public = true;
        self.operation["security"] = json!([]);
        self
    }

    /// Gives the route another error format than problem details.
    pub(crate) fn errors(self, media_type: &str, schema: Value, render_problem: ProblemRenderer) -> Self {
        Self { render_problem, ..self.error_body(media_type, schema) }
    }

    /// Describes a further media type that a response with an error status can have.
    pub(crate) fn error_body(mut self, media_type: &str, schema: Value) -> Self {
        self.operation["responses"]["default"]["content"][media_type]["schema"] = schema;
        self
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

    /// Marks the parameter that was described last as required.
    pub(crate) fn required(mut self) -> Self {
        if let Some(parameter) = self.operation["parameters"].as_array_mut().and_then(|all| all.last_mut()) {
            parameter["required"] = true.into();
        }
        self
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
