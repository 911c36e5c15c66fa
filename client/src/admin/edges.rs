//! The two requests on which the edge link is built. Only Tidemark has them.

use tokio::time::timeout;

use super::{Admin, outcome};
use crate::{
    connection::{Connection, raw},
    error::{ClientError, Subject},
    mirror_link::version_served,
    stream::Stream,
    wire::{
        Call,
        edge::{AlterNamespaceRequest, OpenStreamRequest},
    },
};

const LISTENER_NOT_FOUND: i16 = 72;

impl Admin {
    /// Creates, changes or removes a namespace.
    ///
    /// # Errors
    /// The name is invalid or in use, the cluster's level is too low, or the request failed.
    pub async fn alter_namespace(&self, request: &AlterNamespaceRequest) -> Result<(), ClientError> {
        let response = self.send_to_controller(request).await?;
        checked(response.error_code, response.error_message, ())
    }

    /// Opens a byte stream to the edge link of any broker that runs it.
    ///
    /// # Errors
    /// The permission is missing, or no broker runs the link. Another kind of broker gives
    /// [`ClientError::UnsupportedVersion`].
    pub async fn open_stream(&self, request: &OpenStreamRequest) -> Result<Box<dyn Stream>, ClientError> {
        let first = self.cluster().any().await?;
        let may_work_elsewhere =
            |error: &ClientError| error.kafka_error().is_none_or(|error| error.code == LISTENER_NOT_FOUND);
        let error = match self.open_stream_beside(&first, request).await {
            Err(error) if may_work_elsewhere(&error) => error,
            done => return done,
        };
        for broker in self.cluster().describe(Some(&[])).await?.brokers {
            if let Ok(other) = self.cluster().broker(broker.id).await
                && let Ok(stream) = self.open_stream_beside(&other, request).await
            {
                return Ok(stream);
            }
        }
        Err(error)
    }

    async fn open_stream_beside(
        &self,
        connection: &Connection,
        request: &OpenStreamRequest,
    ) -> Result<Box<dyn Stream>, ClientError> {
        version_served::<OpenStreamRequest>(connection).await?;
        let (address, config) = (connection.address(), &self.cluster().config);
        let after = config.connect_timeout;
        let Ok(opened) = timeout(after, Box::pin(raw::open_stream(address, config, request))).await else {
            // The next stream would otherwise try the same silent broker first.
            connection.close();
            return Err(ClientError::Timeout { address: address.to_owned(), api: OpenStreamRequest::NAME, after });
        };
        let (response, stream) = opened?;
        checked(response.error_code, response.error_message, stream)
    }
}

fn checked<T>(code: i16, message: Option<String>, value: T) -> Result<T, ClientError> {
    outcome(code, message.map(Into::into), value)
        .map_err(|error| ClientError::kafka(Subject::Named("the edge link".to_owned()), error))
}
