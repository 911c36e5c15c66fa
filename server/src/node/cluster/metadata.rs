//! Applies committed metadata records to the image in order, and makes the log's leader the active controller.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    controller::{Controller, Role as ControllerRole},
    node::metadata_log,
    os::blocking::off_runtime,
    partition::{FetchWaiter, Partition, Partitions},
    raft::Role,
};

/// The interval at which the active controller checks for expired broker sessions.
const TICK_EVERY: Duration = Duration::from_millis(500);
/// The log is also polled, only as a safeguard against a lost wake-up.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a failed read.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The metadata's log and the controller that follows it.
#[derive(Debug, Clone)]
pub(in crate::node) struct Metadata {
    pub partitions: Arc<Partitions>,
    pub controller: Arc<Controller>,
}

impl Metadata {
    /// Never returns.
    pub async fn run(self) {
        tokio::join!(self.follow_records(), self.follow_leader());
    }

    fn log(&self) -> &Arc<Partition> {
        self.partitions.metadata_log()
    }

    /// Never returns. A single broker needs this too, for a change that is committed after its proposer has given up.
    pub async fn follow_records(&self) {
        loop {
            let seen = self.log().high_watermark();
            // A log that was truncated to a snapshot starts with that snapshot.
            let from = self.controller.image_handle().applied().max(self.log().log_start_offset());
            if from < seen {
                let mut follows = true;
                // Creating and deleting replicas waits for the disk.
                let read = off_runtime(|| {
                    metadata_log::read_batches(self.log(), from, |base_offset, records, next_offset| {
                        follows &= self.controller.apply_committed(base_offset, records, next_offset);
                    })
                });
                match read {
                    Ok(()) if follows => {}
                    // The start of the log may have been deleted in the meantime.
                    Ok(()) => tokio::time::sleep(RETRY_EVERY).await,
                    Err(error) => {
                        tracing::error!(%error, from, "cannot apply the metadata log");
                        tokio::time::sleep(RETRY_EVERY).await;
                    }
                }
                continue;
            }
            let waiter = FetchWaiter::new(1);
            self.log().watch(&waiter, seen);
            waiter.wait(Instant::now() + POLL_INTERVAL).await;
        }
    }

    async fn follow_leader(&self) {
        loop {
            let role = match self.log().role() {
                Role::Solo { epoch } | Role::Leader { epoch } => ControllerRole::Active { epoch },
                Role::Follower { leader, .. } => {
                    ControllerRole::Observer { leader: leader.map(crate::raft::NodeId::broker) }
                }
            };
            if role != self.controller.role() {
                tracing::info!(?role, "the controller role of this broker has changed");
                self.controller.set_role(role);
            }
            if matches!(role, ControllerRole::Active { .. }) {
                self.controller.tick().await;
                // DescribeQuorum needs this. For other logs, the leadership reports refresh the members.
                self.log().update_caught_up_times();
                let _ = tokio::time::timeout(TICK_EVERY, self.partitions.metadata_role_changed()).await;
            } else {
                self.partitions.metadata_role_changed().await;
            }
        }
    }
}
