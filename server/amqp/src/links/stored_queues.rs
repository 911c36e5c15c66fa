//! Stores the queue of an address from its first use, as the settings of its share group. From then on the queue is listed,
//! holds its records, and pauses between attempts.
//!
//! The defaults are written before the group is created, because only a new group gets them. The topics are written last,
//! because they tell all brokers that the queue exists.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use tidemark_client::{
    ClientError, KafkaError,
    admin::{ConfigChange, ConfigSource, OffsetSpec},
    queue::Queue,
    wire::queue_admin::{ADDRESS, DELETED_AT, HOLD, IMMEDIATE_RETRIES, PREFETCH_MAX, PROVISIONAL, TOPICS, items},
};
use tidemark_system::Mutex;
use tokio::{sync::oneshot, time::Instant};

use super::{
    Services,
    destinations::{ARRIVAL_MAX, set},
};
use crate::{
    address::Stored,
    fault::{LIMIT, Result, UNAVAILABLE},
};

const ATTEMPTS: &str = "share.delivery.count.limit";
/// The second attempt comes at once, so that a rollback keeps the order. All ten take 75 seconds.
const RETRIES: [(&str, &str); 4] = [
    (ATTEMPTS, "10"),
    (IMMEDIATE_RETRIES, "1"),
    ("tidemark.share.retry.delay.ms", "1000"),
    ("tidemark.share.retry.delay.max.ms", "15000"),
];
/// Queues from before level 3 get these too. A JMS receiver takes 1,000 messages in advance.
const LIMITS: [(&str, &str); 2] = [(HOLD, "release"), (PREFETCH_MAX, "50000")];
/// Kafka's number for the source of a value that is set on the group.
const OWN: ConfigSource = ConfigSource::Other(8);
/// A failure is not tried again for this long, so that it slows no sender.
const RETRY_AFTER: Duration = Duration::from_secs(10);
const TOPICS_BYTES_MAX: usize = 30_000;

