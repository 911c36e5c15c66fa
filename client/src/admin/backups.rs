//! Sends the requests of backups and restores, each once. [`crate::wire::backup`] describes them.

use futures_util::future::BoxFuture;

use super::{Admin, admin::of_broker, mirrors::call, outcome};
use crate::{
    ClientError,
    cluster::{Creation, Purpose},
    error::Subject,
    wire::backup::{
        AlterRestoreRequest, ExportMetadataRequest, ExportMetadataResponse, PauseCommitsRequest, PauseCommitsResponse,
        RestoreAppendRequest,
    },
};

type Reply<'a, T> = BoxFuture<'a, Result<T, ClientError>>;

fn check(subject: Subject, code: i16, message: Option<String>) -> Result<(), ClientError> {
    outcome(code, message.map(Into::into), ()).map_err(|error| ClientError::kafka(subject, error))
}

impl Admin {
    /// Begins, extends or ends a pause of the commits that one broker coordinates.
    pub fn pause_commits(&self, broker: i32, request: PauseCommitsRequest) -> Reply<'_, PauseCommitsResponse> {
        Box::pin(async move {
            let response = call(&self.cluster().broker(broker).await?, &request).await?;
            of_broker(broker, response.error_code, None).map(|()| response)
        })
    }

    /// Returns the cluster's metadata, including its secrets.
    pub fn export_metadata(&self) -> Reply<'_, ExportMetadataResponse> {
        Box::pin(async move {
            let request = ExportMetadataRequest { timeout_ms: self.timeout_ms() };
            let mut response = call(&self.controller_connection().await?, &request).await?;
            check(Subject::Cluster, response.error_code, response.error_message.take()).map(|()| response)
        })
    }

    /// Takes one step of a restore, and returns what differs from the backup.
    pub fn alter_restore<'a>(&'a self, request: &'a AlterRestoreRequest) -> Reply<'a, Vec<String>> {
        Box::pin(async move {
            let response = call(&self.controller_connection().await?, request).await?;
            check(Subject::Cluster, response.error_code, response.error_message).map(|()| response.notes)
        })
    }

    /// Appends to a partition that is being restored, and returns its committed end.
    pub fn restore_append<'a>(&'a self, topic: &'a str, request: &'a RestoreAppendRequest) -> Reply<'a, i64> {
        let appending = async move {
            let (leader, _) = self.cluster().leader(topic, request.partition, Creation::Never).await?;
            let connection = self.cluster().lend(leader, Purpose::Produce).await?;
            let response = call(&connection, request).await?;
            self.cluster().give_back(Purpose::Produce, connection);
            check(
                Subject::Partition(topic.to_owned(), request.partition),
                response.error_code,
                response.error_message,
            )?;
            Ok(response.log_end_offset)
        };
        Box::pin(async move { appending.await.inspect_err(|_| self.cluster().invalidate(topic)) })
    }
}
