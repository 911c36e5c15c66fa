//! The state of one consumer instance, and the execution of its commands. `poll` builds the responses with records.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use axum::response::Response;
use serde_json::{Value, json};
use tidemark_client::{
    Consumer, Missed,
    admin::{CommittedOffset, OffsetSpec},
};
use tokio::time::{Instant, timeout};

use super::{
    awaited::{Awaited, topic_names},
    command::{Command, SeekTarget, Subscription, TopicPartition},
    settings::InstanceSettings,
};
use crate::{
    bridge::Bridge,
    config::Dialect,
    rest::{
        call::{V2_JSON, json_response, no_content},
        error::{RestError, code},
        topics,
    },
};

/// How long a command waits for the group to assign partitions. Kafka delays the first rebalance by 3 s.
pub(super) const ASSIGNMENT_WAIT: Duration = Duration::from_secs(10);
/// How often a poll looks for new topics that match the pattern.
const PATTERN_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Instance {
    /// The session of the latest request.
    pub(super) bridge: Bridge,
    pub(super) settings: InstanceSettings,
    pub(super) subscription: Subscription,
    /// The topics of the subscription. For a pattern, these are the topics that matched at `matched_at`.
    topics: Vec<String>,
    matched_at: Instant,
    consumer: Option<Consumer>,
    awaited: Awaited,
    /// Whether the client may still be processing the records of the last poll. Until it polls again or commits its
    /// positions, these records are not committed automatically, and their partitions are not given up.
    pub(super) is_processing: bool,
    /// The reports that no response to a poll has had yet.
    pub(super) missed: Vec<Missed>,
    pub(super) is_deleted: bool,
}

impl Instance {
    pub(super) fn new(bridge: Bridge, settings: InstanceSettings) -> Self {
        Self {
            bridge,
            settings,
            subscription: Subscription::None,
            topics: Vec::new(),
            matched_at: Instant::now(),
            consumer: None,
            awaited: Awaited::default(),
            is_processing: false,
            missed: Vec::new(),
            is_deleted: false,
        }
    }

    /// Runs between commands and never completes. It keeps an instance from delaying a rebalance without need.
    pub(super) async fn idle(&mut self) {
        match &mut self.consumer {
            Some(consumer) if !self.is_processing => consumer.idle().await,
            _ => pending().await,
        }
    }

