//! What tiering needs from the program around the broker, because it takes a client.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use tidemark_messages::store_upkeep::{NoteDamageRequest, PointDifference};

use super::tiering::{Result, Tiering, TieringError};

/// The program's part of tiering.
#[doc(hidden)]
pub trait TieringHost: Send + Sync {
    /// Sends a request to the controller. It is repeated until the metadata shows its effect.
    fn note_damage(&self, request: NoteDamageRequest) -> BoxFuture<'_, ()>;

    /// Returns, by topic, the records that the newest recovery point of a generation has and the cluster lacks.
    fn records_only_in(&self, generation: u64) -> BoxFuture<'_, Result<Vec<PointDifference>, String>>;
}

impl Tiering {
    /// Sets the host, once.
    #[doc(hidden)]
    pub fn set_host(&self, host: Weak<dyn TieringHost>) {
        let _first_wins = self.host.set(host);
    }

    pub(super) fn host(&self) -> Result<Arc<dyn TieringHost>> {
        self.host.get().and_then(Weak::upgrade).ok_or(TieringError::Changing)
    }
}
