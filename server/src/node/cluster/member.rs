//! Runs this broker's session with the controller: registration, heartbeats, leadership reports and the controlled
//! shutdown. `controller::Agent` decides which request to send.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use super::{kind::Kind, links::Links};
use crate::{
    controller::{
        Agent, Controller, ControllerReply, DamagedReplica, Leadership, Registration, RejectionReason, Request, Step,
        View, needs_report,
    },
    liveness::Impairment,
    os::descriptors,
    partition::Partitions,
    transport::Lane,
};

/// The in-sync replicas change without an event, so they are polled.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// With thousands of partitions, polling takes at most one part in this many of a core.
const POLLING_PART: u32 = 200;
/// The same for the scans after changes, of which a failover brings thousands.
const CHANGES_PART: u32 = 10;
/// The interval between two warnings about a missing controller.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The advice in that warning.
pub(super) const NO_MAJORITY: &str = "start more than half of the metadata's voters, or repair the network to them; only if their disks are lost: `tidemark cluster recover`";
/// A broker stops anyway once no other has taken over a partition for this long, or after `HAND_OVER_MAX`. That is less than
/// the 30 s after which Kubernetes kills it.
const HAND_OVER_PAUSE_MAX: Duration = Duration::from_secs(5);
pub(super) const HAND_OVER_MAX: Duration = Duration::from_secs(22);

/// The progress of a controlled shutdown.
struct HandOver {
    began: Instant,
    deadline: Instant,
    led: usize,
}

impl HandOver {
    fn begin(led: usize) -> Self {
        Self { began: Instant::now(), deadline: Instant::now() + HAND_OVER_PAUSE_MAX, led }
    }

    /// Takes the number of partitions that this broker still leads, and returns whether the time is up.
    fn has_expired(&mut self, led: usize) -> bool {
        if led < self.led {
            (self.led, self.deadline) = (led, (Instant::now() + HAND_OVER_PAUSE_MAX).min(self.began + HAND_OVER_MAX));
        }
        Instant::now() >= self.deadline
    }
}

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

/// The partitions that this broker has found to lead.
struct Scan {
    /// The leaderships that the metadata may lack.
    unreported: Vec<Leadership>,
    /// The number of leaderships in the last scan of all partitions, its time, and the time until the next one.
    led: usize,
    polled_at: Instant,
    interval: Duration,
    /// No scan follows a change before this time.
    paused_until: Instant,
    metadata_offset: i64,
    /// A role or the metadata has changed since.
    is_stale: bool,
}

impl Scan {
    fn new(now: Instant) -> Self {
        Self {
            unreported: Vec::new(),
            led: 0,
            polled_at: now,
            interval: Duration::ZERO,
            paused_until: now,
            metadata_offset: -1,
            is_stale: true,
        }
    }

    fn due(&self) -> Instant {
        if self.is_stale { self.paused_until } else { self.polled_at + self.interval }
    }
}

