//! Accepts records in a transaction. They stay locked until the group's coordinator has seen the transaction's marker.

use std::sync::Arc;

use tidemark_wire::{
    queue::{HeldLock, RETURN},
    queue_links::{AcceptInTransactionRequest, UpdateQueueTransactionRequest},
    share::ACCEPT,
};
use tokio::{sync::oneshot, time::sleep};

use super::{QueueError, SharePartition, task::pause};
use crate::tasks::{self, TaskKind};

impl SharePartition {
    /// Returns when the offsets are part of the transaction. After an error, it must be aborted.
    pub async fn accept_in(self: Arc<Self>, request: AcceptInTransactionRequest) -> Result<(), QueueError> {
        let (AcceptInTransactionRequest { transaction, locks }, number) = (request, self.queues.random.u64() as i64);
        let owner = self.with(|guarded, _| guarded.states.pass_locks(&locks, number).map(|()| guarded.owner))??;
        let offsets = locks.iter().map(|lock| lock.offset).collect();
        let (written, result) = oneshot::channel();
        // The locks must end even if the request does not wait for that.
        tasks::spawn(TaskKind::Queue, async move {
            let request = UpdateQueueTransactionRequest { transaction, owner, number, offsets };
            self.follow_transaction(request, written).await.unwrap_or_else(|error| self.end(error));
        });
        result.await.unwrap_or(Err(QueueError::NotLeader))
    }

    async fn follow_transaction(
        &self,
        mut request: UpdateQueueTransactionRequest,
        written: oneshot::Sender<Result<(), QueueError>>,
    ) -> Result<(), QueueError> {
        let (services, mut failures) = (self.queues.services()?, 0);
        let _ = written.send(services.update_transaction(&request).await.map(drop));
        let locks: Vec<_> =
            request.offsets.drain(..).map(|offset| HeldLock { offset, token: request.number }).collect();
        loop {
            self.check_current()?;
            match services.update_transaction(&request).await {
                Ok(is_committed) => {
                    return self.settle(&locks, if is_committed { ACCEPT } else { RETURN }, None).map(drop);
                }
                Err(QueueError::CoordinatorNotAvailable) => sleep(pause(&mut failures)).await,
                Err(_) => return Err(QueueError::Fenced),
            }
        }
    }
}
