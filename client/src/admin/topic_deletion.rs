//! Calls for programs that delete topics while others may create them again. `topics` deletes by name.

use kafka_protocol::messages::{
    DeleteTopicsRequest, MetadataRequest, delete_topics_request::DeleteTopicState,
    metadata_request::MetadataRequestTopic,
};
use uuid::Uuid;

use super::{Admin, admin::left_out, outcome, topic_name};
use crate::{ClientError, KafkaError, error::Subject};

/// The bit of the operation Delete among the authorized operations (KIP-430).
const DELETE_OPERATION: i32 = 1 << 6;

impl Admin {
    /// Deletes the topic with this id, and never a newer one with the same name. Returns false if it no longer exists.
    ///
    /// # Errors
    /// The request fails, or the broker refuses it. Topic ids need Kafka 2.8 or later.
    pub async fn delete_topic_by_id(&self, name: &str, id: Uuid) -> Result<bool, ClientError> {
        let topic = DeleteTopicState::default().with_name(None).with_topic_id(id);
        let request = DeleteTopicsRequest::default().with_timeout_ms(self.timeout_ms()).with_topics(vec![topic]);
        let result = self.command(|_| request.clone()).await?.responses.pop();
        self.cluster().invalidate(name);
        match result.ok_or_else(left_out).and_then(|result| outcome(result.error_code, result.error_message, true)) {
            Err(error) if error.code == KafkaError::UNKNOWN_TOPIC_ID => Ok(false),
            result => result.map_err(|error| ClientError::kafka(Subject::Topic(name.to_owned()), error)),
        }
    }

    /// Whether the topic exists and its ACLs let this client delete it.
    ///
    /// # Errors
    /// The request fails.
    pub async fn may_delete_topic(&self, name: &str) -> Result<bool, ClientError> {
        let build = |_| {
            MetadataRequest::default()
                .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic_name(name)))]))
                .with_allow_auto_topic_creation(false)
                .with_include_topic_authorized_operations(true)
        };
        let response = self.with_retries(|| async { self.cluster().any().await?.call(&build).await }).await?;
        let mut topics = response.topics.iter().filter(|topic| topic.error_code == 0);
        Ok(topics.any(|topic| topic.topic_authorized_operations & DELETE_OPERATION != 0))
    }
}
