//! Holds the shards of one internal topic, and replaces them if the topic is recreated.

use std::collections::BTreeSet;
use std::{fmt, sync::Arc};

use futures_util::future::join_all;
use tokio::{sync::watch, task::JoinHandle};
use uuid::Uuid;

use super::{
    error::CoordinatorError,
    shard::Shard,
    shard_task::ShardTask,
    state_machine::{Limits, StateMachine},
};
use crate::{
    metadata::Image,
    os::clock::Clock,
    partition::Partitions,
    tasks::{self, TaskKind},
};

/// The partition that coordinates a group id or transactional id: Kafka's `abs(key.hashCode) % partitions`.
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // `i32::MIN` has no absolute value and counts as 0, as in Kafka.
    hash.checked_abs().unwrap_or(0).checked_rem(partitions).unwrap_or(0)
}

/// The shards of an internal topic on this broker. All are inactive until [`Self::run`] is called.
pub struct Shards<M: StateMachine> {
    topic_name: &'static str,
    config: Arc<M::Config>,
    limits: Limits,
    partitions: Arc<Partitions>,
    clock: Clock,
    /// The current topic, or `None` before it is created.
    topic: watch::Sender<Option<Arc<InternalTopic<M>>>>,
}

/// The shards for one topic id.
struct InternalTopic<M: StateMachine> {
    id: Uuid,
    /// The shards by partition. Their number is fixed when this broker first sees the topic, because a change would map
    /// existing keys to the wrong partitions.
    shards: Vec<Arc<Shard<M>>>,
}

impl<M: StateMachine> fmt::Debug for Shards<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Shards").field("topic", &self.topic_name).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Shards<M> {
    /// Creates the shards for the named topic on this broker's partitions.
    pub fn new(
        topic_name: &'static str,
        config: Arc<M::Config>,
        limits: Limits,
        partitions: Arc<Partitions>,
        clock: Clock,
    ) -> Self {
        Self { topic_name, config, limits, partitions, clock, topic: watch::Sender::new(None) }
    }

    /// Runs one task per shard until `stop` is set, and restarts them if the topic is recreated. Call this once.
    pub async fn run(&self, mut stop: watch::Receiver<bool>) {
        let mut topics = self.topic.subscribe();
        let mut shard_tasks: Vec<JoinHandle<()>> = Vec::new();
        loop {
            let topic = topics.borrow_and_update().clone();
            for shard in topic.iter().flat_map(|topic| &topic.shards) {
                let (shard, partitions) = (shard.clone(), self.partitions.clone());
                let task =
                    ShardTask { shard, partitions, topic_id: topic.as_ref().map_or(Uuid::nil(), |topic| topic.id) };
                shard_tasks.push(tasks::spawn(TaskKind::Coordinator, task.run()));
            }
            let stopped = tokio::select! {
                changed = topics.changed() => changed.is_err(),
                _ = stop.wait_for(|stopped| *stopped) => true,
            };
            for task in shard_tasks.drain(..) {
                task.abort();
                // The aborted task ends at its next await.
                let _ = task.await;
            }
            topic.iter().flat_map(|topic| &topic.shards).for_each(|shard| shard.resign());
            if stopped {
                return;
            }
        }
    }

    /// Applies a metadata change. Call this after the partitions have applied it.
    pub fn follow(&self, new: &Image) {
        let known = self.topic.borrow().as_ref().map(|topic| (topic.id, topic.shards.len()));
        match (known, new.topic(self.topic_name).filter(|topic| !topic.partitions.is_empty())) {
            (Some((id, shards)), Some(topic)) if id == topic.id => {
                if shards != topic.partitions.len() {
                    let (name, partitions) = (self.topic_name, topic.partitions.len());
                    let what = M::NAME;
                    tracing::error!(
                        shards,
                        partitions,
                        "{name} has more partitions than before; {what} keep their coordinators until a restart"
                    );
                }
            }
            (_, Some(topic)) => {
                let shard = |index| Shard::new(index, self.config.clone(), self.limits, self.clock.clone());
                let shards = (0..).zip(&topic.partitions).map(|(index, _)| Arc::new(shard(index))).collect();
                self.topic.send_replace(Some(Arc::new(InternalTopic { id: topic.id, shards })));
            }
            (Some(_), None) => drop(self.topic.send_replace(None)),
            (None, None) => {}
        }
        self.all().iter().for_each(|shard| shard.wake());
    }

    /// The partition that a key belongs to; none before the topic is known here.
    pub fn partition_for(&self, key: &str) -> Option<i32> {
        let count = self.topic.borrow().as_ref().map(|topic| topic.shards.len())?;
        Some(partition_for(key, i32::try_from(count).ok()?))
    }

    /// The shard that a key belongs to.
    ///
    /// # Errors
    /// The topic is not known here.
    pub fn of(&self, key: &str) -> Result<Arc<Shard<M>>, CoordinatorError> {
        let index = self.partition_for(key).and_then(|index| usize::try_from(index).ok());
        let topic = self.topic.borrow();
        let shard = topic.as_ref().zip(index).and_then(|(topic, index)| topic.shards.get(index));
        shard.cloned().ok_or(CoordinatorError::NotCoordinator)
    }

    /// Returns those of the partitions whose leadership cannot be confirmed. Their shards may lack later writes.
    pub(crate) async fn unconfirmed(&self, partitions: BTreeSet<i32>) -> BTreeSet<i32> {
        let topic_id = self.topic.borrow().as_ref().map(|topic| topic.id);
        let doubt = async |index| {
            // A shard outlives the leadership of its partition for a moment.
            let partition = self.partitions.get(topic_id?, index)?;
            (!partition.confirm_leadership().await).then_some(index)
        };
        join_all(partitions.into_iter().map(doubt)).await.into_iter().flatten().collect()
    }

    /// All shards, by partition.
    pub fn all(&self) -> Vec<Arc<Shard<M>>> {
        self.topic.borrow().as_ref().map(|topic| topic.shards.clone()).unwrap_or_default()
    }
}
