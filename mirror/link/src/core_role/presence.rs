//! The latest link of each edge and its last report, in partition 1 of `__tidemark_edges` under the edge's name.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidemark_client::Rows;

use super::{
    Core,
    registry::{BrokerRow, EdgeRow},
};
use crate::{
    error::Result,
    message::{Health, Hello},
    rows,
};

/// The most rows in a batch. Each has less than 16 KiB.
const BATCH_ROWS_MAX: usize = 120;
/// The changes of this time share a batch.
const STORE_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Presence {
    /// Counts the links of the edge.
    pub serial: u64,
    /// The broker that holds the link, and the number of its start.
    pub broker: i32,
    pub process: u64,
    pub is_connected: bool,
    pub seen_ms: i64,
    pub address: String,
    pub hello: Hello,
    pub pin: String,
    pub health: Option<Health>,
    pub settings: Option<crate::settings::Outcome>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refusals: Vec<String>,
    pub skew_ms: Option<i64>,
    /// The address of a clone that was refused during this link.
    pub clone: Option<String>,
}

impl Presence {
    /// Of two links, the one with the higher rank stays.
    pub fn rank(&self) -> (u64, i32) {
        (self.serial, self.broker)
    }

    /// A broker that was killed could not store the end of its links.
    pub fn is_online(&self, brokers: &[(i32, BrokerRow, bool)]) -> bool {
        self.is_connected
            && brokers.iter().any(|(id, row, is_up)| (*id, row.process) == (self.broker, self.process) && *is_up)
    }
}

impl Core {
    /// Returns the latest link of an edge that this broker knows of.
    pub(super) fn presence(&self, name: &str) -> Option<Presence> {
        let unstored = self.unstored.lock().get(name).cloned();
        rows::get(&self.presences.rows(), name).into_iter().chain(unstored).max_by_key(Presence::rank)
    }

    /// Queues a presence for the other brokers, unless a later link is queued.
    pub(super) fn publish(&self, presence: &Presence) {
        let mut unstored = self.unstored.lock();
        if unstored.get(&presence.hello.name).is_none_or(|queued| queued.rank() <= presence.rank()) {
            unstored.insert(presence.hello.name.clone(), presence.clone());
        }
        self.has_unstored.notify_one();
    }

    pub(super) async fn keep_storing(&self) {
        let job = self.site.job("link-presences", "the state of the edges cannot be stored");
        job.woken_by(&self.has_unstored).pausing(STORE_PAUSE).run(|| self.store_presences()).await;
    }

    pub(super) async fn store_presences(&self) -> Result<()> {
        let queued: Vec<_> =
            self.unstored.lock().iter().map(|(name, presence)| (presence.rank(), rows::put(name, presence))).collect();
        for batch in queued.chunks(BATCH_ROWS_MAX) {
            let mut decide = |rows: &Rows| {
                let current = batch.iter().filter(|(rank, (name, _))| {
                    self.registry.rows().contains_key(&EdgeRow::key(name))
                        && rows::get::<Presence>(rows, name).is_none_or(|stored| stored.rank() <= *rank)
                });
                current.map(|(_, change)| change.clone()).collect()
            };
            self.presences.update(&mut decide).await?;
            let mut unstored = self.unstored.lock();
            for (_, change @ (name, _)) in batch {
                if unstored.get(name).is_some_and(|presence| rows::put(name, presence) == *change) {
                    unstored.remove(name);
                }
            }
        }
        Ok(())
    }
}