    /// Executes a command with the permissions of `caller`. A poll stops waiting when `cancelled` completes.
    pub(super) async fn execute(
        &mut self,
        caller: Bridge,
        command: Command,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Response, RestError> {
        self.switch_session(caller).await?;
        let result = match command {
            Command::Subscribe(subscription) => self.subscribe(subscription).await,
            Command::GetSubscription => self.describe_subscription().await,
            Command::GetAssignment => self.describe_assignment().await,
            Command::Poll(poll) => poll.execute(self, cancelled).await,
            Command::CommitPositions => self.commit_positions().await,
            Command::Commit(offsets) => self.commit(&offsets).await,
            Command::GetCommitted(partitions) => self.describe_committed(&partitions).await,
            Command::Seek(targets) => self.seek(&targets).await,
            Command::Delete => {
                self.close_consumer().await;
                self.is_deleted = true;
                Ok(no_content())
            }
        };
        // The client has now seen the error. The next command starts a new consumer, because the cause may be gone.
        self.consumer.take_if(|consumer| result.is_err() && consumer.has_failed());
        result
    }

    /// Continues in the caller's session. A principal can have other permissions at another address or with another
    /// token.
    async fn switch_session(&mut self, caller: Bridge) -> Result<(), RestError> {
        if !Arc::ptr_eq(&self.bridge.session, &caller.session) {
            caller.session.client.admin().group_coordinator(&self.settings.consumer.group).await?;
            if let Some(consumer) = &mut self.consumer {
                consumer.switch_client(caller.session.client.clone());
            }
            self.bridge = caller;
        }
        Ok(())
    }

    /// Returns the consumer, and starts it if there is none.
    pub(super) fn consumer(&mut self) -> &mut Consumer {
        self.consumer.get_or_insert_with(|| {
            let (client, config) = (self.bridge.session.client.clone(), self.settings.consumer.clone());
            match &self.subscription {
                Subscription::Manual(partitions) => {
                    let existing = partitions.iter().filter(|partition| !self.awaited.0.contains_key(partition));
                    Consumer::assign(client, existing.cloned().collect(), config)
                }
                _ if self.topics.is_empty() => Consumer::assign(client, Vec::new(), config),
                _ => Consumer::subscribe(client, &self.topics, config),
            }
        })
    }

    /// Keeps the consumer from committing past the records in `missed`, so that its successor would report them.
    pub(super) fn hold_commits(&mut self) {
        self.consumer.iter_mut().for_each(|consumer| consumer.hold_commits_before(&self.missed));
    }

    /// Lets the consumer read the assigned partitions whose topics have been created. Returns whether others remain.
    pub(super) async fn add_created_partitions(&mut self) -> Result<bool, RestError> {
        self.consumer();
        if let Some(consumer) = &mut self.consumer {
            self.awaited.hand_over(&self.bridge.session.client, consumer).await?;
        }
        Ok(!self.awaited.0.is_empty())
    }

    /// Returns the consumer once it has its partitions.
    async fn assigned_consumer(&mut self) -> Result<&mut Consumer, RestError> {
        let assigned = timeout(ASSIGNMENT_WAIT, self.consumer().wait_for_assignment()).await;
        assigned.map_err(|_| RestError::unavailable("the group is rebalancing; try again"))??;
        Ok(self.consumer())
    }

    /// Commits the positions if auto-commit is on, and leaves the group.
    async fn close_consumer(&mut self) {
        self.is_processing = false;
        let Some(consumer) = self.consumer.take() else { return };
        if let Err(error) = consumer.close().await {
            tracing::warn!(%error, "the last automatic commit of a consumer instance failed; records may be read again");
        }
    }

    /// Ends an instance that its client has not deleted.
    pub(super) async fn abandon(mut self) {
        match self.consumer.take_if(|_| self.is_processing) {
            Some(consumer) => consumer.leave().await,
            None => self.close_consumer().await,
        }
    }

    async fn subscribe(&mut self, subscription: Subscription) -> Result<Response, RestError> {
        use Subscription::{Manual, Pattern, Topics};
        let topics = match (&self.subscription, &subscription) {
            (Manual(_), Topics(_) | Pattern(_)) | (Topics(_) | Pattern(_), Manual(_)) => {
                let message =
                    "a subscription and a manual assignment exclude each other; delete the subscription first";
                return Err(RestError::new(code::ILLEGAL_STATE, message));
            }
            // A repeated request must not reset the positions.
            (Topics(old), Topics(new)) if old == new => return Ok(no_content()),
            (Manual(old), Manual(new)) if old == new => return Ok(no_content()),
            (Pattern(old), Pattern(new)) if old.as_str() == new.as_str() => return Ok(no_content()),
            _ => resolve_topics(&self.bridge, &subscription).await?,
        };
        self.awaited = match &subscription {
            Manual(partitions) => Awaited::among(&self.bridge.session.client, partitions).await?,
            _ => Awaited::default(),
        };
        self.close_consumer().await;
        (self.subscription, self.topics, self.matched_at) = (subscription, topics, Instant::now());
        // The consumer joins now, so that the first poll finds records.
        self.consumer();
        if matches!(self.subscription, Manual(_)) {
            self.assigned_consumer().await?;
        }
        Ok(no_content())
    }

    /// Joins the group again if the set of topics that match the pattern has changed.
    pub(super) async fn refresh_pattern(&mut self) -> Result<(), RestError> {
        if matches!(self.subscription, Subscription::Pattern(_)) && self.matched_at.elapsed() >= PATTERN_INTERVAL {
            let topics = resolve_topics(&self.bridge, &self.subscription).await?;
            if topics != self.topics {
                self.close_consumer().await;
            }
            (self.topics, self.matched_at) = (topics, Instant::now());
        }
        Ok(())
    }

    /// Returns the sorted partitions of each topic. During a rebalance there are none.
    async fn assignment(&mut self) -> Result<BTreeMap<&str, Vec<i32>>, RestError> {
        timeout(Duration::ZERO, self.consumer().wait_for_assignment()).await.unwrap_or(Ok(()))?;
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        let awaited = self.awaited.0.keys().map(|(topic, partition)| (topic.as_str(), *partition));
        for (topic, partition) in self.consumer.iter().flat_map(Consumer::assignment).chain(awaited) {
            topics.entry(topic).or_default().push(partition);
        }
        topics.values_mut().for_each(|partitions| partitions.sort_unstable());
        Ok(topics)
    }

    async fn describe_subscription(&mut self) -> Result<Response, RestError> {
        let mut body = json!({"topics": self.topics});
        if self.bridge.config.rest_dialect == Dialect::Strimzi {
            body["partitions"] =
                self.assignment().await?.into_iter().map(|(topic, partitions)| json!({topic: partitions})).collect();
        }
        Ok(json_response(V2_JSON, &body))
    }

    async fn describe_assignment(&mut self) -> Result<Response, RestError> {
        let mut entries = Vec::new();
        for (topic, partitions) in self.assignment().await? {
            entries.extend(partitions.iter().map(|partition| json!({"topic": topic, "partition": partition})));
        }
        Ok(json_response(V2_JSON, &json!({"partitions": entries})))
    }

    async fn commit_positions(&mut self) -> Result<Response, RestError> {
        self.consumer().commit().await?;
        self.is_processing = false;
        Ok(self.commit_response())
    }

    async fn commit(&mut self, offsets: &[CommittedOffset]) -> Result<Response, RestError> {
        if !offsets.is_empty() {
            self.assigned_consumer().await?.commit_offsets(offsets).await?;
        }
        Ok(self.commit_response())
    }

    fn commit_response(&self) -> Response {
        match self.bridge.config.rest_dialect {
            Dialect::Strimzi => no_content(),
            Dialect::Confluent => json_response(V2_JSON, &json!([])),
        }
    }

    async fn describe_committed(&mut self, partitions: &[TopicPartition]) -> Result<Response, RestError> {
        let mut offsets = self.bridge.session.client.admin().group_offsets(&self.settings.consumer.group).await?;
        offsets.retain(|offset| {
            partitions.is_empty() || partitions.binary_search(&(offset.topic.clone(), offset.partition)).is_ok()
        });
        let entry = |CommittedOffset { topic, partition, offset, metadata, .. }| json!({"topic": topic, "partition": partition, "offset": offset, "metadata": metadata});
        Ok(json_response(V2_JSON, &json!({"offsets": offsets.into_iter().map(entry).collect::<Value>()})))
    }

    /// Moves all the positions or none.
    async fn seek(&mut self, targets: &[(TopicPartition, SeekTarget)]) -> Result<Response, RestError> {
        let (admin, isolation) = (self.bridge.session.client.admin(), self.settings.consumer.limits.isolation);
        let code =
            if self.bridge.config.rest_dialect == Dialect::Strimzi { code::NOT_FOUND } else { code::ILLEGAL_STATE };
        self.add_created_partitions().await?;
        let (awaited, existing): (Vec<_>, Vec<_>) =
            targets.iter().partition(|(partition, _)| self.awaited.0.contains_key(partition));
        let consumer = self.assigned_consumer().await?;
        let mut offsets = Vec::new();
        for ((topic, partition), target) in existing {
            if !consumer.assignment().any(|assigned| assigned == (topic, *partition)) {
                return Err(RestError::new(
                    code,
                    format!("partition {topic}-{partition} is not assigned to this instance"),
                ));
            }
            let mut offset = None;
            match *target {
                SeekTarget::Offset(given) => offset = Some(given),
                // A time after the last record has no offset, and leads to the end of the partition.
                SeekTarget::Lookup(spec) => {
                    for spec in [OffsetSpec::Latest, spec] {
                        for (_, _, listed) in admin.list_offsets_for(&[(topic, *partition, spec)], isolation).await {
                            offset = listed?.offset.or(offset);
                        }
                    }
                }
            }
            offsets.extend(offset.map(|offset| (topic, *partition, offset)));
        }
        offsets.into_iter().for_each(|(topic, partition, offset)| consumer.seek(topic, partition, offset));
        // A partition that does not exist yet begins and ends before its first record.
        self.awaited.0.extend(awaited.into_iter().map(|(partition, target)| match target {
            SeekTarget::Offset(offset) => (partition.clone(), Some(*offset)),
            SeekTarget::Lookup(_) => (partition.clone(), None),
        }));
        Ok(no_content())
    }
}

/// Returns the sorted topics of a subscription.
async fn resolve_topics(bridge: &Bridge, subscription: &Subscription) -> Result<Vec<String>, RestError> {
    match subscription {
        Subscription::None => Ok(Vec::new()),
        Subscription::Topics(topics) => {
            // Only the group's leader looks up the topics, so another member would never learn that it lacks
            // permission.
            let names: Vec<_> = topics.iter().map(String::as_str).collect();
            let outcomes = bridge.session.client.admin().describe_topics(&names).await?;
            let mut errors = outcomes.into_iter().filter_map(|(_, outcome)| outcome.err()).map(RestError::from);
            errors.find(|error| error.code == code::NOT_AUTHORIZED).map_or_else(|| Ok(topics.clone()), Err)
        }
        Subscription::Pattern(pattern) => {
            Ok(topics::names(&bridge.session.client).await?.into_iter().filter(|name| pattern.is_match(name)).collect())
        }
        Subscription::Manual(partitions) => Ok(topic_names(partitions.iter()).into_iter().map(str::to_owned).collect()),
    }
}
