//! One request to an administrative route, and the errors that only such requests have.

use std::time::Duration;

use axum::{
    Json,
    extract::Request,
    http::header::CACHE_CONTROL,
    response::{IntoResponse, Response},
};
use futures_util::future::BoxFuture;
use serde_json::Value;
use tidemark_client::{Admin, ClientError, KafkaError, ReadError, error::Subject};
use tidemark_operations::OperationError;

use crate::{
    bridge::Bridge,
    http::{
        error::{Kind, Problem},
        media_type::Charset,
        percent,
        query::{Query, invalid},
    },
    records::json_body,
};

const RESPONSE_WITHIN: Duration = Duration::from_secs(50);

pub(super) type Handler = fn(&Call) -> BoxFuture<'_, Result<Value, Problem>>;

pub(super) struct Call {
    pub bridge: Bridge,
    pub admin: Admin,
    /// The topic, the route or the edge in the path, or the value of the query's parameter, which can have slashes.
    pub name: String,
    pub body: Value,
}

/// `members` are those that the body may have.
pub(super) async fn serve(
    request: Request,
    bridge: Bridge,
    (parameter, members): (Option<&'static str>, &[(&str, &str)]),
    handler: Handler,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let query = Query::parse(head.uri.query(), parameter.as_slice())?;
    let in_path = percent::decode(head.uri.path().split('/').nth(4).unwrap_or_default().as_bytes()).unwrap_or_default();
    let name = match parameter.and_then(|name| query.text(name)) {
        None | Some("") if parameter == Some("group") => {
            return Err(invalid("the parameter group must name a group".to_owned()));
        }
        name => name.map_or_else(|| String::from_utf8_lossy(&in_path).into_owned(), str::to_owned),
    };
    let bytes = bridge.bodies().take(&head.headers, body).await?.bytes;
    let mut body = Value::Null;
    if !bytes.trim_ascii().is_empty() {
        body = serde_json::from_slice(&json_body::text(&bytes, Charset::Utf8)?).unwrap_or_default();
        for (name, value) in body.as_object().ok_or_else(|| wrong_member("the body must be a JSON object"))? {
            let known = members.iter().find(|(own, _)| own == name);
            let (_, kind) = known.ok_or_else(|| {
                wrong_member(&format!("the member {name:.40?} is unknown; /v1/openapi.json lists the members"))
            })?;
            let fits = [
                ("string", value.is_string()),
                ("integer", value.is_i64()),
                ("boolean", value.is_boolean()),
                ("object", value.is_object()),
            ];
            if !fits.contains(&(kind, true)) {
                return Err(wrong_member(&format!("{name} must have the type {kind}")));
            }
        }
    }
    // A request that waits for a lost controller must not hold up the caller's reads and writes.
    let call = Call { admin: bridge.session.client.with_own_connections().admin(), bridge, name, body };
    let late = |_| {
        Problem::new(Kind::BrokerUnavailable, "the cluster has not answered in time; a change may still have been made")
    };
    let value = tokio::time::timeout(RESPONSE_WITHIN, handler(&call)).await.map_err(late)??;
    Ok(([(CACHE_CONTROL, "no-store")], Json(value)).into_response())
}

pub(super) fn wrong_member(detail: &str) -> Problem {
    Problem::new(Kind::InvalidOption, detail)
}

impl Call {
    /// Returns a member unless it is missing or empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.body[name].as_str().filter(|text| !text.is_empty())
    }

    pub fn required(&self, name: &str) -> Result<&str, Problem> {
        self.text(name).ok_or_else(|| wrong_member(&format!("the body needs the member {name}")))
    }

    /// Returns a member that must be a positive number.
    pub fn count<N: TryFrom<i64>>(&self, name: &str) -> Result<Option<N>, Problem> {
        let checked = |number: i64| {
            N::try_from(number)
                .ok()
                .filter(|_| number > 0)
                .ok_or_else(|| wrong_member(&format!("{name} cannot be {number}")))
        };
        self.body[name].as_i64().map(checked).transpose()
    }
}

/// Passes on the broker's own words for a change that it refuses.
pub(super) fn refusal(error: ClientError) -> Problem {
    let (known, general) = (error.kafka_error().cloned(), || Problem::from(&error));
    match known {
        Some(own) if own.code == KafkaError::GROUP_ID_NOT_FOUND => {
            Problem::new(Kind::NotFound, error.to_string()).kafka(own.code)
        }
        // A request can have several topics, and this message names the unknown one.
        Some(own)
            if own.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION
                && matches!(error, ClientError::Kafka { subject: Subject::Topic(_), .. }) =>
        {
            Problem::new(Kind::UnknownTopic, error.to_string()).kafka(own.code)
        }
        // An unknown or invalid topic, a missing permission and a failed login have their own statuses.
        Some(own) if own.retryable || matches!(own.code, 3 | 17 | 29..=31 | 58) => general(),
        Some(own) => Problem::new(Kind::Refused, own.message).kafka(own.code),
        None => error.into(),
    }
}

/// Returns the outcome of a request about one thing.
pub(super) fn only<T>(outcomes: Vec<(String, Result<T, ClientError>)>) -> Result<T, Problem> {
    tidemark_operations::only(outcomes).map_err(refusal)
}

impl From<OperationError> for Problem {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Request(ReadError::Client(error)) => refusal(error),
            OperationError::Request(error) => error.into(),
            refused @ OperationError::Refused { .. } => Self::new(Kind::Refused, refused.to_string()),
        }
    }
}