/// The running and the failed attempts by group, each with its start.
pub(super) type Storing = Mutex<BTreeMap<String, (Instant, Shared<BoxFuture<'static, Result>>)>>;

/// A queue that a client uses.
#[derive(Debug, Clone)]
pub(super) struct QueueUse {
    pub group: String,
    /// Each topic, and where a new queue begins in it.
    pub topics: Vec<(String, Option<OffsetSpec>)>,
    pub address: String,
    /// Whether an existing group of that name can only be this address's.
    pub is_own: bool,
    pub is_sender: bool,
}

impl QueueUse {
    pub fn of(stored: &Stored, group: &str, from: Option<OffsetSpec>, is_sender: bool) -> Self {
        Self {
            group: group.to_owned(),
            topics: vec![(stored.topic.clone(), from)],
            address: stored.group.as_ref().map_or(stored.name.clone(), |group| format!("{}::{group}", stored.name)),
            is_own: stored.group.is_none(),
            is_sender,
        }
    }
}

/// A queue also gets this error if a consumer group has its name.
pub(super) fn is_no_such_group(error: &ClientError) -> bool {
    error.kafka_error().is_some_and(|error| error.code == KafkaError::GROUP_ID_NOT_FOUND)
}

impl Services {
    /// Whether an attempt to store a queue has been running for too long to wait for it.
    pub(super) fn is_storing(&self, group: &str) -> bool {
        self.storing
            .lock()
            .get(group)
            .is_some_and(|(began, result)| result.peek().is_none() && began.elapsed() >= ARRIVAL_MAX)
    }

    /// Whether a client has nothing to store.
    pub(super) fn is_stored(&self, group: &str, topic: &str, is_sender: bool) -> bool {
        let broker = &self.cluster.broker;
        match broker.is_queue_of(group, topic) {
            _ if !broker.has_stored_queues() => true,
            true => is_sender || broker.group_setting(group, PROVISIONAL).is_none(),
            // An operator does not want this queue.
            false => is_sender && broker.group_setting(group, HOLD).is_some_and(|hold| hold.trim() == "off"),
        }
    }

    /// Stores a queue unless it is stored. The work goes on if the result is dropped.
    pub(super) async fn store_queue(self: &Arc<Self>, mut used: QueueUse) -> Result {
        // The first attempt may be that of another client, with other needs.
        for _ in 0..3 {
            used.topics.retain(|(topic, _)| !self.is_stored(&used.group, topic, used.is_sender));
            if used.topics.is_empty() {
                break;
            }
            self.join_storing(&used).await?;
        }
        Ok(())
    }

    fn join_storing(self: &Arc<Self>, used: &QueueUse) -> Shared<BoxFuture<'static, Result>> {
        let mut storing = self.storing.lock();
        storing.retain(|_, (began, result)| {
            result.peek().is_none_or(|result| result.is_err() && began.elapsed() < RETRY_AFTER)
        });
        let start = || {
            let (done, result) = oneshot::channel();
            let result = result.map(|sent| sent.unwrap_or_else(|_| Err(UNAVAILABLE.because("the broker is stopping"))));
            let (result, services, used) = (result.boxed().shared(), self.clone(), used.clone());
            let own = result.clone();
            self.cluster.spawn(Box::pin(async move {
                let stored = services.write_queue(&used).await;
                if let Err(fault) = &stored {
                    services.warn(format_args!(
                        "the queue {:?} is not stored yet, so it holds no records: {fault}",
                        used.group
                    ));
                }
                let _ = done.send(stored);
                // Only a result that somebody has taken can be seen in the map.
                let _ = own.await;
            }));
            (Instant::now(), result)
        };
        storing.entry(used.group.clone()).or_insert_with(start).1.clone()
    }

    async fn write_queue(&self, used: &QueueUse) -> Result {
        let (admin, group) = (self.cluster.client.admin(), &used.group);
        let protocol = match admin.describe_groups(&[group]).await.pop().map(|(_, described)| described) {
            Some(Ok(described)) => Some(described.protocol_type),
            Some(Err(error)) if !is_no_such_group(&error) => return Err(error.into()),
            _ => None,
        };
        let is_queue = protocol.as_deref().is_none_or(|protocol| protocol == "share");
        let has_address = self.cluster.broker.group_setting(group, ADDRESS).is_some();
        if is_queue && !has_address && (protocol.is_none() || used.is_own) {
            self.write_defaults(used, protocol.is_none()).await?;
        }
        for (topic, from) in used.topics.iter().filter(|_| is_queue) {
            Queue::new(self.cluster.client.clone(), group, topic).committed().open(*from).await?;
        }
        let known = self.cluster.broker.group_setting(group, TOPICS).unwrap_or_default();
        let present = items(&known).filter(|topic| self.cluster.broker.topic(topic).is_some());
        let topics =
            std::collections::BTreeSet::from_iter(present.chain(used.topics.iter().map(|(topic, _)| &**topic)));
        let topics = Vec::from_iter(topics).join(",");
        LIMIT.unless(topics.len() <= TOPICS_BYTES_MAX, "the names of the queue's topics have over 30,000 bytes")?;
        let mut changes = vec![set(TOPICS, Some(&topics))];
        if !used.is_sender {
            changes.push(set(PROVISIONAL, None));
        } else if protocol.is_none() && used.is_own {
            changes.push(set(PROVISIONAL, Some("true")));
        }
        admin.alter_group_configs(group, &changes, false).await?;
        let has_arrived = || used.topics.iter().all(|(topic, _)| self.is_stored(group, topic, used.is_sender));
        UNAVAILABLE.unless(self.await_metadata(ARRIVAL_MAX, has_arrived).await, "the metadata of this broker is behind")
    }

    /// Leaves alone whatever an operator has chosen for the group or the broker.
    async fn write_defaults(&self, used: &QueueUse, is_new: bool) -> Result {
        let admin = self.cluster.client.admin();
        let known = admin.describe_group_configs(&used.group).await?;
        let is_chosen = |key: &str| known.iter().any(|one| one.name == key && one.source != ConfigSource::Default);
        let has_delay = known.iter().any(|one| one.name.starts_with("tidemark.share.retry.") && one.source == OWN);
        let retries = RETRIES.iter().filter(|(key, _)| is_new && (*key == ATTEMPTS || !has_delay));
        let defaults = LIMITS.iter().chain(retries).filter(|(key, _)| !is_chosen(key));
        let mut changes = Vec::from_iter(defaults.map(|(key, value)| set(key, Some(value))));
        changes.push(set(ADDRESS, Some(&used.address)));
        match admin.alter_group_configs(&used.group, &changes, false).await {
            // The broker's settings allow fewer attempts.
            Err(error) if error.to_string().contains(ATTEMPTS) => {
                changes.retain(|change| change.name != ATTEMPTS);
                Ok(admin.alter_group_configs(&used.group, &changes, false).await?)
            }
            written => Ok(written?),
        }
    }

    /// Deletes a queue with the settings that the broker has given it.
    pub(super) async fn delete_queue(&self, group: &str) -> Result {
        let (admin, broker) = (self.cluster.client.admin(), &self.cluster.broker);
        let defaults = LIMITS.iter().chain(&RETRIES);
        let unchanged = defaults.filter(|(key, value)| broker.group_setting(group, key).as_deref() == Some(value));
        let written = unchanged.map(|(key, _)| *key).chain([ADDRESS, TOPICS, PROVISIONAL, DELETED_AT]);
        let changes: Vec<ConfigChange> = written.map(|key| set(key, None)).collect();
        if broker.group_setting(group, ADDRESS).is_some() {
            admin.alter_group_configs(group, &changes, false).await?;
            self.await_metadata(ARRIVAL_MAX, || broker.group_setting(group, ADDRESS).is_none()).await;
        }
        match admin.delete_groups(&[group]).await.pop() {
            Some((_, Err(error))) if !is_no_such_group(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }
}
