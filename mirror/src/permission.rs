//! Turns an authorization error into a message that names the missing permission.

use std::fmt::Display;

use tidemark_client::{ClientError, KafkaError};

/// TOPIC_, GROUP_ and CLUSTER_AUTHORIZATION_FAILED.
const AUTHORIZATION_FAILED: [i16; 3] = [29, 30, 31];

/// One of the two clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Target,
}

pub(crate) fn is_denied(error: &KafkaError) -> bool {
    AUTHORIZATION_FAILED.contains(&error.code)
}

/// These words are in every message about a missing permission.
pub(crate) const DENIES: &str = "denies access";

/// Returns the message for a missing permission on a resource such as `topic a`.
pub(crate) fn denied(side: Side, operations: &str, resource: impl Display) -> String {
    let cluster = if side == Side::Source { "source" } else { "target" };
    format!(
        "the {cluster} {DENIES}: the user needs {operations} on {resource}; \
         grant it there with `tidemark acl`, or with --expose kafka=write if that is an edge behind its link"
    )
}

/// Adds the required permission to the result of a request.
pub(crate) trait PermissionContext {
    /// Replaces an authorization error with one that names these operations on the topic.
    fn requires(self, side: Side, operations: &str, topic: &str) -> Self;
}

impl<T> PermissionContext for Result<T, ClientError> {
    fn requires(self, side: Side, operations: &str, topic: &str) -> Self {
        self.map_err(|error| match error.kafka_error().is_some_and(is_denied) {
            true => ClientError::Invalid(denied(side, operations, format_args!("topic {topic}"))),
            false => error,
        })
    }
}
