//! Reads and changes the breaks and offset maps of copies. Only Tidemark 0.2.0 and later support this.

use super::{Admin, mirrors::call, outcome};
use crate::{
    error::{ClientError, Subject},
    wire::{
        continuation::{Continuation, ContinueCopyRequest, DescribeContinuationsRequest, OffsetMap},
        mirror::Name,
    },
};

impl Admin {
    /// Describes the named copies, or all that have had a break if `topics` is empty. The result is `None` if the cluster
    /// cannot continue copies.
    ///
    /// # Errors
    /// The request failed.
    pub async fn describe_continuations(&self, topics: &[&str]) -> Result<Option<Vec<Continuation>>, ClientError> {
        let request = DescribeContinuationsRequest {
            topics: topics.iter().map(|name| Name { name: (*name).to_owned() }).collect(),
        };
        match self.with_retries(|| async { call(&self.cluster().any().await?, &request).await }).await {
            Err(ClientError::UnsupportedVersion { .. }) => Ok(None),
            response => response?.topics.into_iter().map(checked).collect::<Result<_, _>>().map(Some),
        }
    }

    /// Sends ContinueCopy once, and returns the state after it.
    ///
    /// # Errors
    /// The change was refused, or its result is unknown.
    pub async fn continue_copy(&self, request: &ContinueCopyRequest) -> Result<Continuation, ClientError> {
        let response = self.send_to_controller(request).await?;
        outcome(response.error_code, response.error_message.map(Into::into), response.continuation)
            .map_err(|error| ClientError::kafka(Subject::Topic(request.topic.clone()), error))
            .and_then(checked)
    }
}

fn checked(continuation: Continuation) -> Result<Continuation, ClientError> {
    match continuation.maps.iter().all(OffsetMap::is_valid) {
        true => Ok(continuation),
        false => {
            Err(ClientError::Invalid(format!("the broker has sent invalid offsets for topic {}", continuation.topic)))
        }
    }
}
