//! Waits until new partitions have leaders, so that a client can produce immediately after creating them.

use std::time::Duration;

use kafka_protocol::error::ResponseError;

use super::{context::RequestContext, resource::ResourceError};
use crate::controller::Controller;

/// The longest wait. A Raft group that has no leader by then has lost brokers.
const WAIT_MS_MAX: i32 = 5_000;

/// Waits until all partitions of these topics have leaders. It uses at most half of the request's timeout, so that even
/// a forwarded response arrives in time. A broker that is stopping does not wait, because its response would be lost, and
/// the repeated request would fail on the topics that it has created.
pub(super) async fn await_leaders(controller: &Controller, topics: &[&str], timeout_ms: i32) {
    let is_led = |name: &&str| {
        let image = controller.image();
        image.topic(name).is_none_or(|topic| topic.partitions.iter().all(|partition| partition.has_leader()))
    };
    let mut followed = controller.image_handle().follow();
    let all_have_leaders = async {
        while !topics.iter().all(is_led) {
            if followed.changed().await.is_err() {
                return;
            }
        }
    };
    let within = Duration::from_millis((timeout_ms / 2).clamp(0, WAIT_MS_MAX).unsigned_abs().into());
    let mut is_stopping = controller.is_stopping.subscribe();
    // Clients find a later leader by retrying.
    tokio::select! {
        biased;
        _ = tokio::time::timeout(within, all_have_leaders) => {}
        _ = is_stopping.wait_for(|is_stopping| *is_stopping) => {}
    }
}

/// Fails if this broker could not create its partitions of a topic, which then exists but does not work.
pub(super) fn check_created(context: &RequestContext, topic: &str) -> Result<(), ResourceError> {
    let missing = context.broker.partitions.describe_missing(Some(topic));
    missing.map_or(Ok(()), |message| Err(ResourceError::new(ResponseError::KafkaStorageError, message)))
}
