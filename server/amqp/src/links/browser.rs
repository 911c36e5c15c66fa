//! Shows the waiting messages of a queue, and leaves them there.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use tidemark_client::queue::{Peek, Queue};
use tidemark_server_gateway::GuardedRecord;
use tokio::time::sleep;

use super::{Services, feeds::SEARCH_PAUSE, services::Task};
use crate::{
    fault::Result,
    message::Restored,
    outlet::{Inbox, Outlet},
};

pub(super) struct Browser {
    has_seen_all: Arc<AtomicBool>,
    _task: Task,
}

impl Browser {
    pub fn begin(services: &Arc<Services>, queue: Queue, outlet: Arc<Outlet>) -> Result<Self> {
        let (has_seen_all, reader, own) =
            (Arc::<AtomicBool>::default(), services.own_reader(&outlet)?, services.clone());
        let flag = has_seen_all.clone();
        let task = services.cluster.spawn(Box::pin(async move {
            browse(&own, queue, &outlet, &flag).await.unwrap_or_else(|fault| outlet.fail(fault));
            drop(reader);
        }));
        Ok(Self { has_seen_all, _task: Task(task) })
    }

    /// Waits for a message, and returns true if there is no further one.
    pub fn search(&self, outlet: Arc<Outlet>) -> impl Future<Output = bool> + use<> {
        let has_seen_all = self.has_seen_all.clone();
        async move {
            while !has_seen_all.load(Ordering::Acquire) {
                if Some(outlet.inbox.lock()).is_some_and(|inbox| inbox.len() > 0 || inbox.is_closed) {
                    return false;
                }
                sleep(SEARCH_PAUSE).await;
            }
            true
        }
    }
}

async fn browse(services: &Services, queue: Queue, outlet: &Outlet, has_seen_all: &AtomicBool) -> Result {
    let mut peek = Peek::new(queue.clone(), true);
    loop {
        let next = peek.next().await?;
        has_seen_all.store(next.is_none(), Ordering::Release);
        let Some((partition, records)) = next else {
            peek.wait().await?;
            continue;
        };
        for (record, attempt) in records {
            let (record, now_ms) = (GuardedRecord::new(queue.topic(), partition, record), services.cluster.now_ms());
            let message = Restored::of_attempt(&record, attempt, outlet.filter.hono.is_some());
            if !message.has_expired(now_ms)
                && message.due_ms <= Some(now_ms)
                && outlet.filter.is_addressed(&record.record, Some(queue.group()))
                && outlet.filter.takes_record(&record.record, &message)
            {
                outlet.keep_record(&message, now_ms);
            }
        }
        outlet.until(Inbox::is_low).await;
    }
}
