//! Shows and manages the MQTT broker. Only Tidemark has this request.

use bytes::Bytes;

use super::{
    Admin,
    admin::{outcome, text},
};
use crate::{
    error::{ClientError, Subject},
    mirror_link::version_served,
    wire::mqtt::{ManageMqttRequest, NO_PORT},
};

impl ClientError {
    /// Whether [`Admin::manage_mqtt`] has failed because the broker lacks that request, or a port for MQTT.
    pub fn lacks_mqtt(&self) -> bool {
        matches!(self, Self::UnsupportedVersion { .. }) || self.kafka_error().is_some_and(|error| error.code == NO_PORT)
    }
}

impl Admin {
    /// Sends one request to a broker, or to any, and returns the body of its response.
    ///
    /// # Errors
    /// The broker refuses the request, has no port for MQTT, or does not respond.
    pub async fn manage_mqtt(&self, broker: Option<i32>, request: &ManageMqttRequest) -> Result<Bytes, ClientError> {
        let connection = match broker {
            Some(id) => self.cluster().broker(id).await?,
            None => self.cluster().any().await?,
        };
        let response = connection.call_at(version_served::<ManageMqttRequest>(&connection).await?, request).await?;
        outcome(response.error_code, response.error_message.as_deref().map(text), response.body)
            .map_err(|error| ClientError::kafka(Subject::Named("MQTT".to_owned()), error))
    }
}
