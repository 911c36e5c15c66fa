//! The background task of a consumer. It joins the group, sends heartbeats, handles rebalances and leaves. It depends
//! on the consumer handle only for releasing partitions.

use std::{sync::Arc, time::Duration};

use kafka_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, LeaveGroupRequest, leave_group_request::MemberIdentity,
};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, timeout},
};

use super::{
    ConsumerConfig,
    join::{Counts, Generation},
    membership::{Assignment, Membership, PollState},
    start_offsets,
};
use crate::{
    Client, ClientError, ConsumeError, KafkaError, OffsetReset,
    admin::{Committer, group_id, outcome, text},
    coordinator::{Coordinator, RetryPolicy},
};

/// The timeout for leaving. After it, the session expires instead.
const LEAVE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The leader of a group looks for new partitions at least this often.
const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// First version of LeaveGroup that names several members.
const MEMBERS_SINCE: i16 = 3;

/// The state of the member task.
pub(super) struct Member {
    pub(super) client: Client,
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) config: Arc<ConsumerConfig>,
    pub(super) topics: Vec<String>,
    /// The id from the coordinator, or empty before the first join.
    pub(super) member_id: String,
    /// The partitions that the topics had when the member began, if the reset policy needs to know.
    pub(super) first_counts: Counts,
    pub(super) membership: watch::Sender<Membership>,
    pub(super) poll_state: watch::Receiver<PollState>,
}

/// The result of a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeartbeatOutcome {
    /// The generation continues. This includes an unreachable coordinator.
    Continue,
    /// The group is rebalancing.
    Ends,
    /// The member was removed from the group.
    Out,
}

impl Member {
    /// Runs until the consumer is dropped or the group rejects it, and then leaves.
    pub(super) async fn run(mut self) {
        let mut consumer = self.poll_state.clone();
        let dropped = async move { while consumer.changed().await.is_ok() {} };
        tokio::select! {
            error = self.live() => drop(self.membership.send_replace(Membership::Failed(error))),
            () = dropped => {}
        }
        self.leave().await;
    }

    async fn live(&mut self) -> ConsumeError {
        if self.config.offset_reset == OffsetReset::Latest {
            let topics: Vec<_> = self.topics.iter().map(String::as_str).collect();
            // The join reports the same errors.
            self.first_counts = self.partitions_of(&topics).await.unwrap_or_default();
        }
        loop {
            let ended = match self.join().await {
                Ok(generation) => self.serve(generation).await,
                Err(error) => Err(error.into()),
            };
            if let Err(error) = ended {
                return error;
            }
        }
    }

    /// Keeps the session until the generation has ended and its partitions are released.
    async fn serve(&mut self, generation: Generation) -> Result<(), ConsumeError> {
        let Generation { committer, partitions, counts } = generation;
        tracing::debug!(
            group = self.config.group,
            generation = committer.generation,
            ?partitions,
            "the member received its assignment"
        );
        let (client, coordinator, config) =
            (self.client.clone(), Arc::clone(&self.coordinator), Arc::clone(&self.config));
        let is_added =
            |(topic, index): &(String, i32)| self.first_counts.get(topic).is_some_and(|count| index >= count);
        let (added, others): (Vec<_>, Vec<_>) = partitions.into_iter().partition(is_added);
        let finding = async move {
            let mut places = start_offsets::find(&client, &coordinator, &config, &others).await?;
            places.extend(start_offsets::find_added(&client, &coordinator, &config, &added).await?);
            Ok::<_, ConsumeError>(places)
        };
        tokio::pin!(finding);
        let mut reads: Option<Arc<Assignment>> = None;
        let (mut ends, mut notified) = (false, false);
        let mut released = self.poll_state.clone();
        let mut beats = interval(self.config.heartbeat_interval.max(Duration::from_millis(1)));
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut refresh_at = Instant::now() + self.refresh_interval(counts.as_ref());
        loop {
            tokio::select! {
                places = &mut finding, if reads.is_none() => {
                    let assignment = Arc::new(Assignment { committer: committer.clone(), places: places? });
                    reads = Some(Arc::clone(&assignment));
                    self.membership.send_replace(Membership::Reading(assignment));
                }
                () = release(&mut released, committer.generation), if ends => return Ok(()),
                _ = beats.tick() => {
                    if self.is_poll_overdue() {
                        return self.wait_for_consumer().await;
                    }
                    let heartbeat = self.heartbeat(&committer).await?;
                    if heartbeat == HeartbeatOutcome::Out {
                        self.membership.send_replace(Membership::Joining);
                        return Ok(());
                    }
                    if Instant::now() >= refresh_at {
                        ends |= self.topics_changed(counts.as_ref()).await;
                        refresh_at = Instant::now() + self.refresh_interval(counts.as_ref());
                    }
                    ends |= heartbeat == HeartbeatOutcome::Ends;
                }
            }
            if ends && !notified {
                // Without an assignment nothing was read yet.
                let Some(assignment) = reads.clone() else { return Ok(()) };
                self.membership.send_replace(Membership::Ending(assignment));
                notified = true;
            }
        }
    }

