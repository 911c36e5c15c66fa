//! Manages tenants and devices. Only Tidemark has this request.

use std::time::Duration;

use futures_util::future::BoxFuture;

use super::Admin;
use crate::{
    connection::Reply,
    error::ClientError,
    mirror_link::version_served,
    wire::devices::{ManageDevicesRequest, ManageDevicesResponse},
};

impl Admin {
    /// Sends one request to any broker, and does not repeat it. The client's other requests to that broker may wait for
    /// it. The response has the status, also that of a refusal.
    ///
    /// # Errors
    /// No response has arrived within `wait_max`, or the broker does not have the request.
    pub fn manage_devices<'a>(
        &'a self,
        request: &'a ManageDevicesRequest,
        wait_max: Duration,
    ) -> BoxFuture<'a, Result<ManageDevicesResponse, ClientError>> {
        Box::pin(async move {
            let connection = self.cluster().any().await?;
            let version = version_served::<ManageDevicesRequest>(&connection).await?;
            connection.start_at(Reply::Frame, version, request)?.response(wait_max).await
        })
    }
}
