//! The losses that MQTT, AMQP, the devices and a full disk have met, until the metadata has them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::wire::{
    broker::BrokerProblem,
    health::{HealthSource, Loss},
};
use tidemark_server::node::LocalState;
use tidemark_system::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

/// So many skipped batches of a partition can wait for an acknowledgement one by one. Further ones share a loss.
const BATCHES_MAX: usize = 10;
/// The readers do not wait longer for a controller that is out of reach. The check has their losses meanwhile.
const RECORD_WITHIN: Duration = Duration::from_secs(30);

pub(super) struct GatewayLosses {
    pub state: LocalState,
    /// Is notified of each new loss.
    pub added: Notify,
    /// The losses by their ids, each with the time from which it has waited.
    waiting: Mutex<BTreeMap<String, (Loss, Instant)>>,
}

/// Returns the id under which a loss is counted, or `None` if a shared loss has it already. `known` has the losses of its
/// partition. The id of a skipped batch ends with `@OFFSET`, and that of a shared loss with `@FIRST-OFFSET+`.
fn counted_as(loss: &Loss, known: &BTreeMap<&str, &Loss>) -> Option<String> {
    let offset_in = |id: &str| id.rsplit_once('@')?.1.parse::<i64>().ok();
    let Some(offset) = offset_in(&loss.id) else { return Some(loss.id.clone()) };
    let begins_before =
        |one: &&&Loss| one.id.strip_suffix('+').and_then(offset_in).is_some_and(|first| first <= offset);
    let shared = known.values().filter(begins_before).max_by_key(|one| one.version);
    let open = known.values().filter(|one| !one.is_acknowledged).count();
    match shared {
        Some(shared) if shared.version >= loss.version => None,
        _ if open < BATCHES_MAX || known.contains_key(&*loss.id) => Some(loss.id.clone()),
        Some(shared) if !shared.is_acknowledged => Some(shared.id.clone()),
        _ => Some(format!("{}+", loss.id)),
    }
}

impl GatewayLosses {
    pub fn register(state: LocalState) -> Arc<Self> {
        let losses = Arc::new(Self { state, added: Notify::new(), waiting: Mutex::default() });
        losses.state.add_health_source(Arc::downgrade(&losses) as _);
        losses
    }

    /// A loss replaces the one with its id, so it takes over that one's count unless somebody has acknowledged it. The
    /// version of a counted loss is the offset behind it.
    pub fn add(&self, mut loss: Loss) {
        let image = self.state.image();
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, (one, _)| image.losses().stored(one).is_none());
        if image.losses().stored(&loss).is_some() {
            return;
        }
        if loss.records > 0 {
            let partition = loss.id.split_inclusive('@').next().unwrap_or_default();
            let all = image.losses().of_edge("").iter().chain(waiting.values().map(|(one, _)| one));
            let known = all.filter(|one| one.id.starts_with(partition)).map(|one| (&*one.id, one)).collect();
            let Some(id) = counted_as(&loss, &known) else { return };
            if let Some(earlier) = known.get(&*id).filter(|one| !one.is_acknowledged) {
                // Another reader has been there.
                if earlier.version >= loss.version {
                    return;
                }
                loss.message += &format!("; before that, up to {} more were lost", earlier.records);
                loss.records = loss.records.saturating_add(earlier.records);
            }
            loss.id = id;
        }
        let since = waiting.get(&loss.id).map_or_else(Instant::now, |(_, since)| *since);
        waiting.insert(loss.id.clone(), (loss, since));
        self.added.notify_one();
    }

    /// Like [`Self::add`], for records that no earlier loss with this id has counted. It chooses the version.
    pub fn add_more(&self, loss: Loss) {
        let waiting = self.waiting.lock().get(&loss.id).map(|(one, _)| one.version);
        let stored =
            self.state.image().losses().of_edge("").iter().find(|one| one.id == loss.id).map(|one| one.version);
        self.add(Loss { version: waiting.max(stored).unwrap_or(0) + 1, ..loss });
    }

    /// Returns the time from which the oldest loss has waited that the metadata can take.
    fn waits_since(&self) -> Option<Instant> {
        let image = self.state.image();
        let is_due = |loss: &Loss| image.losses().stored(loss).is_none() && image.losses().has_room_for(loss);
        let waiting = self.waiting.lock();
        let oldest = waiting.values().filter(|(loss, _)| is_due(loss)).map(|(_, since)| *since).min();
        oldest.filter(|_| image.records_losses())
    }

    /// Resolves when the metadata has all losses that it can take.
    pub async fn await_recorded(&self) {
        let mut changes = self.state.changes();
        if let Some(since) = self.waits_since() {
            drop(timeout_at(since + RECORD_WITHIN, changes.wait_for(|_| self.waits_since().is_none())).await);
        }
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for GatewayLosses {
    fn problems(&self) -> Vec<BrokerProblem> {
        Vec::new()
    }

    fn losses(&self) -> Vec<Loss> {
        let image = self.state.image();
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, (loss, _)| image.losses().stored(loss).is_none());
        waiting.values().map(|(loss, _)| loss.clone()).collect()
    }
}
