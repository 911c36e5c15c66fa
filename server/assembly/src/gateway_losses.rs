//! The losses that MQTT, AMQP and the devices have met, until the metadata has them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::wire::{
    broker::BrokerProblem,
    health::{HealthSource, Loss},
};
use tidemark_server::{metadata::Image, node::LocalState};
use tidemark_system::Mutex;
use tokio::{sync::Notify, time::timeout};

/// So many skipped batches of a partition can wait for an acknowledgement one by one. Further ones share a loss.
const BATCHES_MAX: usize = 10;
/// A reader does not wait longer for a controller that is out of reach. The check has its loss meanwhile.
const RECORD_WITHIN: Duration = Duration::from_secs(30);

pub(super) struct GatewayLosses {
    pub state: LocalState,
    /// Is notified of each new loss.
    pub added: Notify,
    by_id: Mutex<BTreeMap<String, Loss>>,
}

/// Returns the losses that nobody has acknowledged, by their ids, if those have a prefix.
fn open<'a>(image: &'a Image, waiting: &'a BTreeMap<String, Loss>, prefix: &str) -> BTreeMap<&'a str, &'a Loss> {
    let stored = image.losses().of_edge("").iter().filter(|one| !one.is_acknowledged);
    let all = stored.chain(waiting.values().filter(|one| image.losses().stored(one).is_none()));
    all.filter(|one| one.id.starts_with(prefix)).map(|one| (&*one.id, one)).collect()
}

impl GatewayLosses {
    pub fn register(state: LocalState) -> Arc<Self> {
        let losses = Arc::new(Self { state, added: Notify::new(), by_id: Mutex::default() });
        losses.state.add_health_source(Arc::downgrade(&losses) as _);
        losses
    }

    /// A loss replaces the one with its id, so it takes over that one's count unless somebody has acknowledged it. The
    /// version of a counted loss is the offset behind it, and the id of a skipped batch ends with `@OFFSET`.
    pub fn add(&self, mut loss: Loss) {
        let image = self.state.image();
        let mut by_id = self.by_id.lock();
        if image.losses().stored(&loss).is_some() {
            return;
        }
        self.added.notify_one();
        if loss.records == 0 {
            by_id.insert(loss.id.clone(), loss);
            return;
        }
        let prefix = loss.id.split_inclusive('@').next().unwrap_or_default();
        let open = open(&image, &by_id, prefix);
        if prefix.ends_with('@') && open.len() >= BATCHES_MAX && !open.contains_key(&*loss.id) {
            loss.id = format!("{prefix}more");
        }
        if let Some(earlier) = open.get(&*loss.id) {
            // Another reader has been there.
            if earlier.version >= loss.version {
                return;
            }
            loss.message += &format!("; before that, up to {} more were lost", earlier.records);
            loss.records = loss.records.saturating_add(earlier.records);
        }
        by_id.insert(loss.id.clone(), loss);
    }

    /// Resolves when the metadata has all losses that it can take.
    pub async fn await_recorded(&self) {
        let mut changes = self.state.changes();
        let is_done = |_: &i64| {
            let image = self.state.image();
            !image.records_losses() || !self.losses().iter().any(|loss| image.losses().has_room_for(loss))
        };
        drop(timeout(RECORD_WITHIN, changes.wait_for(is_done)).await);
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for GatewayLosses {
    fn problems(&self) -> Vec<BrokerProblem> {
        Vec::new()
    }

    fn losses(&self) -> Vec<Loss> {
        let image = self.state.image();
        let mut by_id = self.by_id.lock();
        by_id.retain(|_, loss| image.losses().stored(loss).is_none());
        by_id.values().cloned().collect()
    }
}
