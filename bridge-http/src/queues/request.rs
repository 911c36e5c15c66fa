//! What all requests for queues have in common: the path, a JSON object with durations, and the broker's errors.

use std::{ops::RangeInclusive, time::Duration};

use axum::extract::{Path, Request};
use serde_json::{Map, Value, json};
use tidemark_client::{ClientError, KafkaError, error::Subject, queue::Queue, wire::queue::LOCKS_MS};

use crate::{
    bridge::Bridge,
    http::{
        error::{Kind, Problem},
        media_type::Charset,
        path,
        query::Query,
    },
    records::json_body,
};

pub(super) type QueuePath = Path<(String, String)>;

/// The members of a request's body.
pub(super) struct Members(Map<String, Value>);

pub(super) fn invalid(detail: String) -> Problem {
    Problem::new(Kind::InvalidOption, detail)
}

/// Reads a request whose body is empty, or an object with some of the `known` members.
pub(super) async fn parse(
    bridge: &Bridge,
    Path((group, topic)): QueuePath,
    request: Request,
    known: &[&str],
) -> Result<(Queue, Members), Problem> {
    path::topic(&topic)?;
    Query::parse_or_advise(request.uri().query(), &[], Some("the options of a queue go into the JSON body"))?;
    let (head, body) = request.into_parts();
    let body = bridge.bodies().take(&head.headers, body).await?;
    bridge.session.client.topic(&topic).await?;
    let members = match body.bytes.trim_ascii() {
        [] => Some(json!({})),
        _ => serde_json::from_slice(&json_body::text(&body.bytes, Charset::Utf8)?).ok(),
    };
    match members {
        Some(Value::Object(members)) if members.keys().all(|name| known.contains(&name.as_str())) => {
            Ok((Queue::new(bridge.session.client.clone(), &group, &topic), Members(members)))
        }
        _ => Err(invalid(format!(
            "the body must be a JSON object with no other members than these: {}",
            known.join(", ")
        ))),
    }
}

impl Members {
    /// Reads an optional member. `expected` completes the sentence "NAME must be".
    pub fn get<'a, T>(
        &'a self,
        name: &str,
        expected: &str,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, Problem> {
        let value = self.0.get(name).filter(|value| !value.is_null());
        value.map(|value| read(value).ok_or_else(|| invalid(format!("{name} must be {expected}")))).transpose()
    }

    pub fn duration(
        &self,
        name: &str,
        bounds_ms: &RangeInclusive<i32>,
        bounds: &str,
    ) -> Result<Option<Duration>, Problem> {
        self.get(name, &format!("a number of milliseconds or a duration such as \"30s\", {bounds}"), |value| {
            let duration = value
                .as_u64()
                .map(Duration::from_millis)
                .or_else(|| tidemark_query::time::span(value.as_str()?).ok())?;
            bounds_ms.contains(&duration.as_millis().try_into().ok()?).then_some(duration)
        })
    }

    pub fn lock(&self) -> Result<Option<Duration>, Problem> {
        self.duration("lock", &LOCKS_MS, "from 1 second to 12 hours")
    }
}

/// The schema of a duration.
pub(super) fn duration() -> Value {
    json!({"type": ["integer", "string"], "description": "Milliseconds, or a duration such as `30s`."})
}

pub(super) fn problem(error: ClientError) -> Problem {
    let (kind, detail) = match (&error, error.kafka_error().map(|error| (error.code, &*error.message))) {
        (ClientError::UnsupportedVersion { .. }, _) => {
            (Kind::QueuesUnsupported, "the brokers must run Tidemark 0.1.1 or later")
        }
        (_, Some((KafkaError::UNSUPPORTED_VERSION, why))) => (Kind::QueuesUnsupported, why),
        (_, Some((KafkaError::GROUP_ID_NOT_FOUND, _))) => {
            (Kind::GroupConflict, "a consumer group has this name; choose another for the queue")
        }
        (_, Some((KafkaError::INVALID_RECORD_STATE, why))) => (Kind::GroupConflict, why),
        (
            ClientError::Kafka { subject: subject @ Subject::Partition(..), .. },
            Some((KafkaError::LEADER_NOT_AVAILABLE, _)),
        ) => {
            return Problem::new(
                Kind::BrokerUnavailable,
                format!("{subject} has no leader; the other partitions are still served"),
            );
        }
        _ => return error.into(),
    };
    Problem::new(kind, detail)
}
