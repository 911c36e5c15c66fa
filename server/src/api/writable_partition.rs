//! Finds the partition for the requests of the HTTP bridge, such as IdempotentAppend, with the checks of Produce.

use std::{sync::Arc, time::Duration};

use kafka_protocol::error::ResponseError;
use tidemark_wire::own_topics::is_coordinated;
use tokio::time::timeout;

use super::{context::RequestContext, error_code::ErrorCode, partition_lookup::partition_of};
use crate::{
    metadata::Operation,
    partition::{AppendError, Deduplicator, Partition},
};

/// How long a response waits for the commit.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request holds up its connection while a table is loaded. The client retries after that.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// The error fields of a response.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) error_code: i16,
    pub(super) error_message: Option<String>,
}

impl From<ResponseError> for Rejection {
    fn from(error: ResponseError) -> Self {
        Self { error_code: error.code(), error_message: None }
    }
}

impl From<AppendError> for Rejection {
    fn from(error: AppendError) -> Self {
        Self { error_code: error.error_code(), error_message: Some(error.to_string()) }
    }
}

/// Returns the partition if this broker has it and the client may write to it.
pub(super) fn find(context: &RequestContext, name: &str, index: i32) -> Result<Arc<Partition>, Rejection> {
    context.authorize_topic(Operation::Write, name)?;
    let image = context.broker.controller.image();
    let topic = image.topic(name);
    let partition = partition_of(&context.broker, topic, index)?;
    if is_coordinated(name) || image.is_route_state(name) {
        return Err(ResponseError::InvalidTopicException.into());
    }
    if let Some(Err(why)) = topic.map(|topic| context.check_disk_quota(&image, topic)) {
        return Err(Rejection { error_message: Some(why), ..ResponseError::PolicyViolation.into() });
    }
    match topic.and_then(|topic| topic.mirror.as_ref()).filter(|mirror| mirror.is_read_only()) {
        Some(mirror) => {
            Err(Rejection { error_message: Some(mirror.refusal(name)), ..ResponseError::PolicyViolation.into() })
        }
        None => Ok(partition),
    }
}

/// Waits briefly for the partition's table of stamps.
pub(super) async fn deduplicator(partition: Arc<Partition>, only_fences: bool) -> Result<Deduplicator, Rejection> {
    Ok(timeout(LOAD_TIMEOUT, partition.deduplicator_for(only_fences))
        .await
        .map_err(|_| ResponseError::CoordinatorLoadInProgress)??)
}
