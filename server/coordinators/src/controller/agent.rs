//! The broker's side of the controller protocol, as a pure state machine that returns the next request.
//!
//! It registers the broker, sends heartbeats, reports leaderships that the metadata lacks, and asks for replacements of
//! damaged replicas. The caller sends the requests and runs the timers.

use std::collections::{BTreeMap, VecDeque};

use tidemark_wire::broker_files::File;
use uuid::Uuid;

use super::{
    message::{CAPACITY, ControllerReply, FILE, Leadership, Registration, RejectionReason, Request},
    reports,
    sessions::Heartbeat,
};
use crate::metadata::{Format, Image, Replica};

/// The default heartbeat interval (Kafka `broker.heartbeat.interval.ms`).
const HEARTBEAT_MS: i64 = 2000;
/// The pause after a failed request. A controller election takes a few such pauses.
const RETRY_MS: i64 = 200;
/// An accepted report is repeated if the image does not reflect it within this time.
const REPORT_REPEAT_MS: i64 = 500;
/// The largest number of partitions in one report. The rest go into the next one.
const REPORTED_MAX: usize = 500;

/// The current state of the broker.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    /// The monotonic time in milliseconds.
    pub now_ms: i64,
    /// The broker's image.
    pub image: &'a Image,
    /// Offset that the image has reached.
    pub metadata_offset: i64,
    /// The partitions that the broker leads, including those with one replica. Those that need no report may be missing.
    pub led: &'a [Leadership],
}

/// The caller's next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Send this request to the controller, and pass the response to [`Agent::on_response`].
    Send(Request),
    /// Wait until this time, or until the leaderships, the image or the controller change.
    WaitUntil(i64),
}

/// The topic id, partition and replica of a damaged log.
pub type DamagedReplica = (Uuid, i32, Replica);

/// The state of one broker process in the controller protocol.
#[derive(Debug)]
pub struct Agent {
    registration: Registration,
    /// Whether the controller knows this incarnation.
    registered: bool,
    fenced: bool,
    wants_shutdown: bool,
    may_stop: bool,
    heartbeat_ms: i64,
    /// The number of replicas that this process has file descriptors for.
    capacity: Option<u32>,
    has_sent_capacity: bool,
    /// The part of the broker's file that concerns the whole cluster.
    file: Option<File>,
    has_sent_file: bool,
    /// The time of the next heartbeat, counted from the last successful one.
    heartbeat_due_ms: i64,
    /// The metadata offset in the last heartbeat. A fenced broker reports a newer one at once.
    sent_offset: i64,
    /// The end of the pause after a failed request.
    pause_until_ms: i64,
    waiting: bool,
    /// Accepted reports that the image does not reflect yet, each with the time at which it is repeated.
    reported: BTreeMap<(Uuid, i32), (Leadership, i64)>,
    /// The local replicas that need a replacement.
    damaged: VecDeque<DamagedReplica>,
    /// The reason and the time of a rejected registration.
    refused: Option<(RejectionReason, i64)>,
    controller: Option<i32>,
}

impl Agent {
    /// Creates the agent of a broker process that has not registered yet.
    pub fn new(registration: Registration) -> Self {
        Self {
            registration,
            registered: false,
            fenced: true,
            wants_shutdown: false,
            may_stop: false,
            heartbeat_ms: HEARTBEAT_MS,
            capacity: None,
            has_sent_capacity: false,
            file: None,
            has_sent_file: false,
            heartbeat_due_ms: i64::MIN,
            sent_offset: i64::MAX,
            pause_until_ms: i64::MIN,
            waiting: false,
            reported: BTreeMap::new(),
            damaged: VecDeque::new(),
            refused: None,
            controller: None,
        }
    }

    /// Sets the time between two heartbeats.
    #[must_use]
    pub fn with_heartbeat_interval(self, interval_ms: i64) -> Self {
        Self { heartbeat_ms: interval_ms.max(1), ..self }
    }

    /// Tells the controller how many replicas this process has file descriptors for, once the level allows it.
    #[must_use]
    pub fn with_capacity(self, replicas_max: u32) -> Self {
        Self { capacity: Some(replicas_max), ..self }
    }

    /// Tells the controller about the broker's file, once the level allows it.
    #[doc(hidden)]
    pub fn with_file(self, file: File) -> Self {
        Self { file: Some(file), ..self }
    }

    /// Returns the id of this process's incarnation.
    pub fn incarnation(&self) -> Uuid {
        self.registration.incarnation
    }

    /// Returns whether the broker is fenced, which means that clients are not directed to it.
    pub fn is_fenced(&self) -> bool {
        self.fenced
    }

    /// Returns why the controller currently rejects this broker, and since when by [`View::now_ms`]. Either the broker
    /// belongs to another cluster, or another broker has its id. The latter can last for one session timeout after this
    /// broker restarts with another address.
    pub fn refused(&self) -> Option<(&RejectionReason, i64)> {
        self.refused.as_ref().map(|(why, since_ms)| (why, *since_ms))
    }

    /// Returns the controller that the last NOT_CONTROLLER response named. It helps a broker that the leader of the
    /// metadata log has not contacted yet.
    pub fn controller_hint(&self) -> Option<i32> {
        self.controller
    }

    /// Requests a controlled shutdown in all further heartbeats.
    pub fn stop(&mut self) {
        self.wants_shutdown = true;
        self.heartbeat_due_ms = i64::MIN;
    }

    /// Sets the replicas to replace. They are requested one at a time, when no other request is due.
    pub fn replace(&mut self, damaged: impl IntoIterator<Item = DamagedReplica>) {
        self.damaged = damaged.into_iter().collect();
    }

