//! Reads and incrementally changes the configs of topics, brokers and groups.

use std::collections::HashMap;

use kafka_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    describe_configs_request::DescribeConfigsResource,
    describe_configs_response::DescribeConfigsResourceResult,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
};

use super::{
    Admin, Outcomes,
    admin::{in_order, outcome, text},
};
use crate::{
    ClientError,
    connection::Connection,
    error::Subject,
    wire::payload::{self, PayloadSettings},
};

/// Each topic can have a `.proto` file of 32 kB.
const TOPICS_PER_REQUEST: usize = 200;

/// A resource that has configs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ConfigResource {
    /// A topic by name.
    Topic(String),
    /// A broker by node id; None: the default for all brokers.
    Broker(Option<i32>),
}

/// Where a value comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    /// Set on the topic.
    Topic,
    /// Set on the broker while it runs.
    DynamicBroker,
    /// Set for all brokers while they run.
    DynamicDefaultBroker,
    /// From the broker's file or command line.
    StaticBroker,
    /// Built in.
    Default,
    /// A code that this client does not know.
    Other(i8),
}

/// One config as the broker reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// Kafka's key.
    pub name: String,
    /// The value, or `None` if it is hidden or unset.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether it cannot be changed while the broker runs.
    pub read_only: bool,
    /// Whether the value is hidden.
    pub sensitive: bool,
}

/// An operation on a config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigOp {
    /// Sets the value.
    Set(String),
    /// Removes the value, so that the default applies.
    Delete,
    /// Adds to a list.
    Append(String),
    /// Removes an item from a list.
    Subtract(String),
}

/// A change of one config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    /// Kafka's key.
    pub name: String,
    /// The operation.
    pub op: ConfigOp,
}

impl ConfigResource {
    /// Kafka's number for the kind.
    fn kind(&self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Broker(_) => 4,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Topic(name) => name.clone(),
            Self::Broker(id) => id.map(|id| id.to_string()).unwrap_or_default(),
        }
    }

    fn subject(&self) -> Subject {
        match self {
            Self::Topic(name) => Subject::Topic(name.clone()),
            Self::Broker(Some(id)) => Subject::Named(format!("broker {id}")),
            Self::Broker(None) => Subject::Named("all brokers".to_owned()),
        }
    }
}

/// A resource as requests name it. It can also be a group.
struct Target {
    kind: i8,
    name: String,
    subject: Subject,
    /// Decides which broker is asked.
    served_as: ConfigResource,
}

impl Target {
    fn of(resource: &ConfigResource) -> Self {
        Self { kind: resource.kind(), name: resource.name(), subject: resource.subject(), served_as: resource.clone() }
    }

    fn group(group: &str) -> Self {
        Self {
            kind: 32,
            name: group.to_owned(),
            subject: Subject::Named(format!("group {group}")),
            served_as: ConfigResource::Broker(None),
        }
    }
}

impl ConfigSource {
    fn from_code(code: i8) -> Self {
        match code {
            1 => Self::Topic,
            2 => Self::DynamicBroker,
            3 => Self::DynamicDefaultBroker,
            4 => Self::StaticBroker,
            5 => Self::Default,
            other => Self::Other(other),
        }
    }
}

impl Admin {
    /// All configs of each resource.
    ///
    /// # Errors
    /// The request failed. Each resource has its own result, under its name.
    pub async fn describe_configs(
        &self,
        resources: &[ConfigResource],
    ) -> Result<Outcomes<Vec<ConfigEntry>>, ClientError> {
        let mut outcomes = Vec::new();
        for resource in resources {
            outcomes.extend(self.describe_config(&Target::of(resource), None).await?);
        }
        Ok(outcomes)
    }

    /// The named configs of a topic. The response is a tenth of that with all configs.
    ///
    /// # Errors
    /// The request failed, or the topic cannot be described.
    pub async fn describe_topic_configs(&self, topic: &str, names: &[&str]) -> Result<Vec<ConfigEntry>, ClientError> {
        let described =
            self.describe_config(&Target::of(&ConfigResource::Topic(topic.to_owned())), Some(names)).await?.pop();
        described.map_or(Ok(Vec::new()), |(_, entries)| entries)
    }

    /// Returns what each topic says about its payloads, in their order. A topic that cannot be described says nothing: Tidemark
    /// shows these settings to every reader, and other brokers do not have them.
    #[doc(hidden)]
    pub async fn describe_payloads(&self, topics: &[String]) -> Result<Vec<PayloadSettings>, ClientError> {
        let resource = |topic: &String| {
            DescribeConfigsResource::default()
                .with_resource_type(ConfigResource::Topic(String::new()).kind())
                .with_resource_name(text(topic))
                .with_configuration_keys(Some(payload::KEYS.map(text).into()))
        };
        let mut found = HashMap::new();
        for some in topics.chunks(TOPICS_PER_REQUEST) {
            let build = |_| DescribeConfigsRequest::default().with_resources(some.iter().map(resource).collect());
            let call = || async { self.connection_for(&ConfigResource::Broker(None)).await?.call(build).await };
            for result in self.with_retries(call).await?.results {
                let value = |key: &str| result.configs.iter().find(|entry| *entry.name == *key)?.value.as_deref();
                found.insert(result.resource_name.to_string(), PayloadSettings::from_fn(value));
            }
        }
        Ok(topics.iter().map(|topic| found.get(topic).cloned().unwrap_or_default()).collect())
    }

