//! Finds out how long a topic keeps the records of a writer.

use super::conditional::check;
use crate::{
    Client, ClientError, cluster::Creation, mirror_link::version_served, wire::retries::DescribeRetentionRequest,
};

impl Client {
    /// Returns the age in milliseconds at which a partition deletes records, or `None` if it deletes none by their age.
    /// Tidemark tells everybody who may write the topic; other brokers need the permission DescribeConfigs.
    ///
    /// # Errors
    /// The partition does not exist, its leader does not respond, or the permission is missing.
    pub async fn retention_ms(&self, topic: &str, partition: i32) -> Result<Option<i64>, ClientError> {
        let (leader, _) = self.cluster().leader(topic, partition, Creation::Never).await?;
        let connection = self.cluster().broker(leader).await?;
        let version = match version_served::<DescribeRetentionRequest>(&connection).await {
            Err(ClientError::UnsupportedVersion { .. }) => return self.configured_retention_ms(topic).await,
            version => version?,
        };
        let response =
            connection.call_at(version, &DescribeRetentionRequest { topic: topic.to_owned(), partition }).await?;
        check(topic, partition, response.error_code, None)?;
        Ok(Some(response.retention_ms).filter(|retention_ms| *retention_ms >= 0))
    }

    async fn configured_retention_ms(&self, topic: &str) -> Result<Option<i64>, ClientError> {
        let entries = self.admin().describe_topic_configs(topic, &["cleanup.policy", "retention.ms"]).await?;
        let value = |name| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
        let deletes = value("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        Ok(value("retention.ms")
            .and_then(|text| text.parse().ok())
            .filter(|retention_ms| deletes && *retention_ms >= 0))
    }
}