    async fn heartbeat(&mut self, committer: &Committer) -> Result<HeartbeatOutcome, ClientError> {
        let build = |_| {
            HeartbeatRequest::default()
                .with_group_id(group_id(&self.config.group))
                .with_generation_id(committer.generation)
                .with_member_id(text(&committer.member_id))
                .with_group_instance_id(committer.instance_id.as_deref().map(text))
        };
        let read = |response: HeartbeatResponse| outcome(response.error_code, None, ());
        let heartbeat = self.coordinator.call_once(self.config.session_timeout / 3, build, read).await;
        let Err(error) = heartbeat else { return Ok(HeartbeatOutcome::Continue) };
        match error.kafka_error().map(|error| error.code) {
            Some(KafkaError::REBALANCE_IN_PROGRESS) => Ok(HeartbeatOutcome::Ends),
            Some(KafkaError::ILLEGAL_GENERATION) => Ok(HeartbeatOutcome::Out),
            Some(KafkaError::UNKNOWN_MEMBER_ID) => {
                self.member_id.clear();
                Ok(HeartbeatOutcome::Out)
            }
            _ if error.retryable() => {
                tracing::debug!(group = self.config.group, %error, "a heartbeat failed");
                Ok(HeartbeatOutcome::Continue)
            }
            _ => Err(error),
        }
    }

    /// Whether `max.poll.interval.ms` has been exceeded.
    fn is_poll_overdue(&self) -> bool {
        let idle_since = self.poll_state.borrow().idle_since;
        idle_since.is_some_and(|since| since.elapsed() > self.config.poll_interval_max)
    }

    /// Leaves the group until the next poll.
    async fn wait_for_consumer(&mut self) -> Result<(), ConsumeError> {
        tracing::warn!(group = self.config.group, "the poll interval was exceeded; leaving the group");
        self.leave().await;
        self.membership.send_replace(Membership::Joining);
        // An error means that the consumer was dropped, which also ends `run`.
        let _ = self.poll_state.wait_for(|poll_state| poll_state.idle_since.is_none()).await;
        Ok(())
    }

    /// As the leader, checks whether topics were created, extended or deleted.
    async fn topics_changed(&self, shared_out: Option<&Counts>) -> bool {
        let Some(known) = shared_out else { return false };
        let topics: Vec<_> = known.keys().map(String::as_str).collect();
        let found = self.partitions_of(&topics).await;
        found.is_ok_and(|found| found != *known)
    }

    /// A missing topic is looked up with every heartbeat.
    fn refresh_interval(&self, shared_out: Option<&Counts>) -> Duration {
        let awaited = shared_out.is_some_and(|counts| counts.values().any(|count| *count == 0));
        if awaited { Duration::ZERO } else { self.client.cluster().config.metadata_age_max.min(REFRESH_INTERVAL_MAX) }
    }

    /// Sends LeaveGroup so that the group need not wait for the session timeout. A static member does not leave.
    async fn leave(&mut self) {
        if self.member_id.is_empty() || self.config.instance_id.is_some() {
            return;
        }
        let build = |version| {
            let request = LeaveGroupRequest::default().with_group_id(group_id(&self.config.group));
            match version {
                MEMBERS_SINCE.. => {
                    request.with_members(vec![MemberIdentity::default().with_member_id(text(&self.member_id))])
                }
                _ => request.with_member_id(text(&self.member_id)),
            }
        };
        let leaving =
            self.coordinator.ask(RetryPolicy::Always, build, |_, response| outcome(response.error_code, None, ()));
        if let Ok(Err(error)) = timeout(LEAVE_WAIT_MAX, leaving).await {
            tracing::debug!(group = self.config.group, %error, "the member could not leave the group");
        }
        self.member_id.clear();
    }
}

/// Waits until the consumer has released the partitions of a generation.
async fn release(poll_state: &mut watch::Receiver<PollState>, generation: i32) {
    // An error means that the consumer was dropped.
    let _ = poll_state.wait_for(|poll_state| poll_state.released == generation).await;
}
