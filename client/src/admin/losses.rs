//! Lists, records and acknowledges losses. Only Tidemark 0.2.0 and later support this.

use super::{Admin, mirrors::call, outcome};
use crate::{
    error::{ClientError, Subject},
    wire::health::{
        ACKNOWLEDGE, AlterLossesRequest, LIST, LOSSES_MAX, Loss, RECORD, ReleasePartitionsRequest, WaitingPartition,
    },
};

impl Admin {
    /// Returns the losses that nobody has acknowledged.
    ///
    /// # Errors
    /// The request failed.
    pub async fn list_losses(&self) -> Result<Vec<Loss>, ClientError> {
        self.alter_losses(LIST, &[]).await
    }

    /// Records the losses that are new or have another version, and returns all of them that are stored.
    ///
    /// # Errors
    /// The cluster's feature level is too low, or a request failed.
    pub async fn record_losses(&self, losses: &[Loss]) -> Result<Vec<Loss>, ClientError> {
        self.alter_in_chunks(RECORD, losses).await
    }

    /// Acknowledges losses, and returns them without those that have another version by now.
    ///
    /// # Errors
    /// As [`Self::record_losses`].
    pub async fn acknowledge_losses(&self, losses: &[Loss]) -> Result<Vec<Loss>, ClientError> {
        self.alter_in_chunks(ACKNOWLEDGE, losses).await
    }

    /// Lists or releases the replicas on one broker that wait for an absent broker after a torn journal.
    ///
    /// # Errors
    /// The request failed.
    pub async fn release_partitions(
        &self,
        broker_id: i32,
        request: &ReleasePartitionsRequest,
    ) -> Result<Vec<WaitingPartition>, ClientError> {
        let response =
            self.with_retries(|| async { call(&self.cluster().broker(broker_id).await?, request).await }).await?;
        outcome(response.error_code, None, response.partitions)
            .map_err(|error| ClientError::kafka(Subject::Cluster, error))
    }

    async fn alter_in_chunks(&self, action: i8, losses: &[Loss]) -> Result<Vec<Loss>, ClientError> {
        let mut stored = Vec::new();
        for chunk in losses.chunks(LOSSES_MAX) {
            stored.extend(self.alter_losses(action, chunk).await?);
        }
        Ok(stored)
    }

    async fn alter_losses(&self, action: i8, losses: &[Loss]) -> Result<Vec<Loss>, ClientError> {
        let request = AlterLossesRequest { action, losses: losses.to_vec() };
        let response =
            self.with_retries(|| async { call(&self.cluster().controller().await?, &request).await }).await?;
        outcome(response.error_code, response.error_message.map(Into::into), response.losses)
            .map_err(|error| ClientError::kafka(Subject::Cluster, error))
    }
}
