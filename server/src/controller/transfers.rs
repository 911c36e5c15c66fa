//! Sends the orders that transfer leaderships: a few at a time, and at most one for each partition. Each order has a
//! task until its response arrives. `balance` chooses the transfers.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use futures_util::future::join_all;
use tidemark_system::Mutex;
use uuid::Uuid;

use super::{
    balance::{self, ElectionKind, Transfer},
    controller::Controller,
    error::ControllerError,
    message::{LeaderRequest, LeaderResponse},
    peers::MessageKind,
};
use crate::tasks::{self, TaskKind};

/// The largest number of orders in flight. The clients of a partition wait during its transfer.
const ORDERS_MAX: usize = 10;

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
    fn enter(self: &Arc<Self>, partition: (Uuid, i32)) -> Option<Slot> {
        let mut partitions = self.partitions.lock();
        if partitions.len() >= ORDERS_MAX || !partitions.insert(partition) {
            return None;
        }
        Some(Slot { in_flight: self.clone(), partition })
    }
}

impl Controller {
    /// Moves leaderships to the preferred replicas, at most once in `balance_interval_ms`. Transfers beyond the limit
    /// in flight follow in the next call.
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

    /// Starts as many transfers as the limit allows, without waiting for them. The next check finds those that were
    /// skipped or have failed.
    pub(super) fn order(&self, transfers: Vec<Transfer>) {
        for transfer in transfers {
            let Some(slot) = self.in_flight.enter((transfer.topic_id, transfer.partition)) else { continue };
            let response = self.send(transfer);
            tasks::spawn(TaskKind::LeaderRequest, async move {
                let Transfer { topic_id, partition, from, to } = transfer;
                if let Err(why) = response.await {
                    tracing::info!(%topic_id, partition, from, to = to.broker_id, why, "the leadership could not be transferred");
                }
                drop(slot);
            });
        }
    }

    /// Orders a leader to transfer its leadership, and resolves when it has done so.
    fn send(&self, transfer: Transfer) -> impl Future<Output = Result<(), String>> + Send + 'static + use<> {
        let Transfer { topic_id, partition, from, to } = transfer;
        let calling = self.peers.call(
            from,
            MessageKind::LeaderRequest,
            LeaderRequest::Transfer { topic_id, partition, to }.encode(),
        );
        async move {
            match LeaderResponse::decode(&calling.await?).map_err(|error| error.to_string())? {
                LeaderResponse::Done => Ok(()),
                LeaderResponse::NotLeader => Err("the broker no longer leads the partition".to_owned()),
                LeaderResponse::Failed(why) => Err(why),
            }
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
                self.send(transfer).await.map_err(|why| {
                    tracing::info!(topic_id = %transfer.topic_id, partition = transfer.partition, why, "a leader election failed");
                    ControllerError::PreferredLeaderNotAvailable
                })
            });
            responses.extend(join_all(sent).await);
        }
        responses
    }
}
