//! Runs this broker's session with the controller: registration, heartbeats, leadership reports and the controlled
//! shutdown. `controller::Agent` decides which request to send.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use super::{kind::Kind, links::Links};
use crate::{
    controller::{
        Agent, Controller, ControllerReply, DamagedReplica, Leadership, Registration, RejectionReason, Request, Step,
        View,
    },
    os::descriptors,
    partition::Partitions,
    transport::Lane,
};

/// The in-sync replicas change without an event, so they are polled.
const CHECK_INTERVAL_MS: i64 = 1000;
/// The interval between two warnings about a missing controller.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The advice in that warning.
pub(super) const NO_MAJORITY: &str =
    "start more than half of the metadata's voters; if their disks are lost: `tidemark cluster recover`";
/// The time that other brokers get to take over before this broker stops anyway.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The session with the controller.
#[derive(Debug)]
pub(in crate::node) struct Member {
    pub links: Links,
    pub partitions: Arc<Partitions>,
    pub controller: Arc<Controller>,
    pub registration: Registration,
    pub heartbeat_interval_ms: i64,
    pub stop: watch::Receiver<bool>,
    /// Set once this broker may stop.
    pub stopped: watch::Sender<bool>,
}

impl Member {
    /// Runs until the broker may stop.
    pub async fn run(mut self) {
        let mut agent = Agent::new(self.registration.clone()).with_heartbeat_interval(self.heartbeat_interval_ms);
        agent = agent.with_capacity(descriptors::replicas_max());
        let started = Instant::now();
        let now_ms = || i64::try_from(started.elapsed().as_millis()).unwrap_or(i64::MAX);
        let mut shutdown_deadline: Option<Instant> = None;
        let mut checked_ms = i64::MIN;
        let mut last_contact = Instant::now();
        // The sender is gone once the broker has failed.
        while self.stop.has_changed().is_ok() {
            if *self.stop.borrow() && shutdown_deadline.is_none() {
                shutdown_deadline = Some(Instant::now() + SHUTDOWN_TIMEOUT);
                agent.stop();
            }
            if shutdown_deadline.is_some_and(|deadline| agent.may_stop() || Instant::now() >= deadline) {
                if !agent.may_stop() {
                    // This is normal if the other brokers have already stopped.
                    tracing::info!("no other broker took over this broker's partitions; stopping anyway");
                }
                self.stopped.send_replace(true);
                return;
            }
            let led = self.led();
            let (image, metadata_offset) = (self.controller.image(), self.controller.image_handle().applied());
            let view = View { now_ms: now_ms(), image: &image, metadata_offset, led: &led };
            match agent.next(&view) {
                Step::Send(request) => {
                    let response = match shutdown_deadline {
                        Some(deadline) => timeout_at(deadline, self.ask(&request)).await.ok().flatten(),
                        None => self.ask(&request).await,
                    };
                    let decides = !matches!(
                        response,
                        None | Some(ControllerReply::Refused(RejectionReason::NotController { .. }))
                    );
                    if decides || last_contact.elapsed() > LOG_INTERVAL {
                        if !decides {
                            tracing::warn!(
                                next_step = NO_MAJORITY,
                                "no controller answers, so the metadata cannot change"
                            );
                        }
                        last_contact = Instant::now();
                    }
                    agent.on_response(&request, response, now_ms());
                    if let Some(why) = agent.refused() {
                        tracing::error!(?why, "the controller rejected this broker's registration");
                    }
                }
                Step::WaitUntil(until_ms) => {
                    if now_ms().saturating_sub(checked_ms) > CHECK_INTERVAL_MS {
                        checked_ms = now_ms();
                        agent.replace(self.damaged().await);
                    } else {
                        self.wait(until_ms.saturating_sub(now_ms()).min(CHECK_INTERVAL_MS)).await;
                    }
                }
            }
        }
    }

    async fn wait(&mut self, ms: i64) {
        let wait = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let mut image = self.controller.image_handle().follow();
        let stopping = *self.stop.borrow();
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = self.partitions.role_changed() => {}
            _ = image.changed() => {}
            _ = self.stop.changed(), if !stopping => {}
        }
    }

    fn led(&self) -> Vec<Leadership> {
        let led = self.partitions.leaderships().into_iter();
        led.map(|led| Leadership {
            topic_id: led.topic_id,
            partition: led.partition,
            leader_epoch: led.leader_epoch,
            isr: led.in_sync,
            members: led.members,
        })
        .collect()
    }

    async fn ask(&self, request: &Request) -> Option<ControllerReply> {
        let controller = self.controller.active_controller()?;
        let response = self.links.call(controller, Lane::Bulk, Kind::Controller, request.encode().into()).await;
        match response {
            Ok(response) => ControllerReply::decode(&response).ok(),
            Err(error) => {
                tracing::debug!(controller, %error, "the controller does not answer");
                None
            }
        }
    }

    /// Returns the local replicas that must be replaced.
    async fn damaged(&self) -> Vec<DamagedReplica> {
        let damaged = self.partitions.to_be_replaced(&self.controller.image()).await.into_iter();
        damaged
            .map(|(topic_id, partition, node)| {
                tracing::warn!(%topic_id, partition, %node, "a replica is damaged; requesting a replacement");
                (topic_id, partition, node.into())
            })
            .collect()
    }
}
