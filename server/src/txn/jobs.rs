//! What shards leave to be done without their lock: it needs other brokers, and time. Not here: doing it (`coordinator`).

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Notify;

use super::{message::ProducerIdentity, outside::Marker, transaction::TopicPartitions};

/// Something to do for a transactional id.
#[derive(Debug)]
pub(super) enum Job {
    /// Its transaction is ending: every partition has to know, and then its record says so.
    Finish { transactional_id: Arc<str>, marker: Marker, partitions: TopicPartitions },
    /// Its transaction takes too long.
    Abort { transactional_id: Arc<str>, producer: ProducerIdentity },
}

/// Errands that nobody has begun. At most one of each kind per transactional id, but for those of a shard that was led before.
#[derive(Debug, Default)]
pub(super) struct JobQueue {
    waiting: Mutex<Vec<Job>>,
    added: Notify,
}

impl JobQueue {
    /// Leaves one to be done.
    pub fn push(&self, job: Job) {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).push(job);
        self.added.notify_one();
    }

    /// Waits until there are some, and takes them.
    pub async fn take(&self) -> Vec<Job> {
        loop {
            let taken = std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner));
            if !taken.is_empty() {
                return taken;
            }
            self.added.notified().await;
        }
    }
}
