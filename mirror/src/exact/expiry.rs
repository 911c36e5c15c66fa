//! Keeps the warnings about the retention of copies current. An alignment reads the limits, and an operator can change
//! them at any time, so they are read again before a warning and for as long as it lasts.

use std::time::Duration;

use tokio::time::timeout;

use super::{
    mirror::{Event, Key, Mirror},
    partition::Batches,
};
use crate::retention::{Arrival, Retention};

const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The limits of a topic's copy if they are known, and the batch for which they were read.
#[derive(Debug)]
pub(super) struct RetentionRead {
    topic: String,
    retention: Option<Retention>,
    arrival: Option<Arrival>,
}

impl Mirror {
    /// Compares batches with the limits of their copy. A partition that exceeds them has none until they are read again.
    pub fn check_retention(&mut self, key: &Key, batches: &Batches) {
        let (Some(topic), Some(partition)) = (self.topics.get(&key.0), self.partitions.get_mut(key)) else { return };
        let now_ms = self.clusters.environment().now_ms();
        let arrival = Arrival::new(batches.oldest_timestamp_ms, now_ms, partition.lag_bytes());
        if partition.retention.warning(&topic.copy.name, arrival).is_some() {
            let known = std::mem::take(&mut partition.retention);
            self.read_retention(key.0.clone(), Some((known, arrival)));
        }
    }

    /// Returns the topics whose copies have a warning.
    pub fn warned_topics(&self) -> Vec<String> {
        let warned = self.topics.iter().filter(|(_, topic)| self.retention_warnings.of(&topic.copy.name).is_some());
        warned.map(|(name, _)| name.clone()).collect()
    }

    /// Reads the limits of a topic's copy. `exceeded` has a batch, and the limits that apply to it without a response.
    pub fn read_retention(&mut self, topic: String, exceeded: Option<(Retention, Arrival)>) {
        let Some(copy) = self.topics.get(&topic).map(|topic| topic.copy.name.clone()) else { return };
        let (target, (known, arrival)) = (self.clusters.target.admin(), exceeded.unzip());
        self.start(async move {
            let current = timeout(READ_TIMEOUT, Retention::try_read(&target, &copy)).await.ok().flatten();
            Event::RetentionRead(RetentionRead { topic, retention: current.or(known), arrival })
        });
    }

    pub fn on_retention_read(&mut self, RetentionRead { topic: name, retention, arrival }: RetentionRead) {
        let (Some(topic), Some(retention)) = (self.topics.get(&name), retention) else { return };
        let (copy, warnings) = (&topic.copy.name, &mut self.retention_warnings);
        let before = warnings.of(copy).map(str::to_owned);
        warnings.revise(copy, retention);
        if let Some(arrival) = arrival {
            warnings.check(copy, retention, arrival);
        }
        if warnings.of(copy).is_none() {
            let partitions = self.partitions.range_mut((name.clone(), 0)..(name, i32::MAX));
            partitions.for_each(|(_, partition)| partition.retention = retention);
        }
        if warnings.of(copy) != before.as_deref() {
            self.survey_soon();
        }
    }
}
