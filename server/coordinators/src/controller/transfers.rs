//! Sends the orders that transfer leaderships: a few at a time, and at most one for each partition. `balance`
//! chooses the transfers.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    vec::IntoIter,
};

use futures_util::future::join_all;
use tidemark_system::Mutex;
use tokio::time::{Duration, Instant};
use uuid::Uuid;

use super::{
    balance::{self, ElectionKind, Transfer},
    controller::Controller,
    error::ControllerError,
    message::{LeaderRequest, LeaderResponse},
    peers::{MessageKind, Peers},
};
use crate::tasks::{self, TaskKind};

/// The largest number of orders in flight. The clients of a partition wait during its transfer.
const ORDERS_MAX: usize = 10;
/// After this time, the transfers that still wait are dropped and chosen again from newer metadata.
const CHOICE_LASTS: Duration = Duration::from_secs(2);

/// The partitions that have an order in flight.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    partitions: Mutex<HashSet<(Uuid, i32)>>,
    /// The time of the last leader balancing, by [`Controller::now_ms`].
    balanced_ms: AtomicI64,
}

/// Marks a partition as in flight until it is dropped.
struct Slot {
    in_flight: Arc<InFlight>,
    partition: (Uuid, i32),
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.in_flight.partitions.lock().remove(&self.partition);
    }
}

impl InFlight {
    /// Takes the next transfer whose partition has no order in flight, unless the limit is reached.
    fn next(self: &Arc<Self>, waiting: &Mutex<IntoIter<Transfer>>) -> Option<(Transfer, Slot)> {
        let mut partitions = self.partitions.lock();
        if partitions.len() >= ORDERS_MAX {
            return None;
        }
        let transfer = waiting.lock().find(|transfer| partitions.insert((transfer.topic_id, transfer.partition)))?;
        Some((transfer, Slot { in_flight: self.clone(), partition: (transfer.topic_id, transfer.partition) }))
    }
}

impl Controller {
    /// Moves leaderships to the preferred replicas, at most once in `balance_interval_ms`. If there are more transfers than
    /// the limit in flight, the next call checks again.
    pub(super) fn balance(&self) {
        let Some(interval_ms) = self.config.balance_interval_ms else { return };
        let (now_ms, balanced_ms) = (self.now_ms(), &self.in_flight.balanced_ms);
        if now_ms - balanced_ms.load(Ordering::Relaxed) < interval_ms {
            return;
        }
        let transfers = balance::misplaced(&self.image.load(), &self.leaving());
        if transfers.len() <= ORDERS_MAX {
            balanced_ms.store(now_ms, Ordering::Relaxed);
        }
        self.order(transfers);
    }

    /// Starts as many transfers as the limit allows, without waiting for them, and another one whenever one has ended. A
    /// later check finds those that were skipped or have failed.
    pub(super) fn order(&self, transfers: Vec<Transfer>) {
        let (waiting, until) = (Arc::new(Mutex::new(transfers.into_iter())), Instant::now() + CHOICE_LASTS);
        while let Some(first) = self.in_flight.next(&waiting) {
            let (peers, in_flight, waiting) = (self.peers.clone(), self.in_flight.clone(), waiting.clone());
            let begin = move |(transfer, slot)| (transfer, slot, send(&*peers, transfer));
            let mut next = Some(begin(first));
            tasks::spawn(TaskKind::LeaderRequest, async move {
                while let Some((transfer, slot, response)) = next {
                    let Transfer { topic_id, partition, from, to } = transfer;
                    match response.await {
                        // The metadata does not show the latest transfers yet, so some are ordered twice.
                        Ok(_) => drop(slot),
                        Err(why) => {
                            return tracing::info!(%topic_id, partition, from, to = to.broker_id, why, "the leadership could not be transferred");
                        }
                    }
                    next = (Instant::now() < until).then(|| in_flight.next(&waiting)).flatten().map(&begin);
                }
            });
        }
    }

    /// Handles ElectLeaders. Each partition is validated separately. Resolves when all old leaders have responded.
    pub async fn elect_leaders(
        &self,
        kind: ElectionKind,
        partitions: &[(String, i32)],
    ) -> Vec<Result<(), ControllerError>> {
        let judged: Vec<Result<Transfer, ControllerError>> = match self.lock_changes().await {
            Ok(_guard) => {
                let (image, leaving) = (self.image.load(), self.leaving());
                let evaluate = |(topic, partition): &(String, i32)| {
                    balance::plan_election(&image, &leaving, kind, (topic, *partition))
                };
                partitions.iter().map(evaluate).collect()
            }
            Err(error) => partitions.iter().map(|_| Err(error.clone())).collect(),
        };
        let mut responses = Vec::with_capacity(judged.len());
        for some in judged.chunks(ORDERS_MAX) {
            let sent = some.iter().map(|judged| async {
                let transfer = judged.clone()?;
                let led = |led: bool| led.then_some(()).ok_or_else(|| "the broker no longer leads the partition".to_owned());
                send(&*self.peers, transfer).await.and_then(led).map_err(|why| {
                    tracing::info!(topic_id = %transfer.topic_id, partition = transfer.partition, why, "a leader election failed");
                    ControllerError::PreferredLeaderNotAvailable
                })
            });
            responses.extend(join_all(sent).await);
        }
        responses
    }
}

/// Orders a leader to transfer its leadership, and resolves when it has done so. The result is false if it no longer led.
fn send(peers: &dyn Peers, transfer: Transfer) -> impl Future<Output = Result<bool, String>> + Send + use<> {
    let Transfer { topic_id, partition, from, to } = transfer;
    let request = LeaderRequest::Transfer { topic_id, partition, to }.encode();
    let calling = peers.call(from, MessageKind::LeaderRequest, request);
    async move {
        match LeaderResponse::decode(&calling.await?).map_err(|error| error.to_string())? {
            LeaderResponse::Done => Ok(true),
            LeaderResponse::NotLeader => Ok(false),
            LeaderResponse::Failed(why) => Err(why),
        }
    }
}
