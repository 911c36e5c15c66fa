//! Creates topics with a given durability, using each server's own settings.

use std::time::{Duration, Instant};

use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions, NewPartitions, NewTopic, TopicReplication, TopicResult},
    client::DefaultClientContext,
    error::RDKafkaErrorCode,
};

use super::{Failure, Kind, Server};

/// The timeout for the nodes of a cluster to find each other.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The failure that an acknowledged record survives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The record is in the page cache and survives kill -9.
    PageCache,
    /// The record is synced on the leader and survives a power cut.
    Synced,
    /// The record is synced on two of three nodes and also survives the loss of a node.
    Majority,
}

impl Durability {
    /// The name in result tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::PageCache => "page cache",
            Self::Synced => "synced",
            Self::Majority => "synced on two of three",
        }
    }

    /// The floor to compare with.
    pub fn floor(self) -> Kind {
        match self {
            Self::PageCache => Kind::Floor,
            Self::Synced => Kind::SyncedFloor,
            Self::Majority => Kind::ReplicatedFloor,
        }
    }

    /// Returns the number of nodes that this level needs.
    pub fn nodes(self) -> usize {
        if self == Self::Majority { 3 } else { 1 }
    }

    fn configs(self, kind: Kind) -> &'static [(&'static str, &'static str)] {
        match (kind, self) {
            (Kind::Tidemark, Self::PageCache) => &[("write.caching", "true")],
            (Kind::Kafka, Self::Synced | Self::Majority) => &[("flush.messages", "1"), ("file.delete.delay.ms", "100")],
            (Kind::Kafka, Self::PageCache) => &[("file.delete.delay.ms", "100")],
            (Kind::Tidemark | Kind::Floor | Kind::SyncedFloor | Kind::TwoSyncsFloor | Kind::ReplicatedFloor, _) => &[],
        }
    }
}

/// Creates and deletes topics on one server.
pub struct Topics {
    admin: AdminClient<DefaultClientContext>,
    runtime: tokio::runtime::Runtime,
    kind: Kind,
    nodes: usize,
}

impl Topics {
    /// Connects to a server.
    pub fn of(server: &Server) -> Result<Self, Failure> {
        let admin = ClientConfig::new().set("bootstrap.servers", server.address()).create()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { admin, runtime, kind: server.kind, nodes: server.nodes() })
    }

    /// Creates a topic with the additional settings in `more`.
    pub fn create(
        &self,
        name: &str,
        partitions: i32,
        durability: Durability,
        more: &[(&str, &str)],
    ) -> Result<(), Failure> {
        let replicas = if self.kind.is_floor() { 1 } else { i32::try_from(self.nodes)? };
        let mut topic = NewTopic::new(name, partitions, TopicReplication::Fixed(replicas));
        if !self.kind.is_floor() {
            for (key, value) in durability.configs(self.kind).iter().chain(more) {
                topic = topic.set(key, value);
            }
        }
        let since = Instant::now();
        loop {
            let created = self.runtime.block_on(self.admin.create_topics([&topic], &AdminOptions::new()))?;
            let too_few = |result: &TopicResult| {
                matches!(
                    result,
                    Err((_, RDKafkaErrorCode::InvalidReplicationFactor | RDKafkaErrorCode::InvalidReplicaAssignment))
                )
            };
            // A node that opened its port may not be known to the others yet.
            if !created.iter().any(too_few) || since.elapsed() > TIMEOUT {
                return self.check(created);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Adds partitions to a topic until it has this many.
    pub fn grow(&self, name: &str, partitions: i32) -> Result<(), Failure> {
        let (grown, options) = (
            NewPartitions::new(name, usize::try_from(partitions)?),
            AdminOptions::new().operation_timeout(Some(TIMEOUT)),
        );
        self.check(self.runtime.block_on(self.admin.create_partitions([&grown], &options))?)
    }

    /// Deletes a topic.
    pub fn delete(&self, name: &str) -> Result<(), Failure> {
        let deleted = self.runtime.block_on(self.admin.delete_topics(&[name], &AdminOptions::new()))?;
        self.check(deleted)
    }

    fn check(&self, results: Vec<TopicResult>) -> Result<(), Failure> {
        for result in results {
            result.map_err(|(topic, code)| format!("{}: topic {topic}: {code}", self.kind.name()))?;
        }
        Ok(())
    }
}

/// Returns the partitions of a topic, with their leaders.
pub fn partitions(server: &Server, topic: &str) -> Result<Vec<tidemark_client::cluster::PartitionMetadata>, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client =
            tidemark_client::Client::connect(tidemark_client::ClientConfig::new(server.address().split(','))).await?;
        Ok(client.topic(topic).await?.partitions.clone())
    })
}
