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
        let metadata = self.cluster().describe(None).await?;
        let topics = metadata.topics.iter().filter_map(|(_, topic)| topic.as_ref().ok());
        for topic in topics.filter(|topic| !topic.internal) {
            if let Some(partition) = topic.partitions.iter().find(|partition| partition.leader.is_none()) {
                let subject = Subject::Partition(topic.name.clone(), partition.partition);
                return Err(ClientError::kafka(subject, KafkaError::new(KafkaError::LEADER_NOT_AVAILABLE)));
            }
        }
        try_join_all(metadata.brokers.iter().map(|broker| self.check_broker(broker.id))).await?;
        Ok(metadata.brokers.len())
    }

    async fn check_broker(&self, id: i32) -> Result<(), ClientError> {
        let connection = self.cluster().broker(id).await?;
        let version = match version_served::<DescribeReadinessRequest>(&connection).await {
            Err(ClientError::UnsupportedVersion { .. }) => return Ok(()),
            version => version?,
        };
        let response = connection.call_at(version, &DescribeReadinessRequest { acks: -1 }).await?;
        match KafkaError::from_code(response.error_code) {
            Some(error) => Err(ClientError::kafka(Subject::Named(format!("broker {id}")), error)),
            None => Ok(()),
        }
    }
}
