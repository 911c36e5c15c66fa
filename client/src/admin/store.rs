//! Sends the requests about the store of tiered topics, each once. [`crate::wire::tiering`] describes them.

use std::time::Duration;

use super::{Admin, admin::of_broker, backups::check, mirrors::call, outcome};
use crate::{
    connection::Reply,
    error::{ClientError, Subject},
    mirror_link::version_served,
    wire::{
        store_upkeep::{NoteDamageRequest, SurveyStoreRequest, SurveyStoreResponse},
        tiering::{AlterStoreRequest, DescribeStoreRequest, DescribeStoreResponse},
    },
};

/// A survey lists the objects of every partition.
const SURVEY_WAIT: Duration = Duration::from_secs(3600);

impl Admin {
    /// Returns what one broker has uploaded, and what waits.
    ///
    /// # Errors
    /// The request failed.
    pub async fn describe_store(&self, broker_id: i32) -> Result<DescribeStoreResponse, ClientError> {
        let response = call(&self.cluster().broker(broker_id).await?, &DescribeStoreRequest { broker_id }).await?;
        of_broker(broker_id, response.error_code, None).map(|()| response)
    }

    /// Stores that a slice is damaged, or no longer is.
    #[doc(hidden)]
    pub async fn note_damage(&self, request: &NoteDamageRequest) -> Result<(), ClientError> {
        let response = call(&self.controller_connection().await?, request).await?;
        check(Subject::Cluster, response.error_code, response.error_message)
    }

    /// Lists or deletes the unknown objects for which a broker is responsible, or repairs its slices.
    #[doc(hidden)]
    pub async fn survey_store(&self, broker: i32, action: i8) -> Result<SurveyStoreResponse, ClientError> {
        let connection = self.cluster().broker(broker).await?;
        let version = version_served::<SurveyStoreRequest>(&connection).await?;
        let mut response =
            connection.start_at(Reply::Frame, version, &SurveyStoreRequest { action })?.response(SURVEY_WAIT).await?;
        check(Subject::Named(format!("broker {broker}")), response.error_code, response.error_message.take())
            .map(|()| response)
    }

    /// Changes which objects the cluster owns.
    ///
    /// # Errors
    /// The request failed, or the controller has refused it.
    pub async fn alter_store(&self, request: &AlterStoreRequest) -> Result<(), ClientError> {
        let response = call(&self.controller_connection().await?, request).await?;
        outcome(response.error_code, response.error_message.map(Into::into), ())
            .map_err(|error| ClientError::kafka(Subject::Cluster, error))
    }
}
