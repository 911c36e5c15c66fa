//! Sends the requests about the store of tiered topics, each once. [`crate::wire::tiering`] describes them.

use super::{Admin, admin::of_broker, mirrors::call, outcome};
use crate::{
    error::{ClientError, Subject},
    wire::tiering::{AlterStoreRequest, DescribeStoreRequest, DescribeStoreResponse},
};

impl Admin {
    /// Returns what one broker has uploaded, and what waits.
    ///
    /// # Errors
    /// The request failed.
    pub async fn describe_store(&self, broker_id: i32) -> Result<DescribeStoreResponse, ClientError> {
        let response = call(&self.cluster().broker(broker_id).await?, &DescribeStoreRequest { broker_id }).await?;
        of_broker(broker_id, response.error_code, None).map(|()| response)
    }

    /// Changes which objects the cluster owns.
    ///
    /// # Errors
    /// The request failed, or the controller has refused it.
    pub async fn alter_store(&self, request: &AlterStoreRequest) -> Result<(), ClientError> {
        let response = self.send_to_controller(request).await?;
        outcome(response.error_code, response.error_message.map(Into::into), ())
            .map_err(|error| ClientError::kafka(Subject::Cluster, error))
    }
}
