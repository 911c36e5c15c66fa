//! Work that must run outside a shard's lock, because it waits for other brokers. `coordinator` runs it.

use std::sync::Arc;

use tidemark_system::Mutex;
use tokio::sync::Notify;

use super::{message::ProducerIdentity, services::Marker, transaction::TopicPartitions};

/// A background job for a transactional id.
#[derive(Debug)]
pub(super) enum Job {
    /// Writes the marker to every partition and then completes the transaction.
    Finish { transactional_id: Arc<str>, marker: Marker, partitions: TopicPartitions },
    /// Aborts a transaction that has timed out.
    Abort { transactional_id: Arc<str>, producer: ProducerIdentity },
}

/// The jobs that have not started. There is at most one of each kind per transactional id, apart from those of an
/// earlier leadership.
#[derive(Debug, Default)]
pub(super) struct JobQueue {
    waiting: Mutex<Vec<Job>>,
    added: Notify,
}

impl JobQueue {
    /// Queues a job.
    pub fn push(&self, job: Job) {
        self.waiting.lock().push(job);
        self.added.notify_one();
    }

    /// Waits for jobs and takes all of them.
    pub async fn take(&self) -> Vec<Job> {
        loop {
            let taken = std::mem::take(&mut *self.waiting.lock());
            if !taken.is_empty() {
                return taken;
            }
            self.added.notified().await;
        }
    }
}
