//! Keeps a share consumer in its group, and learns its assignment.

use std::{sync::Arc, time::Duration};

use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use tokio::{sync::watch, time::sleep};
use uuid::Uuid;

use crate::{
    ClientError, KafkaError,
    admin::{group_id, outcome, text, topic_name},
    cluster::Cluster,
    coordinator::Coordinator,
};

const FENCED_MEMBER_EPOCH: i16 = 110;
const JOINS: i32 = 0;
const LEAVES: i32 = -1;
/// Kafka gives a new member no partitions at first, so it asks again early.
const EARLY_INTERVAL: Duration = Duration::from_millis(500);

/// The assigned partitions, or why the member is not in the group.
pub(super) type Assignment = Result<Vec<(Uuid, i32)>, ClientError>;

/// The identity of a share consumer.
#[derive(Debug)]
pub(super) struct Member {
    pub cluster: Arc<Cluster>,
    pub coordinator: Coordinator,
    pub group: String,
    pub id: String,
    pub topics: Vec<String>,
}

impl Member {
    async fn heartbeat(&self, epoch: i32, is_full: bool) -> Result<ShareGroupHeartbeatResponse, ClientError> {
        let build = |_| {
            ShareGroupHeartbeatRequest::default()
                .with_group_id(group_id(&self.group))
                .with_member_id(text(&self.id))
                .with_member_epoch(epoch)
                .with_subscribed_topic_names(is_full.then(|| self.topics.iter().map(|name| topic_name(name)).collect()))
        };
        let read = |mut response: ShareGroupHeartbeatResponse| {
            outcome(response.error_code, response.error_message.take(), response)
        };
        self.coordinator.call_once(self.cluster.config.request_timeout, build, read).await
    }

    /// Sends heartbeats until the group refuses the member for good.
    pub async fn stay(self: Arc<Self>, assignment: watch::Sender<Assignment>) {
        let (mut epoch, mut failures, mut early) = (JOINS, 0, 10);
        loop {
            match self.heartbeat(epoch, epoch == JOINS || failures > 0).await {
                Ok(response) => {
                    if let Some(assigned) = response.assignment {
                        let ids = assigned
                            .topic_partitions
                            .iter()
                            .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
                        drop(assignment.send_replace(Ok(ids.collect())));
                    }
                    (epoch, failures, early) = (response.member_epoch, 0, (early - 1).max(0));
                    let is_early = early > 0 && assignment.borrow().as_ref().is_ok_and(Vec::is_empty);
                    sleep(if is_early {
                        EARLY_INTERVAL
                    } else {
                        Duration::from_millis(response.heartbeat_interval_ms.max(10) as u64)
                    })
                    .await;
                    continue;
                }
                Err(error) if epoch != JOINS && is_forgotten(&error) => epoch = JOINS,
                Err(error) if error.retryable() && failures == 8 => {
                    tracing::warn!(%error, "the share consumer cannot reach its coordinator, and keeps trying")
                }
                Err(error) if error.retryable() => {}
                Err(error) => return drop(assignment.send_replace(Err(error))),
            }
            failures += 1;
            sleep(self.cluster.pause(failures)).await;
        }
    }

    pub async fn leave(&self) -> Result<(), ClientError> {
        let left = match self.heartbeat(LEAVES, false).await {
            // The coordinator may have moved.
            Err(error) if error.retryable() => self.heartbeat(LEAVES, false).await,
            left => left,
        };
        left.map(drop).or_else(|error| if is_forgotten(&error) { Ok(()) } else { Err(error) })
    }
}

fn is_forgotten(error: &ClientError) -> bool {
    error.kafka_error().is_some_and(|error| {
        matches!(error.code, KafkaError::UNKNOWN_MEMBER_ID | KafkaError::GROUP_ID_NOT_FOUND | FENCED_MEMBER_EPOCH)
    })
}
