//! Tells which queues have dead records or waiting workers on this broker, and which receivers of AMQP and STOMP it has.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemark_wire::queue_admin::{DeadKind, DeadQueue, PolledTopic, QueueReceiver, SurveyQueuesResponse};

use super::Queues;

#[derive(Default)]
pub(super) struct Receivers {
    all: BTreeMap<u64, QueueReceiver>,
    last_number: u64,
}

/// A receiver that is listed until this is dropped.
struct Listing(Arc<Queues>, u64);

impl Drop for Listing {
    fn drop(&mut self) {
        self.0.receivers.lock().all.remove(&self.1);
    }
}

impl Queues {
    /// Lists a receiver until the result is dropped.
    pub fn list_receiver(self: &Arc<Self>, receiver: QueueReceiver) -> impl Send + Sync + use<> {
        let receivers = &mut *self.receivers.lock();
        receivers.last_number += 1;
        receivers.all.insert(receivers.last_number, receiver);
        Listing(self.clone(), receivers.last_number)
    }

    /// `is_shown` gets each group and its topic.
    pub fn survey(&self, is_shown: impl Fn(&str, &str) -> bool) -> SurveyQueuesResponse {
        let (mut dead, mut polled) = (BTreeSet::new(), Vec::new());
        for queue in self.all().into_iter().filter(|queue| is_shown(&queue.group_id, &queue.topic)) {
            if let Ok(Some(ago_ms)) = queue.with(|guarded, at| guarded.polled_ms.map(|ms| at.now_ms - ms))
                && queue.partition.high_watermark() == 0
            {
                polled.push(PolledTopic { topic: queue.topic.clone(), ago_ms: ago_ms as i64 });
            }
            for kind in [DeadKind::Failed, DeadKind::Expired] {
                if queue.with(|guarded, _| guarded.states.dead.count(kind) > 0) == Ok(true) {
                    dead.insert((queue.group_id.clone(), queue.topic.clone(), kind == DeadKind::Expired));
                }
            }
        }
        let dead = dead.into_iter().map(|(group_id, topic, is_expired)| DeadQueue { group_id, topic, is_expired });
        let receivers = Vec::from_iter(self.receivers.lock().all.values().cloned());
        SurveyQueuesResponse {
            receivers: receivers.into_iter().filter(|one| is_shown(&one.group_id, &one.topic)).collect(),
            dead: dead.collect(),
            polled,
        }
    }
}
