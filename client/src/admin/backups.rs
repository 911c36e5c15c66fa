//! Sends the requests of backups and restores, each once. [`crate::wire::backup`] and [`crate::wire::tiering`]
//! describe them.

use futures_util::future::BoxFuture;

use super::{Admin, admin::of_broker, mirrors::call, outcome};
use crate::{
    ClientError,
    cluster::{Creation, Purpose},
    error::Subject,
    wire::{
        Call,
        backup::{
            AlterRestoreRequest, ExportMetadataRequest, ExportMetadataResponse, PauseCommitsRequest,
            PauseCommitsResponse, RestoreAppendRequest,
        },
        slice::Slice,
        tiering::{ExportSlicesRequest, RestoreSlicesRequest},
    },
};

type Reply<'a, T> = BoxFuture<'a, Result<T, ClientError>>;

pub(super) fn check(subject: Subject, code: i16, message: Option<String>) -> Result<(), ClientError> {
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
            let mut response = self.send_to_controller(&request).await?;
            check(Subject::Cluster, response.error_code, response.error_message.take()).map(|()| response)
        })
    }

    /// Takes one step of a restore, and returns what differs from the backup.
    pub fn alter_restore<'a>(&'a self, request: &'a AlterRestoreRequest) -> Reply<'a, Vec<String>> {
        Box::pin(async move {
            let response = self.send_to_controller(request).await?;
            check(Subject::Cluster, response.error_code, response.error_message).map(|()| response.notes)
        })
    }

    /// Appends to a partition that is being restored, and returns its committed end.
    pub fn restore_append<'a>(&'a self, topic: &'a str, request: &'a RestoreAppendRequest) -> Reply<'a, i64> {
        Box::pin(async move {
            let response =
                self.call_leader(topic, request.partition, request, |own| (own.error_code, own.error_message.take()));
            Ok(response.await?.log_end_offset)
        })
    }

    /// Returns the next slices of a tiered partition, up to [`crate::wire::tiering::ROWS_MAX`].
    ///
    /// # Errors
    /// The request fails.
    pub async fn export_slices(&self, topic: &str, request: &ExportSlicesRequest) -> Result<Vec<Slice>, ClientError> {
        let response =
            self.call_leader(topic, request.partition, request, |own| (own.error_code, own.error_message.take()));
        Slice::decode_all(&response.await?.rows).ok_or_else(|| {
            ClientError::Invalid(format!(
                "the leader of partition {topic}-{} has sent malformed slices",
                request.partition
            ))
        })
    }

    /// Adds slices to a partition that is being restored.
    ///
    /// # Errors
    /// The request fails, for example because the broker does not use the bucket that has the slices.
    pub async fn restore_slices(&self, topic: &str, request: &RestoreSlicesRequest) -> Result<(), ClientError> {
        self.call_leader(topic, request.partition, request, |own| (own.error_code, own.error_message.take()))
            .await
            .map(drop)
    }

    async fn call_leader<C: Call>(
        &self,
        topic: &str,
        partition: i32,
        request: &C,
        error_of: fn(&mut C::Response) -> (i16, Option<String>),
    ) -> Result<C::Response, ClientError> {
        let calling = async {
            let (leader, _) = self.cluster().leader(topic, partition, Creation::Never).await?;
            let connection = self.cluster().lend(leader, Purpose::Produce).await?;
            let mut response = call(&connection, request).await?;
            self.cluster().give_back(Purpose::Produce, connection);
            let (code, message) = error_of(&mut response);
            check(Subject::Partition(topic.to_owned(), partition), code, message).map(|()| response)
        };
        calling.await.inspect_err(|_| self.cluster().invalidate(topic))
    }
}
