//! Carries the progress of groups and queues between clusters. With a cluster that lacks Tidemark's requests for this,
//! a queue has only its start offsets.

use super::{Admin, outcome};
use crate::{
    ClientError,
    coordinator::RetryPolicy,
    wire::{
        progress::{ExportQueueRequest, ImportProgressRequest, PartitionProgress, REPLACE_QUEUE},
        stored_queue::StoredQueue,
    },
};

impl Admin {
    /// Returns the state of a queue in each partition. It is empty where the cluster tells only the start offset.
    ///
    /// # Errors
    /// There is no such queue, or the request failed.
    pub async fn export_queue(&self, group: &str) -> Result<Vec<PartitionProgress>, ClientError> {
        let build = |_| ExportQueueRequest { group_id: group.to_owned() };
        match self
            .of_group(group, RetryPolicy::Always, build, |_, one| outcome(one.error_code, None, one.partitions))
            .await
        {
            Err(ClientError::UnsupportedVersion { .. }) => {
                let starts = self.share_group_offsets(group).await?.into_iter();
                Ok(starts
                    .map(|one| PartitionProgress {
                        topic: one.topic,
                        partition: one.partition,
                        offset: one.offset,
                        state: Default::default(),
                    })
                    .collect())
            }
            exported => exported,
        }
    }

    /// Replaces states of a queue that has no members. Returns false if the cluster or the states allowed only start offsets.
    ///
    /// # Errors
    /// The queue has members, or the request failed.
    pub async fn replace_queue(&self, group: &str, partitions: &[PartitionProgress]) -> Result<bool, ClientError> {
        if partitions.iter().all(|one| StoredQueue::decode(&one.state).is_some()) {
            match self.import_progress(group, REPLACE_QUEUE, partitions).await {
                Err(ClientError::UnsupportedVersion { .. }) => {}
                imported => return imported.map(|_| true),
            }
        }
        let starts: Vec<_> = partitions.iter().map(|one| (one.topic.as_str(), one.partition, one.offset)).collect();
        self.set_share_group_offsets(group, &starts)
            .await?
            .into_iter()
            .try_for_each(|(.., result)| result)
            .map(|()| false)
    }

    /// Sends ImportProgress, and returns the number of members that it has removed.
    ///
    /// # Errors
    /// The group has another type, or the request failed.
    pub async fn import_progress(
        &self,
        group: &str,
        action: i8,
        partitions: &[PartitionProgress],
    ) -> Result<i32, ClientError> {
        let fit = |one: &PartitionProgress, version| match StoredQueue::decode(&one.state).filter(|_| version == 0) {
            Some(state) => PartitionProgress { state: state.encode().into(), ..one.clone() },
            None => one.clone(),
        };
        let build = |version| ImportProgressRequest {
            group_id: group.to_owned(),
            action,
            partitions: partitions.iter().map(|one| fit(one, version)).collect(),
        };
        self.of_group(group, RetryPolicy::Always, build, |_, one| outcome(one.error_code, None, one.removed_members))
            .await
    }
}
