//! Creates, deletes, lists and describes topics, and adds partitions.

use std::{collections::BTreeSet, time::Duration};

use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    create_partitions_request::CreatePartitionsTopic,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    create_topics_response::CreatableTopicResult,
    delete_topics_request::DeleteTopicState,
};
use tokio::time::{sleep, timeout};

use super::{
    Admin, Outcomes,
    admin::{Answers, in_order, outcome, text, topic_name},
};
use crate::{ClientError, KafkaError, cluster::TopicMetadata, error::Subject};

/// How long a broker may take to learn of a topic that the controller has created.
const KNOWN_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A topic to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    /// The name.
    pub name: String,
    /// The number of partitions, or `None` for the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// The number of replicas, or `None` for the broker's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// Kafka's keys and values.
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    /// Describes one of Tidemark's own topics, with the partitions and the settings of its declaration.
    pub fn own(name: &str, declaration: &crate::wire::own_topics::OwnTopic) -> Self {
        let topic = Self::new(name).partitions(declaration.partitions);
        declaration.settings().fold(topic, |topic, (key, value)| topic.config(key, value))
    }
    /// A topic with the broker's defaults.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), partitions: None, replication_factor: None, configs: Vec::new() }
    }

    /// Sets the number of partitions.
    #[must_use]
    pub fn partitions(mut self, partitions: i32) -> Self {
        self.partitions = Some(partitions);
        self
    }

    /// Sets the number of replicas.
    #[must_use]
    pub fn replication_factor(mut self, replication_factor: i16) -> Self {
        self.replication_factor = Some(replication_factor);
        self
    }

    /// Adds a config.
    #[must_use]
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.configs.push((key.into(), value.into()));
        self
    }
}

/// A topic that was created or validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic id, or `None` if the broker has no topic ids or only validated the request.
    pub id: Option<uuid::Uuid>,
    /// The number of partitions, or -1 if the broker does not report it.
    pub partitions: i32,
    /// The replication factor, or -1 if the broker does not report it.
    pub replication_factor: i16,
}

/// A topic in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicListing {
    /// The name.
    pub name: String,
    /// The topic id, if the broker has topic ids.
    pub id: Option<uuid::Uuid>,
    /// Whether it is an internal topic.
    pub internal: bool,
    /// The number of partitions.
    pub partitions: i32,
}

