//! Sends the requests that restore one topic, each once. [`crate::wire::undo`] describes them.

use super::{Admin, admin::of_broker, backups::check, mirrors::call};
use crate::{
    error::{ClientError, Subject},
    wire::undo::{
        DescribeSetAsideRequest, DescribeSetAsideResponse, PurgeTopicRequest, ReadSetAsideRequest,
        ReadSetAsideResponse, RestoreTopicRequest, RestoreTopicResponse,
    },
};

const CORRUPT_MESSAGE: i16 = 2;

#[doc(hidden)]
impl Admin {
    /// Returns how long a deletion can be undone, or `None` if the cluster's release or level cannot undo any.
    pub async fn undo_ms(&self) -> Result<Option<i64>, ClientError> {
        Ok(self.describe_undo().await?.map(|response| response.undo_ms).filter(|ms| *ms >= 0))
    }

    /// Returns the keys of the cluster's defaults that no broker's file sets any more.
    pub async fn kept_defaults(&self) -> Result<Vec<String>, ClientError> {
        Ok(self.describe_undo().await?.unwrap_or_default().kept_defaults)
    }

    /// Returns the visible topics that are closed to clients because a restore fills them.
    pub async fn topics_being_restored(&self) -> Result<Vec<String>, ClientError> {
        Ok(self.describe_undo().await?.unwrap_or_default().being_restored)
    }

    async fn describe_undo(&self) -> Result<Option<DescribeSetAsideResponse>, ClientError> {
        let request = DescribeSetAsideRequest { topics: Some(Vec::new()) };
        match self.with_retries(|| async { call(&self.cluster().any().await?, &request).await }).await {
            Err(ClientError::UnsupportedVersion { .. }) => Ok(None),
            response => response.map(Some),
        }
    }

    /// Returns what a broker has set aside of these topics, or of all.
    pub async fn describe_set_aside(
        &self,
        broker: i32,
        topics: Option<Vec<String>>,
    ) -> Result<DescribeSetAsideResponse, ClientError> {
        let response = call(&self.cluster().broker(broker).await?, &DescribeSetAsideRequest { topics }).await?;
        of_broker(broker, response.error_code, None).map(|()| response)
    }

    /// Returns the next batches. Damage is no error here, but a response with a message.
    pub async fn read_set_aside(
        &self,
        broker: i32,
        request: &ReadSetAsideRequest,
    ) -> Result<ReadSetAsideResponse, ClientError> {
        let mut response = call(&self.cluster().broker(broker).await?, request).await?;
        if response.error_code != CORRUPT_MESSAGE {
            check(Subject::Named(format!("broker {broker}")), response.error_code, response.error_message.take())?;
        }
        Ok(response)
    }

    /// Takes one step of a topic's restore.
    pub async fn restore_topic(&self, request: &RestoreTopicRequest) -> Result<RestoreTopicResponse, ClientError> {
        let mut response = self.send_to_controller(request).await?;
        self.cluster().invalidate(&request.name);
        check(Subject::Topic(request.name.clone()), response.error_code, response.error_message.take())
            .map(|()| response)
    }

    /// Deletes for good what was set aside, and returns whether there was anything. Other clusters set nothing aside.
    pub async fn purge_topic(&self, name: &str, is_deleted: bool) -> Result<bool, ClientError> {
        let request = PurgeTopicRequest { name: name.to_owned(), is_deleted };
        let response = match self.send_to_controller(&request).await {
            Err(ClientError::UnsupportedVersion { .. }) => return Ok(false),
            response => response?,
        };
        check(Subject::Topic(request.name), response.error_code, response.error_message).map(|()| response.topics > 0)
    }
}
