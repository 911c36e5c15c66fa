//! Finds out whether a write would succeed, without writing.

use futures_util::future::try_join_all;

use crate::{
    Client, ClientError, KafkaError, error::Subject, mirror_link::version_served,
    wire::append::DescribeReadinessRequest,
};

impl Client {
    /// Checks once that every partition has a leader and that every broker responds. Tidemark brokers also check their
    /// free disk space and the in-sync replicas of the partitions that they lead. Returns the number of brokers.
    ///
    /// # Errors
    /// The error that a write with `acks=all` would get.
    pub async fn check_writable(&self) -> Result<usize, ClientError> {
        let brokers = self.cluster().describe(Some(&[])).await?.brokers;
        let checked = try_join_all(brokers.iter().map(|broker| self.check_broker(broker.id))).await;
        // The list of all topics is needed only for another product's brokers, or to name the partition without a leader.
        if !checked.as_ref().is_ok_and(|checked| checked.contains(&true)) {
            self.check_leaders().await?;
        }
        checked.map(|_| brokers.len())
    }

    async fn check_leaders(&self) -> Result<(), ClientError> {
        let metadata = self.cluster().describe(None).await?;
        let topics = metadata.topics.iter().filter_map(|(_, topic)| topic.as_ref().ok());
        for topic in topics.filter(|topic| !topic.internal) {
            if let Some(partition) = topic.partitions.iter().find(|partition| partition.leader.is_none()) {
                let subject = Subject::Partition(topic.name.clone(), partition.partition);
                return Err(ClientError::kafka(subject, KafkaError::new(KafkaError::LEADER_NOT_AVAILABLE)));
            }
        }
        Ok(())
    }

    /// Returns whether the broker has checked the leaders of all partitions.
    async fn check_broker(&self, id: i32) -> Result<bool, ClientError> {
        let connection = self.cluster().broker(id).await?;
        let version = match version_served::<DescribeReadinessRequest>(&connection).await {
            Err(ClientError::UnsupportedVersion { .. }) => return Ok(false),
            version => version?,
        };
        let response = connection.call_at(version, &DescribeReadinessRequest { acks: -1 }).await?;
        match KafkaError::from_code(response.error_code) {
            Some(error) => Err(ClientError::kafka(Subject::Named(format!("broker {id}")), error)),
            None => Ok(true),
        }
    }
}