impl Admin {
    /// Creates topics, or with `validate_only` says whether they could be created. It waits for up to 5 seconds until
    /// this client's lookups find the topics.
    ///
    /// # Errors
    /// The request failed. Each topic has its own result.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Outcomes<CreatedTopic>, ClientError> {
        let ask = |names: Vec<String>| async move {
            let open = topics.iter().filter(|topic| names.contains(&topic.name));
            let build = |_| {
                CreateTopicsRequest::default()
                    .with_topics(open.clone().map(creatable).collect())
                    .with_timeout_ms(self.timeout_ms())
                    .with_validate_only(validate_only)
            };
            let response = self.command(build).await?;
            Ok(response.topics.into_iter().map(created).collect())
        };
        let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
        let responses = self.within_quota(&names, ask).await?;
        if !validate_only {
            let _ = timeout(KNOWN_WITHIN, self.until_known(&responses)).await;
        }
        names.iter().for_each(|name| self.cluster().invalidate(name));
        Ok(in_order(names.into_iter(), responses, topic_subject))
    }

    /// The broker that answers lookups may lag behind the controller.
    async fn until_known(&self, responses: &Answers<CreatedTopic>) {
        let names: Vec<&str> = responses
            .iter()
            .filter(|(_, own)| own.as_ref().err().is_none_or(|error| error.code == KafkaError::TOPIC_ALREADY_EXISTS))
            .map(|(name, _)| name.as_str())
            .collect();
        let is_unknown = |error: &KafkaError| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION;
        while !names.is_empty()
            && let Ok(found) = self.cluster().describe(Some(&names)).await
            && found.topics.iter().any(|(_, topic)| topic.as_ref().is_err_and(is_unknown))
        {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Deletes topics by name.
    ///
    /// # Errors
    /// The request failed. Each topic has its own result.
    pub async fn delete_topics(&self, topics: &[&str]) -> Result<Outcomes<()>, ClientError> {
        let ask = |names: Vec<String>| async move {
            let build = |version| {
                let request = DeleteTopicsRequest::default().with_timeout_ms(self.timeout_ms());
                let names = names.iter().map(|name| topic_name(name));
                if version >= 6 {
                    request.with_topics(names.map(|name| DeleteTopicState::default().with_name(Some(name))).collect())
                } else {
                    request.with_topic_names(names.collect())
                }
            };
            let response = self.command(build).await?;
            let deleted = response.responses.into_iter().map(|topic| {
                let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
                (name, outcome(topic.error_code, topic.error_message, ()))
            });
            Ok(deleted.collect())
        };
        // Brokers reject a request that names a topic twice.
        let once: BTreeSet<&str> = topics.iter().copied().collect();
        let responses = self.within_quota(&Vec::from_iter(once), ask).await?;
        topics.iter().for_each(|name| self.cluster().invalidate(name));
        Ok(in_order(topics.iter().copied(), responses, topic_subject))
    }

    /// Lists all topics, including internal ones, sorted by name.
    ///
    /// # Errors
    /// The request failed.
    pub async fn list_topics(&self) -> Result<Vec<TopicListing>, ClientError> {
        let response = self.described(None).await?;
        let listing = |topic: TopicMetadata| TopicListing {
            name: topic.name,
            id: topic.id,
            internal: topic.internal,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        };
        let mut topics: Vec<_> = response.into_iter().filter_map(|(_, topic)| topic.ok().map(listing)).collect();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(topics)
    }

    /// Topics with their partitions, leaders, replicas and epochs, fresh from a broker.
    ///
    /// # Errors
    /// The request failed. Each topic has its own result.
    pub async fn describe_topics(&self, topics: &[&str]) -> Result<Outcomes<TopicMetadata>, ClientError> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let responses = self.described(Some(topics)).await?;
        Ok(in_order(topics.iter().copied(), responses, topic_subject))
    }

    async fn described(&self, topics: Option<&[&str]>) -> Result<Answers<TopicMetadata>, ClientError> {
        let response = self.with_retries(|| async { self.cluster().describe(topics).await }).await?;
        Ok(response.topics)
    }

    /// Raises the number of partitions of a topic to `partitions` in all.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn create_partitions(
        &self,
        topic: &str,
        partitions: i32,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let ask = |_| async move {
            let build = |_| {
                let wanted = CreatePartitionsTopic::default()
                    .with_name(topic_name(topic))
                    .with_count(partitions)
                    .with_assignments(None);
                CreatePartitionsRequest::default()
                    .with_topics(vec![wanted])
                    .with_timeout_ms(self.timeout_ms())
                    .with_validate_only(validate_only)
            };
            let response = self.command(build).await?;
            let raised = response
                .results
                .into_iter()
                .map(|topic| (topic.name.to_string(), outcome(topic.error_code, topic.error_message, ())));
            Ok(raised.collect())
        };
        let responses = self.within_quota(&[topic], ask).await?;
        self.cluster().invalidate(topic);
        let outcomes = in_order(std::iter::once(topic), responses, topic_subject);
        outcomes.into_iter().try_for_each(|(_, outcome)| outcome)
    }
}

fn topic_subject(name: &str) -> Subject {
    Subject::Topic(name.to_owned())
}

fn created(topic: CreatableTopicResult) -> (String, Result<CreatedTopic, KafkaError>) {
    let created = CreatedTopic {
        id: Some(topic.topic_id).filter(|id| !id.is_nil()),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
    };
    (topic.name.to_string(), outcome(topic.error_code, topic.error_message, created))
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let config = |(key, value): &(String, String)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(topic_name(&topic.name))
        .with_num_partitions(topic.partitions.unwrap_or(-1))
        .with_replication_factor(topic.replication_factor.unwrap_or(-1))
        .with_configs(topic.configs.iter().map(config).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Client,
        fake_broker::{FakeCluster, TOPIC},
    };

    #[tokio::test(start_paused = true)]
    async fn a_created_topic_is_found_although_a_broker_learns_of_it_late() {
        let cluster = FakeCluster::new();
        cluster.state().unknown_topics = true;
        let admin = Client::connect(cluster.config()).await.unwrap().admin();
        let learning = async {
            sleep(Duration::from_secs(1)).await;
            cluster.state().unknown_topics = false;
        };
        let creating = async {
            assert!(admin.create_topics(&[NewTopic::new(TOPIC)], false).await.unwrap()[0].1.is_ok());
            assert!(admin.describe_topics(&[TOPIC]).await.unwrap()[0].1.is_ok());
        };
        tokio::join!(learning, creating);
    }
}
