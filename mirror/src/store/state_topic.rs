//! Finds and creates the topic that has the state of a copy: the shared one, or one for the copy's prefix.

use std::{collections::BTreeSet, ops::Range};

use tidemark_client::{
    Client, ClientError, KafkaError, ProducerRecord,
    admin::{NewTopic, OffsetSpec},
    wire::{
        copy_history::{own_state_topics, prefix_of_state_topic, state_partition},
        own_topics::{MIRROR_STATE, PREFIX_STATE},
    },
};

use super::{OPERATOR_PARTITION, StoreError, TOPIC, Values, reader::StoreReader};
use crate::{
    lookup::{exact_copies, find_topic, has_code},
    permission::{PermissionContext, Side},
};

/// Fixed, so that adding partitions to the shared topic does not move any key.
const SHARED_PARTITIONS: i32 = MIRROR_STATE.partitions;

/// The name of a state topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateTopic(String);

/// Gives the copies whose names begin with `prefix`, which must end with a dot, the state topic `PREFIX__mirror_state`,
/// and moves their state there. Their mirror must not run meanwhile. A repeated call changes nothing.
///
/// # Errors
/// A request failed, or a permission is missing.
pub async fn separate_state(target: &Client, prefix: &str) -> Result<(), StoreError> {
    StateTopic::of_prefix(prefix).prepare(target).await
}

impl StateTopic {
    pub fn of_prefix(prefix: &str) -> Self {
        Self(format!("{prefix}{TOPIC}"))
    }
    pub fn shared() -> Self {
        Self(TOPIC.to_owned())
    }

    /// Returns the state topic of a copy, or of all copies with a prefix.
    pub async fn of(target: &Client, copy: &str) -> Result<Self, ClientError> {
        Ok(Self::of_each(target, &[copy]).await?.pop().unwrap_or_else(Self::shared))
    }

    /// Returns the state topic of each copy, in order.
    pub async fn of_each(target: &Client, copies: &[&str]) -> Result<Vec<Self>, ClientError> {
        let possible: BTreeSet<String> = copies.iter().flat_map(|copy| own_state_topics(copy)).collect();
        let possible: Vec<&str> = possible.iter().map(String::as_str).collect();
        let described =
            if possible.is_empty() { Vec::new() } else { target.admin().describe_topics(&possible).await? };
        let existing: BTreeSet<String> =
            described.into_iter().filter_map(|(name, topic)| topic.is_ok().then_some(name)).collect();
        let own = |copy| own_state_topics(copy).find(|name| existing.contains(name));
        Ok(copies.iter().map(|copy| own(copy).map_or_else(Self::shared, Self)).collect())
    }

    pub fn name(&self) -> &str {
        &self.0
    }

    /// Returns the prefix of the copies, unless the topic is the shared one.
    pub fn prefix(&self) -> Option<&str> {
        prefix_of_state_topic(&self.0)
    }

    pub fn partition_of(&self, source_cluster: &str) -> i32 {
        if self.prefix().is_some() { 0 } else { state_partition(source_cluster) }
    }

    /// Creates the topic if necessary, and fills a new one for a prefix from the shared one.
    pub async fn prepare(&self, target: &Client) -> Result<(), StoreError> {
        let name = self.name();
        if find_topic(target, name).await.requires(Side::Target, "Create, Read and Write", name)?.is_none() {
            let topic = NewTopic::own(name, if self.prefix().is_some() { &PREFIX_STATE } else { &MIRROR_STATE });
            for (_, created) in target.admin().create_topics(&[topic], false).await? {
                if !created.as_ref().is_err_and(|error| has_code(error, KafkaError::TOPIC_ALREADY_EXISTS)) {
                    created.requires(Side::Target, "Create", name)?;
                }
            }
        }
        match self.prefix() {
            Some(prefix) if target.list_offset(name, 0, OffsetSpec::Latest).await?.offset == Some(0) => {
                self.fill(target, prefix).await
            }
            _ => Ok(()),
        }
    }

    /// Writes the first batch. It is never empty, so a topic without records is one whose state has not moved yet.
    async fn fill(&self, target: &Client, prefix: &str) -> Result<(), StoreError> {
        let mut starts = Vec::new();
        // A core with thousands of edges has a long list of copies, and usually no shared topic.
        let copies = match find_topic(target, TOPIC).await {
            Ok(None) => Vec::new(),
            _ => exact_copies(&target.admin(), &[]).await?.unwrap_or_default(),
        };
        for copy in copies.iter().filter(|copy| copy.topic.starts_with(prefix)) {
            starts.extend([
                format!("{}/", copy.topic_id),
                format!("limit/{}", copy.source.cluster_id),
                format!("name/{prefix}"),
            ]);
        }
        let mut values =
            if starts.is_empty() { Values::new() } else { Self::shared().read(target, 0..SHARED_PARTITIONS).await? };
        values.retain(|key, _| starts.iter().any(|start| key.starts_with(start)));
        values.insert("prefix".to_owned(), prefix.into());
        let records: Vec<_> =
            values.into_iter().map(|(key, value)| ProducerRecord::new("").key(key).value(value.to_string())).collect();
        target.append_if_ends_at(self.name(), 0, 0, &records).await.requires(Side::Target, "Write", self.name())?;
        Ok(())
    }

    /// Returns the values of all source clusters.
    pub async fn read_all(&self, target: &Client) -> Result<Values, StoreError> {
        self.read(target, if self.prefix().is_some() { 0..1 } else { OPERATOR_PARTITION + 1..SHARED_PARTITIONS }).await
    }

    /// Returns the values that operators have set.
    pub async fn read_operator_values(&self, target: &Client) -> Result<Values, StoreError> {
        self.read(target, OPERATOR_PARTITION..OPERATOR_PARTITION + 1).await
    }

    async fn read(&self, target: &Client, partitions: Range<i32>) -> Result<Values, StoreError> {
        let mut values = Values::new();
        if find_topic(target, self.name()).await.requires(Side::Target, "Read", self.name())?.is_some() {
            for partition in partitions {
                values.append(&mut StoreReader::default().read(target, self, partition, None).await?);
            }
        }
        Ok(values)
    }
}
