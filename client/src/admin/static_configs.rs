//! Reads the values that another one overrides: those of a broker's file and flags, and the defaults of a topic.

use std::collections::BTreeMap;

use kafka_protocol::messages::{DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource};

use super::{
    Admin, ConfigResource,
    admin::{outcome, text},
};
use crate::{ClientError, error::Subject};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const TOPIC_CONFIG: i8 = 1;
const STATIC_BROKER_CONFIG: i8 = 4;

impl Admin {
    /// The static settings of a broker by key. The value is `None` if the broker hides it.
    ///
    /// # Errors
    /// The request failed, or the broker cannot be described.
    pub async fn describe_static_configs(&self, broker: i32) -> Result<BTreeMap<String, Option<String>>, ClientError> {
        let build = |_| {
            let wanted = DescribeConfigsResource::default()
                .with_resource_type(BROKER)
                .with_resource_name(text(&broker.to_string()))
                .with_configuration_keys(None);
            DescribeConfigsRequest::default().with_resources(vec![wanted]).with_include_synonyms(true)
        };
        let resource = ConfigResource::Broker(Some(broker));
        let response = self.with_retries(|| async { self.connection_for(&resource).await?.call(build).await }).await?;
        let mut settings = BTreeMap::new();
        for result in response.results {
            let configs = outcome(result.error_code, result.error_message, result.configs);
            let configs =
                configs.map_err(|error| ClientError::kafka(Subject::Named(format!("broker {broker}")), error))?;
            let synonyms = configs.into_iter().flat_map(|config| config.synonyms);
            for synonym in synonyms.filter(|synonym| synonym.source == STATIC_BROKER_CONFIG) {
                settings.insert(synonym.name.to_string(), synonym.value.map(|value| value.to_string()));
            }
        }
        Ok(settings)
    }

    /// The value that a topic would have without its own, if a broker names one.
    #[doc(hidden)]
    pub async fn inherited_topic_config(&self, topic: &str, key: &str) -> Result<Option<String>, ClientError> {
        let build = |_| {
            let wanted = DescribeConfigsResource::default()
                .with_resource_type(TOPIC)
                .with_resource_name(text(topic))
                .with_configuration_keys(Some(vec![text(key)]));
            DescribeConfigsRequest::default().with_resources(vec![wanted]).with_include_synonyms(true)
        };
        let response = self.with_retries(|| async { self.cluster().any().await?.call(build).await }).await?;
        let mut synonyms =
            response.results.into_iter().flat_map(|result| result.configs).flat_map(|config| config.synonyms);
        // Kafka also lists synonyms in other units.
        let inherited = synonyms.find(|synonym| synonym.source != TOPIC_CONFIG && synonym.name.ends_with(key));
        Ok(inherited.and_then(|synonym| synonym.value).map(|value| value.to_string()))
    }
}
