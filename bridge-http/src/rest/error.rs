//! Errors of the REST APIs: `{"error_code":…,"message":…}`.
//!
//! `crate::http::error` decides the status for an error of the cluster. This file adds the errors of consumer groups and of
//! topic creation, and Confluent's codes.

use axum::{
    http::{HeaderMap, StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use serde_json::{Map, Value, json};
use tidemark_client::{ClientError, ConsumeError, KafkaError, ProduceError, ReadError};
use tidemark_gateway::OutOfMemory;

use super::call::{JSON, V2_JSON, json_response};
use crate::{
    config::Dialect,
    http::error::{Kind, Problem},
    upload::Tally,
};

/// Confluent's error codes. The first three digits are the HTTP status.
pub(super) mod code {
    pub(crate) const BAD_REQUEST: u16 = 400;
    pub(crate) const NOT_FOUND: u16 = 404;
    pub(crate) const CONFLICT: u16 = 409;
    pub(crate) const TOO_LARGE: u16 = 413;
    pub(crate) const UNSUPPORTED_MEDIA_TYPE: u16 = 415;
    pub(crate) const UNPROCESSABLE: u16 = 422;
    pub(crate) const INTERNAL: u16 = 500;
    pub(crate) const REJECTED_BY_KAFKA: u16 = 40002;
    pub(crate) const NOT_AUTHENTICATED: u16 = 40101;
    pub(crate) const NOT_AUTHORIZED: u16 = 40301;
    pub(crate) const UNKNOWN_TOPIC: u16 = 40401;
    pub(crate) const UNKNOWN_PARTITION: u16 = 40402;
    pub(crate) const UNKNOWN_INSTANCE: u16 = 40403;
    pub(crate) const FORMAT_MISMATCH: u16 = 40601;
    pub(crate) const INSTANCE_EXISTS: u16 = 40902;
    pub(crate) const ILLEGAL_STATE: u16 = 40903;
    pub(crate) const INVALID_CONSUMER_CONFIG: u16 = 42204;
    pub(crate) const INVALID_PAYLOAD: u16 = 42206;
    pub(crate) const INVALID_BATCH: u16 = 42208;
    pub(crate) const KAFKA_ERROR: u16 = 50002;
    pub(crate) const RETRIABLE_KAFKA_ERROR: u16 = 50003;
    pub(crate) const BROKER_UNAVAILABLE: u16 = 50302;
}

/// The failure of a request, or of one record in it.
#[derive(Debug, Clone)]
pub(super) struct RestError {
    /// One of [`code`], or an HTTP status.
    pub(super) code: u16,
    pub(super) message: String,
    /// Response headers such as `Retry-After`.
    headers: Option<Box<HeaderMap>>,
    /// Further members of the response body.
    members: Option<Box<Map<String, Value>>>,
}

impl RestError {
    pub(super) fn new(code: u16, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), headers: None, members: None }
    }

    /// An error with the status 503 and `Retry-After`.
    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Problem::new(Kind::BrokerUnavailable, message).into()
    }

    /// Converts the problem of a read. These APIs have no status of their own for an offset beyond the end.
    pub(super) fn of_read(problem: impl Into<Problem>) -> Self {
        let error = Self::from(problem.into());
        if error.code == StatusCode::RANGE_NOT_SATISFIABLE {
            Self::new(code::REJECTED_BY_KAFKA, error.message)
        } else {
            error
        }
    }

    pub(super) fn status(&self) -> u16 {
        if self.code < 1000 { self.code } else { self.code / 100 }
    }

    /// Turns the error of a record into that of its request. The response keeps `results`, the body that reports on each
    /// record.
    pub(super) fn of_request(mut self, tally: &Tally, results: Value) -> Self {
        if tally.written > 0 {
            self.message += &format!("; {} other records of the request were written", tally.written);
        }
        tally.add_headers(self.headers.get_or_insert_default());
        if let Value::Object(members) = results {
            self.members = Some(Box::new(members));
        }
        self
    }

    pub(super) fn to_json(&self, dialect: Dialect) -> Value {
        let code = if dialect == Dialect::Strimzi { self.status() } else { self.code };
        let mut body = self.members.as_deref().cloned().unwrap_or_default();
        body.extend([("error_code".to_owned(), code.into()), ("message".to_owned(), self.message.as_str().into())]);
        body.into()
    }

    pub(super) fn into_v2_response(self, dialect: Dialect) -> Response {
        let mut body = self.to_json(dialect);
        if dialect == Dialect::Strimzi && self.code == code::BAD_REQUEST {
            body["validation_errors"] = json!([self.message]);
        }
        self.respond(V2_JSON, &body)
    }

    pub(super) fn into_v3_response(self) -> Response {
        let body = self.to_json(Dialect::Confluent);
        self.respond(JSON, &body)
    }

    fn respond(self, media_type: &'static str, body: &Value) -> Response {
        let status = StatusCode::from_u16(self.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, *self.headers.unwrap_or_default(), json_response(media_type, body)).into_response()
    }
}

impl From<OutOfMemory> for RestError {
    fn from(error: OutOfMemory) -> Self {
        Problem::from(error).into()
    }
}

impl From<Problem> for RestError {
    fn from(problem: Problem) -> Self {
        let body = problem.to_json();
        let mut message = body["detail"].as_str().unwrap_or_default().to_owned();
        if body["maybe_written"] == true {
            message.push_str("; the record may have been written");
        }
        let (mut head, _) = problem.into_response().into_parts();
        head.headers.remove(CONTENT_TYPE);
        let code = match head.status.as_u16() {
            401 => code::NOT_AUTHENTICATED,
            403 => code::NOT_AUTHORIZED,
            404 if body["type"] == "/problems/unknown-partition" => code::UNKNOWN_PARTITION,
            404 => code::UNKNOWN_TOPIC,
            500 => code::KAFKA_ERROR,
            503 => code::BROKER_UNAVAILABLE,
            status => status,
        };
        Self { code, message, headers: Some(Box::new(head.headers)), members: None }
    }
}

impl From<ClientError> for RestError {
    fn from(error: ClientError) -> Self {
        let code = match error.kafka_error().map(|error: &KafkaError| error.name) {
            Some("TOPIC_ALREADY_EXISTS") => code::CONFLICT,
            Some(
                "ILLEGAL_GENERATION" | "UNKNOWN_MEMBER_ID" | "INCONSISTENT_GROUP_PROTOCOL" | "GROUP_MAX_SIZE_REACHED",
            ) => code::ILLEGAL_STATE,
            Some("REBALANCE_IN_PROGRESS") => return Self::unavailable(error.to_string()),
            Some("OFFSET_METADATA_TOO_LARGE" | "POLICY_VIOLATION" | "TOPIC_DELETION_DISABLED") => {
                code::REJECTED_BY_KAFKA
            }
            Some(name) if name.starts_with("INVALID_") => code::REJECTED_BY_KAFKA,
            _ => return Problem::from(error).into(),
        };
        Self::new(code, error.to_string())
    }
}

impl From<ProduceError> for RestError {
    fn from(error: ProduceError) -> Self {
        Problem::from(error).into()
    }
}

impl From<ReadError> for RestError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            ReadError::OffsetOutOfRange { .. } => Self::new(code::REJECTED_BY_KAFKA, error.to_string()),
            ReadError::Damaged { .. } => Problem::from(error).into(),
        }
    }
}

impl From<ConsumeError> for RestError {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::Read(error) => error.into(),
            ConsumeError::NoOffset { .. } => Self::new(code::ILLEGAL_STATE, error.to_string()),
        }
    }
}