    /// All configs of a group, which need not exist.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn describe_group_configs(&self, group: &str) -> Result<Vec<ConfigEntry>, ClientError> {
        self.describe_config(&Target::group(group), None).await?.pop().map_or(Ok(Vec::new()), |(_, entries)| entries)
    }

    async fn describe_config(
        &self,
        resource: &Target,
        names: Option<&[&str]>,
    ) -> Result<Outcomes<Vec<ConfigEntry>>, ClientError> {
        let build = |_| {
            let wanted = DescribeConfigsResource::default()
                .with_resource_type(resource.kind)
                .with_resource_name(text(&resource.name))
                .with_configuration_keys(names.map(|names| names.iter().map(|name| text(name)).collect()));
            DescribeConfigsRequest::default().with_resources(vec![wanted])
        };
        let response =
            self.with_retries(|| async { self.connection_for(&resource.served_as).await?.call(build).await }).await?;
        let responses = response.results.into_iter().map(|result| {
            let entries = result.configs.into_iter().map(entry).collect();
            (result.resource_name.to_string(), outcome(result.error_code, result.error_message, entries))
        });
        Ok(in_order(std::iter::once(resource.name.as_str()), responses.collect(), |_| resource.subject.clone()))
    }

    /// Changes configs of one resource, all or none; others stay as they are.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        self.alter(&Target::of(resource), changes, validate_only).await
    }

    /// Like [`Self::alter_configs`], for a group, which need not exist.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn alter_group_configs(
        &self,
        group: &str,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        self.alter(&Target::group(group), changes, validate_only).await
    }

    /// Keeps new partitions away from a broker, which need not run, or allows them again.
    ///
    /// # Errors
    /// The request failed, or the cluster does not support this.
    pub async fn set_cordoned(&self, broker: i32, is_cordoned: bool) -> Result<(), ClientError> {
        let target =
            Target { served_as: ConfigResource::Broker(None), ..Target::of(&ConfigResource::Broker(Some(broker))) };
        let op = if is_cordoned { ConfigOp::Set("*".to_owned()) } else { ConfigOp::Delete };
        self.alter(&target, &[ConfigChange { name: crate::wire::broker::CORDONED.to_owned(), op }], false).await
    }

    async fn alter(&self, resource: &Target, changes: &[ConfigChange], validate_only: bool) -> Result<(), ClientError> {
        let build = |_| {
            let wanted = AlterConfigsResource::default()
                .with_resource_type(resource.kind)
                .with_resource_name(text(&resource.name))
                .with_configs(changes.iter().map(alterable).collect());
            IncrementalAlterConfigsRequest::default().with_resources(vec![wanted]).with_validate_only(validate_only)
        };
        let send = |connection: Connection| async move { connection.call(build).await };
        let response = self.change(|| self.connection_for(&resource.served_as), send).await?;
        let responses = response
            .responses
            .into_iter()
            .map(|result| (result.resource_name.to_string(), outcome(result.error_code, result.error_message, ())));
        let outcomes =
            in_order(std::iter::once(resource.name.as_str()), responses.collect(), |_| resource.subject.clone());
        outcomes.into_iter().try_for_each(|(_, outcome)| outcome)
    }

    /// Only a broker itself serves its own configs. Any broker serves the others.
    pub(super) async fn connection_for(&self, resource: &ConfigResource) -> Result<Connection, ClientError> {
        match resource {
            ConfigResource::Broker(Some(id)) => self.cluster().broker(*id).await,
            ConfigResource::Topic(_) | ConfigResource::Broker(None) => self.cluster().controller().await,
        }
    }
}

fn entry(config: DescribeConfigsResourceResult) -> ConfigEntry {
    ConfigEntry {
        name: config.name.to_string(),
        value: config.value.map(|value| value.to_string()),
        source: ConfigSource::from_code(config.config_source),
        read_only: config.read_only,
        sensitive: config.is_sensitive,
    }
}

fn alterable(change: &ConfigChange) -> AlterableConfig {
    let (operation, value) = match &change.op {
        ConfigOp::Set(value) => (0, Some(value)),
        ConfigOp::Delete => (1, None),
        ConfigOp::Append(value) => (2, Some(value)),
        ConfigOp::Subtract(value) => (3, Some(value)),
    };
    AlterableConfig::default()
        .with_name(text(&change.name))
        .with_config_operation(operation)
        .with_value(value.map(|value| text(value)))
}