    /// Returns whether all leaderships that can move have moved to other brokers.
    pub fn may_stop(&self) -> bool {
        self.may_stop
    }

    /// Returns the next action. At most one request is in flight.
    pub fn next(&mut self, view: &View) -> Step {
        if self.waiting {
            return Step::WaitUntil(i64::MAX);
        }
        if view.now_ms < self.pause_until_ms {
            return Step::WaitUntil(self.pause_until_ms);
        }
        self.reported.retain(|_, (_, until_ms)| view.now_ms < *until_ms);
        let request = if !self.registered {
            Request::Register(self.registration.clone())
        } else if let Some(replicas_max) = self.new_capacity(view.image) {
            // This precedes the heartbeat that unfences the broker, and so the first new partition.
            let Registration { broker_id, incarnation, .. } = self.registration;
            Request::Capacity { broker_id, incarnation, replicas_max }
        } else if let Some(file) =
            self.file.as_ref().filter(|_| !self.has_sent_file && view.image.allows(Format::ControllerRequest, FILE))
        {
            let Registration { broker_id, incarnation, .. } = self.registration;
            Request::File { broker_id, incarnation, file: file.clone() }
        } else if view.now_ms >= self.heartbeat_due_ms || self.fenced && view.metadata_offset > self.sent_offset {
            self.sent_offset = view.metadata_offset;
            Request::Heartbeat(self.heartbeat(view))
        } else if let Some(leaderships) = self.news(view) {
            let Registration { broker_id, incarnation, .. } = self.registration;
            Request::Report { broker_id, incarnation, leaderships }
        } else if let Some((topic_id, partition, replica)) = self.damaged.pop_front() {
            Request::ReplaceReplica { incarnation: self.registration.incarnation, topic_id, partition, replica }
        } else {
            let again_ms = self.reported.values().map(|(_, until_ms)| *until_ms).min();
            return Step::WaitUntil(again_ms.map_or(self.heartbeat_due_ms, |again| again.min(self.heartbeat_due_ms)));
        };
        self.waiting = true;
        Step::Send(request)
    }

    fn new_capacity(&self, image: &Image) -> Option<u32> {
        let is_known = image.capacity_of(self.registration.broker_id) == self.capacity;
        self.capacity
            .filter(|_| !self.has_sent_capacity && !is_known && image.allows(Format::ControllerRequest, CAPACITY))
    }

    fn heartbeat(&self, view: &View) -> Heartbeat {
        Heartbeat {
            broker_id: self.registration.broker_id,
            incarnation: self.registration.incarnation,
            metadata_offset: view.metadata_offset,
            wants_fence: false,
            wants_shutdown: self.wants_shutdown,
        }
    }

    fn news(&self, view: &View) -> Option<Vec<Leadership>> {
        let me = self.registration.broker_id;
        let reported =
            |led: &Leadership| self.reported.get(&(led.topic_id, led.partition)).is_some_and(|(known, _)| known == led);
        let news = view
            .led
            .iter()
            .filter(|led| reports::needs_report(view.image, me, led) && !reported(led))
            .take(REPORTED_MAX);
        Some(news.cloned().collect::<Vec<_>>()).filter(|news| !news.is_empty())
    }

    /// Processes the response to `request`, or `None` if there was no response.
    pub fn on_response(&mut self, request: &Request, response: Option<ControllerReply>, now_ms: i64) {
        self.waiting = false;
        self.pause_until_ms = i64::MIN;
        match response {
            Some(ControllerReply::Done) if matches!(request, Request::Register(_)) => {
                (self.registered, self.refused, self.has_sent_capacity) = (true, None, false);
                self.has_sent_file = false;
                self.heartbeat_due_ms = now_ms;
            }
            Some(ControllerReply::Done) => {
                self.has_sent_capacity |= matches!(request, Request::Capacity { .. });
                self.has_sent_file |= matches!(request, Request::File { .. });
                if let Request::Report { leaderships, .. } = request {
                    let reported = leaderships
                        .iter()
                        .cloned()
                        .map(|led| ((led.topic_id, led.partition), (led, now_ms + REPORT_REPEAT_MS)));
                    self.reported.extend(reported);
                }
            }
            Some(ControllerReply::Heartbeat { fenced, may_stop }) => {
                (self.fenced, self.may_stop) = (fenced, may_stop);
                let is_urgent = fenced || (self.wants_shutdown && !may_stop);
                self.heartbeat_due_ms =
                    now_ms + if is_urgent { RETRY_MS.min(self.heartbeat_ms) } else { self.heartbeat_ms };
            }
            Some(ControllerReply::Refused(RejectionReason::NotRegistered)) => {
                (self.registered, self.fenced) = (false, true);
            }
            Some(ControllerReply::Refused(
                why @ (RejectionReason::DuplicateBroker | RejectionReason::OtherCluster { .. }),
            )) => {
                let since_ms =
                    self.refused.take().filter(|(before, _)| *before == why).map_or(now_ms, |(_, since)| since);
                self.refused = Some((why, since_ms));
                self.pause_until_ms = now_ms + HEARTBEAT_MS;
            }
            Some(ControllerReply::Refused(RejectionReason::NotController { leader })) => {
                self.controller = leader;
                self.pause_until_ms = now_ms + RETRY_MS;
            }
            // There is no pause, because the replacement of the next replica may succeed.
            Some(ControllerReply::Refused(RejectionReason::Failed(_)))
                if matches!(request, Request::ReplaceReplica { .. }) => {}
            Some(ControllerReply::Refused(_) | ControllerReply::ProducerIds { .. }) | None => {
                self.pause_until_ms = now_ms + RETRY_MS
            }
        }
    }
}

#[cfg(test)]
mod tests;
