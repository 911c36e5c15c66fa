//! Follows a command for a sender that waits for its delivery.

use std::{sync::Arc, time::Duration};

use tidemark_client::RecordPosition;
use tidemark_server_gateway::TopicView;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::{
    Router,
    claim::{State, Step},
    progress::CommandId,
};

/// Some broker has delivered or refused a command without a lifetime by then, unless the cluster has failed.
const END_WITHIN: Duration = Duration::from_secs(60);

/// How a command has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandEnd {
    /// The device has confirmed it, or it is stored for a sleeping device or for the device's edge.
    Delivered,
    /// It was never sent to the device.
    NotDelivered,
    /// The device has refused it, or may have it.
    Unknown,
}

impl Router {
    pub(crate) async fn end_of(&self, topic: TopicView, position: RecordPosition) -> CommandEnd {
        let RecordPosition { partition, offset: Some(offset), timestamp_ms } = position else {
            return CommandEnd::Unknown;
        };
        let (id, wake) = (
            CommandId { partition: format!("{}/{partition}", topic.id.simple()), offset, timestamp_ms },
            Arc::new(Notify::new()),
        );
        let _steps = self.steps.listen(id.key(), &wake);
        let deadline = Instant::now() + END_WITHIN;
        loop {
            let step = self.claims.rows().get(&id.key()).and_then(|row| Step::decode(row));
            match step {
                Some(Step { state: State::Delivered, .. }) => return CommandEnd::Delivered,
                // An attempt would have been a step before these.
                Some(Step { state: State::Refusing, number: 1 } | Step { state: State::Refused, number: 2 }) => {
                    return CommandEnd::NotDelivered;
                }
                Some(Step { state: State::Refusing | State::Refused, .. }) => return CommandEnd::Unknown,
                _ if id.is_settled(&self.claims.rows()) => return CommandEnd::Unknown,
                _ => {}
            }
            if timeout_at(deadline, wake.notified()).await.is_err() {
                return CommandEnd::Unknown;
            }
        }
    }
}
