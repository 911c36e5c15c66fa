//! Reads the settings of a broker's file and flags, including those that a dynamic setting overrides.

use std::collections::BTreeMap;

use kafka_protocol::messages::{DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource};

use super::{
    Admin, ConfigResource,
    admin::{outcome, text},
};
use crate::{ClientError, error::Subject};

const BROKER: i8 = 4;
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
}
