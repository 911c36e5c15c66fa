//! Appends to copies, over one connection per target broker and priority. It is opened on demand and after a failure.

use std::collections::HashMap;

use bytes::Bytes;
use tidemark_client::{
    Client, ClientError, MirrorAppendPartition, MirrorLink,
    admin::{MirroredTopic, ProducerState},
    cluster::TopicMetadata,
};
use tidemark_system::Mutex;
use uuid::Uuid;

use super::{
    error::{CopyError, appended},
    priority::Priority,
};
use crate::{
    lookup::describe_topic,
    permission::{PermissionContext, Side},
};

/// A copy, with the epoch that allows this process to append to it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct CopyHandle {
    pub name: String,
    pub id: Uuid,
    pub epoch: i32,
}

impl CopyHandle {
    pub fn of(copy: &MirroredTopic) -> Self {
        Self { name: copy.topic.clone(), id: copy.topic_id, epoch: copy.epoch }
    }

    /// Builds an append to a partition that must end at `expected_end`.
    pub fn request(&self, partition: i32, expected_end: i64, records: Bytes) -> MirrorAppendPartition {
        MirrorAppendPartition { topic_id: self.id, partition, mirror_epoch: self.epoch, expected_end, records }
    }
}

/// The connections to the target, by node id.
#[derive(Debug)]
pub(crate) struct Links {
    target: Client,
    open: Mutex<HashMap<(i32, Priority), MirrorLink>>,
    /// The priorities of the copies by name. A single append must follow the copy's batches, and no other backlog.
    priorities: Mutex<HashMap<String, Priority>>,
}

impl Links {
    pub fn new(target: Client) -> Self {
        Self { target, open: Mutex::default(), priorities: Mutex::default() }
    }

    pub fn set_priority(&self, copy: &CopyHandle, priority: Priority) {
        self.priorities.lock().insert(copy.name.clone(), priority);
    }

    /// Returns the connection to a broker if it is open.
    pub fn get(&self, broker: i32, priority: Priority) -> Option<MirrorLink> {
        let open = self.open.lock();
        open.get(&(broker, priority)).filter(|link| !link.is_closed()).cloned()
    }

    /// Returns the connection to a broker, and opens it if necessary.
    pub async fn open(&self, broker: i32, priority: Priority) -> Result<MirrorLink, ClientError> {
        if let Some(link) = self.get(broker, priority) {
            return Ok(link);
        }
        let link = self.target.mirror_link(broker).await?;
        // Appends must stay in order, so a connection that another caller has opened meanwhile is kept.
        let link = self.get(broker, priority).unwrap_or(link);
        self.open.lock().insert((broker, priority), link.clone());
        Ok(link)
    }

    /// Appends batches to one partition, waits for the commit, and returns the new log end offset.
    pub async fn append(&self, copy: &CopyHandle, partition: i32, end: i64, records: Bytes) -> Result<i64, CopyError> {
        let leader = leader_of(&*describe_topic(&self.target, &copy.name).await?, partition)?;
        let priority = self.priorities.lock().get(&copy.name).copied().unwrap_or_default();
        let response = self.open(leader, priority).await?.append(vec![copy.request(partition, end, records)])?.await?;
        appended(response.first().ok_or(CopyError::Stale)?, &copy.name)
    }

    /// Returns the committed log end offset. The leader responds only once it knows the epoch, so older writers are
    /// fenced by then.
    pub async fn log_end(&self, copy: &CopyHandle, partition: i32) -> Result<i64, CopyError> {
        self.append(copy, partition, 0, Bytes::new()).await
    }

    /// Returns the producers that have state in a partition of the copy.
    pub async fn producers(&self, copy: &CopyHandle, partition: i32) -> Result<Vec<ProducerState>, CopyError> {
        let described = self.target.admin().describe_producers(&[(&copy.name, partition)]).await.pop();
        let (.., producers) = described.ok_or(CopyError::Stale)?;
        Ok(producers.requires(Side::Target, "Read", &copy.name)?)
    }

    /// Returns the first offset of the oldest open transaction in a partition of the copy.
    pub async fn oldest_open_transaction(&self, copy: &CopyHandle, partition: i32) -> Result<Option<i64>, CopyError> {
        Ok(self.producers(copy, partition).await?.iter().filter_map(|producer| producer.transaction_start).min())
    }
}

pub(crate) fn leader_of(topic: &TopicMetadata, partition: i32) -> Result<i32, CopyError> {
    let leader = topic.partition(partition).and_then(|known| known.leader);
    leader.ok_or_else(|| CopyError::Retry(format!("partition {}-{partition} has no leader", topic.name)))
}
