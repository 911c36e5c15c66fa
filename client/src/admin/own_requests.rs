//! Sends any of Tidemark's own requests, so that a new one needs no change of the client.

use std::time::Duration;

use super::{Admin, backups::check, mirrors::call};
use crate::{
    connection::Reply,
    error::{ClientError, Subject},
    mirror_link::version_served,
    wire::{Call, controller_response::ControllerResponse},
};

#[doc(hidden)]
impl Admin {
    pub async fn send_to_controller<C>(&self, request: &C) -> Result<C::Response, ClientError>
    where
        C: Call<Response: ControllerResponse>,
    {
        self.change(|| self.cluster().controller(), |connection| async move { call(&connection, request).await }).await
    }

    pub async fn send_to_any_broker<C: Call>(&self, request: &C) -> Result<C::Response, ClientError> {
        self.with_retries(|| async { call(&self.cluster().any().await?, request).await }).await
    }

    pub async fn send_to_broker<C: Call>(
        &self,
        broker: i32,
        request: &C,
        wait_max: Duration,
    ) -> Result<C::Response, ClientError> {
        let connection = self.cluster().broker(broker).await?;
        let version = version_served::<C>(&connection).await?;
        connection.start_at(Reply::Frame, version, request)?.response(wait_max).await
    }

    /// Turns the error code of a response into a result.
    pub fn check(subject: Subject, code: i16, message: Option<String>) -> Result<(), ClientError> {
        check(subject, code, message)
    }
}