impl Member {
    /// Runs until the broker may stop.
    pub async fn run(mut self) {
        let mut agent = Agent::new(self.registration.clone()).with_heartbeat_interval(self.heartbeat_interval_ms);
        agent = agent.with_capacity(descriptors::replicas_max()).with_file(self.controller.shared_file());
        let started = Instant::now();
        let now_ms = || i64::try_from(started.elapsed().as_millis()).unwrap_or(i64::MAX);
        let mut hand_over: Option<HandOver> = None;
        let (mut scan, mut checked) = (Scan::new(started), started);
        let mut last_contact = Instant::now();
        // The sender is gone once the broker has failed.
        while self.stop.has_changed().is_ok() {
            if *self.stop.borrow() && hand_over.is_none() {
                self.scan(&mut scan, true);
                hand_over = Some(HandOver::begin(scan.led));
                agent.stop();
            }
            if hand_over.as_mut().is_some_and(|hand_over| agent.may_stop() || hand_over.has_expired(scan.led)) {
                if !agent.may_stop() {
                    // This is normal if the other brokers have already stopped.
                    tracing::info!(led = scan.led, "other brokers have not taken over all partitions; stopping anyway");
                }
                self.stopped.send_replace(true);
                return;
            }
            let (image, metadata_offset) = (self.controller.image(), self.controller.image_handle().applied());
            scan.is_stale |=
                self.partitions.role_changed().now_or_never().is_some() || scan.metadata_offset != metadata_offset;
            if scan.due() <= Instant::now() {
                self.scan(&mut scan, hand_over.is_some());
            }
            let view = View { now_ms: now_ms(), image: &image, metadata_offset, led: &scan.unreported };
            match agent.next(&view) {
                Step::Send(request) => {
                    let response = match &hand_over {
                        Some(HandOver { deadline, .. }) => {
                            timeout_at(*deadline, self.ask(&request)).await.ok().flatten()
                        }
                        None => self.ask_until_stopped(&request).await,
                    };
                    let decides = !matches!(
                        response,
                        None | Some(ControllerReply::Refused(RejectionReason::NotController { .. }))
                    );
                    if decides || last_contact.elapsed() > LOG_INTERVAL && !*self.stop.borrow() {
                        // A broker whose disk hangs cannot learn of a new controller, and has reported its disk.
                        if !decides && self.controller.liveness().own().impairment != Some(Impairment::Disk) {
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
                    if checked.elapsed() > scan.interval {
                        checked = Instant::now();
                        agent.replace(self.damaged().await);
                    } else {
                        let wait =
                            Duration::from_millis(until_ms.saturating_sub(now_ms()).clamp(0, i32::MAX.into()) as u64);
                        scan.is_stale |= self.wait(scan.due().min(Instant::now() + wait), !scan.is_stale).await;
                    }
                }
            }
        }
    }

    /// Returns whether a role has changed.
    async fn wait(&mut self, until: Instant, watches: bool) -> bool {
        let mut image = self.controller.image_handle().follow();
        let stopping = *self.stop.borrow();
        tokio::select! {
            () = tokio::time::sleep_until(until) => false,
            () = self.partitions.role_changed(), if watches => true,
            _ = image.changed(), if watches => false,
            _ = self.stop.changed(), if !stopping => false,
        }
    }

    /// Looks at the partitions that have changed, or at all of them if that is due or the caller `needs_all`.
    fn scan(&self, scan: &mut Scan, needs_all: bool) {
        let at = Instant::now();
        let (metadata_offset, image) = (self.controller.image_handle().applied(), self.controller.image());
        let mut led =
            self.partitions.changed_leaderships(scan.unreported.iter().map(|led| (led.topic_id, led.partition)));
        let polls = needs_all || scan.polled_at + scan.interval <= at;
        if polls {
            led = self.partitions.leaderships();
            scan.led = led.len();
        }
        let led = led.into_iter().map(|led| Leadership {
            topic_id: led.topic_id,
            partition: led.partition,
            leader_epoch: led.leader_epoch,
            isr: led.in_sync,
            members: led.members,
        });
        scan.unreported = led.filter(|led| needs_report(&image, self.registration.broker_id, led)).collect();
        if polls {
            (scan.polled_at, scan.interval) =
                (at, (at.elapsed() * POLLING_PART).clamp(CHECK_INTERVAL, CHECK_INTERVAL * 5));
        }
        scan.paused_until = at + (at.elapsed() * CHANGES_PART).min(CHECK_INTERVAL);
        (scan.metadata_offset, scan.is_stale) = (metadata_offset, false);
    }

    async fn ask(&self, request: &Request) -> Option<ControllerReply> {
        let controller = self.controller.active_controller()?;
        let call = self.links.call(controller, Lane::Bulk, Kind::Controller, request.encode().into());
        match self.controller.unless_replaced(controller, call).await? {
            Ok(response) => ControllerReply::decode(&response).ok(),
            Err(error) => {
                tracing::debug!(controller, %error, "the controller does not answer");
                None
            }
        }
    }

    /// A controller without a majority answers late, and the controlled shutdown must not wait for that.
    async fn ask_until_stopped(&self, request: &Request) -> Option<ControllerReply> {
        let mut stop = self.stop.clone();
        tokio::select! {
            response = self.ask(request) => response,
            _ = stop.wait_for(|stops| *stops) => None,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hand_over_goes_on_while_it_makes_progress_up_to_a_limit() {
        for (moved_per_second, expected) in [(0, HAND_OVER_PAUSE_MAX), (1, HAND_OVER_MAX)] {
            let (mut hand_over, mut led) = (HandOver::begin(100), 100);
            while !hand_over.has_expired(led) {
                tokio::time::sleep(Duration::from_secs(1)).await;
                led -= moved_per_second;
            }
            assert_eq!(hand_over.began.elapsed(), expected);
        }
    }
}
