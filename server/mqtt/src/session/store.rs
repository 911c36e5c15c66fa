//! Gives each session one writer in the whole cluster.
//!
//! A session has a row for its state, and one for its owner while it is connected. The records of both carry numbered
//! stamps with one id. A broker claims the session by writing the owner's row with a higher epoch, after which the
//! partition's leader refuses the records of all earlier owners. The state that the broker reads next is therefore final.
//!
//! A single broker needs no stamps, because its connections take turns.

pub(super) mod claim;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use tidemark_client::{Rows, wire::own_topics::MQTT_SESSIONS};
use tidemark_record::FieldReader;
use tidemark_server_gateway::{StateTable, rows_under};
use tidemark_system::Mutex;
use tokio::{
    sync::{self, Notify},
    time::{Instant, sleep, sleep_until},
};

use self::claim::Claim;
use super::{Lifetime, Session, rule_changes, state::VERSION, wills::RetainedWills};
use crate::{
    full::Fullness,
    identity::{DEVICE, Identity},
    refusal::{Reason, Result},
    services::Services,
    signal::{OWNER_CHANGED, Signal, TAKEN_OVER},
    table::Table,
};

const TOPIC: &str = MQTT_SESSIONS.name;
const OWNER: &str = "o/";
const STATE: &str = "s/";
/// The table also has the bridges of `tidemark mqtt bridge create`, the former settings of all bridges, and what a core
/// knows about the topics of its edges.
pub(crate) const BRIDGE_ROWS: &str = "g/";
pub(crate) const BRIDGE_PAST_ROWS: &str = "u/";
pub(crate) const SITE_ROWS: &str = "e/";
/// A tombstone with this prefix, an epoch and a session's key asks the owner of that epoch to give the session up.
const WANTED: &str = "w/";
/// The owner gets this time to write the messages that it has received, and to store the last positions.
const HANDOVER_WAIT: Duration = Duration::from_millis(2500);
/// It gets this much longer if its broker responds, because its disk may be slow.
const HANDOVER_EXTENSION: Duration = Duration::from_secs(5);
/// A broker takes clients only while it is in service. The others may need this long to hear of its return.
const CLAIM_VOUCHES_FOR: Duration = Duration::from_secs(1);

pub(crate) struct SessionStore {
    pub(super) services: Arc<Services>,
    pub table: Arc<Table>,
    fullness: Fullness,
    local: Arc<Local>,
    pub(super) recorded_rules: sync::Mutex<Option<Arc<crate::Rules>>>,
}

/// Whether the will of a session is about to be published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WillState {
    /// It is published, removed or delayed, or its client is connected to this broker.
    Settled,
    /// Its client is connected to this other broker, unless that has just failed.
    Elsewhere(i32),
    Due,
}

/// The signal of a session's newest connection, and the lock that its connections hold one after another.
type Slot = (Arc<Signal>, Arc<sync::Mutex<()>>);

#[derive(Default)]
struct Local {
    slots: Mutex<BTreeMap<Arc<str>, Slot>>,
    owners_changed: Notify,
    bridges_changed: Notify,
    wills: RetainedWills,
    /// When each closed session's will is due, or else when it expires.
    deadlines: Mutex<BTreeSet<(i64, Arc<str>)>>,
    /// The sessions that may have an owner without a connection.
    unchecked: Mutex<BTreeSet<Arc<str>>>,
    /// When the newest claim of each broker was read.
    claimed: Mutex<BTreeMap<i32, Instant>>,
}

fn key(principal: &str, client_id: &str) -> Arc<str> {
    format!("{principal}\n{client_id}").into()
}

/// Returns the epoch and the broker.
fn decode_owner(row: &Bytes) -> Option<(i64, i32)> {
    let mut fields = FieldReader::new(row.strip_prefix(&[VERSION])?);
    fields.long().zip(fields.int())
}

fn owner(rows: &Rows, key: &str) -> Option<(i64, i32)> {
    rows.get(&[OWNER, key].concat()).and_then(decode_owner)
}

fn lifetime(row: &Bytes) -> Option<Lifetime> {
    Lifetime::read(&mut FieldReader::new(row))
}

/// Returns the highest epoch of all sessions.
pub(super) fn epoch_max(rows: &Rows) -> i64 {
    rows_under(rows, STATE).filter_map(|(_, row)| lifetime(row)).map(|own| own.epoch).max().unwrap_or(0)
}

impl Local {
    fn has_just_claimed(&self, broker: i32) -> bool {
        self.claimed.lock().get(&broker).is_some_and(|at| at.elapsed() < CLAIM_VOUCHES_FOR)
    }

    fn observe(&self, key: &str, old: Option<&Bytes>, new: Option<&Bytes>) {
        let slots = self.slots.lock();
        if let Some(key) = key.strip_prefix(OWNER) {
            slots.get(key).into_iter().for_each(|(signal, _)| signal.raise(OWNER_CHANGED));
            self.unchecked.lock().extend(new.map(|_| key.into()));
            self.claimed.lock().extend(new.and_then(decode_owner).map(|(_, broker)| (broker, Instant::now())));
            self.owners_changed.notify_one();
        } else if let Some(key) = key.strip_prefix(STATE) {
            self.wills.observe(key, old, new);
            let deadline = |row| lifetime(row).and_then(|own| Some((own.due_ms(own.closed_ms?), key.into())));
            let mut deadlines = self.deadlines.lock();
            old.and_then(deadline).inspect(|old| _ = deadlines.remove(old));
            deadlines.extend(new.and_then(deadline));
            if old.is_none() || !slots.contains_key(key) {
                self.owners_changed.notify_one();
            }
        } else if let Some((epoch, key)) = key.strip_prefix(WANTED).and_then(|rest| rest.split_once('/'))
            && let Some((signal, _)) = slots.get(key)
            && epoch.parse() == Ok(signal.epoch.load(Ordering::Relaxed))
        {
            signal.raise(TAKEN_OVER);
        } else if key.starts_with(BRIDGE_ROWS) {
            self.bridges_changed.notify_one();
        }
    }
}

impl SessionStore {
    pub fn start(services: Arc<Services>) -> Arc<Self> {
        let size = services.cluster.broker.metric("tidemark_mqtt_sessions_bytes", "the size of all stored sessions");
        let local = Arc::<Local>::default();
        let (observer, of_rules) = (local.clone(), services.clone());
        let table = StateTable::start(
            services.cluster.clone(),
            TOPIC,
            size,
            Box::new(move |key, old, new| {
                observer.observe(key, old, new);
                rule_changes::observe(&of_rules.former_rules, key, new);
            }),
        );
        // A session whose end is not stored must keep its owner, by which it is found after a restart.
        let table = Table::start(services.clone(), table, "the sessions of MQTT", |key, row| {
            key.starts_with(OWNER) && row.is_none()
        });
        let (fullness, recorded_rules) = Default::default();
        let store = Arc::new(Self { services, table, fullness, local, recorded_rules });
        store.services.cluster.broker.add_health_source(Arc::downgrade(&store) as _);
        store
    }

    /// Whether any session was ever stored.
    pub(super) fn exists(&self) -> bool {
        self.table.assumed_version() > 0 || self.services.cluster.broker.topic(TOPIC).is_some()
    }

    /// Signals the sessions in use whose keys have a prefix. Returns false if there is none.
    pub fn signal_all(&self, prefix: &str, flag: u8) -> bool {
        let slots = self.local.slots.lock();
        let meant = slots.range(Arc::<str>::from(prefix)..).take_while(|(key, _)| key.starts_with(prefix));
        meant.map(|(_, (signal, _))| signal.raise(flag)).fold(false, |_, ()| true)
    }

    pub(super) fn owner_epoch(&self, key: &str) -> Option<i64> {
        owner(&self.table.rows(), key).map(|(epoch, _)| epoch)
    }

    /// A connection's epoch must be above this, so that it shows the connection to be newer than all changes of the rules.
    pub(super) fn epoch_min(&self) -> i64 {
        self.services.former_rules.all().last().map_or(0, |change| change.epoch_max)
    }

    pub fn will_state(&self, key: &str, now_ms: i64) -> WillState {
        let (rows, broker) = (self.table.rows(), &self.services.cluster.broker);
        let stored = rows.get(&[STATE, key].concat()).and_then(lifetime);
        let Some(stored) = stored.filter(|own| own.will_delay_s.is_some() && own.due_ms(now_ms) <= now_ms) else {
            return WillState::Settled;
        };
        match owner(&rows, key).filter(|(epoch, _)| *epoch == stored.epoch && stored.closed_ms.is_none()) {
            Some((_, owner)) if owner != broker.id() && broker.is_up(owner) => WillState::Elsewhere(owner),
            Some((epoch, _))
                if self
                    .local
                    .slots
                    .lock()
                    .get(key)
                    .is_some_and(|(signal, _)| signal.epoch.load(Ordering::Relaxed) == epoch) =>
            {
                WillState::Settled
            }
            _ => WillState::Due,
        }
    }

    /// Is notified when the result of [`Self::due`] may have changed.
    pub fn changed(&self) -> &Notify {
        &self.local.owners_changed
    }

    /// Whether any broker has a connection with this session.
    pub fn is_connected(&self, principal: &str, client_id: &str) -> bool {
        let key = key(principal, client_id);
        let is_here = self.local.slots.lock().contains_key(&key);
        is_here || owner(&self.table.rows(), &key).is_some()
    }

    /// Whether another broker that is running has this session.
    pub fn is_elsewhere(&self, principal: &str, client_id: &str) -> bool {
        let broker = &self.services.cluster.broker;
        owner(&self.table.rows(), &key(principal, client_id))
            .is_some_and(|(_, id)| id != broker.id() && broker.is_up(id))
    }

    /// Passes on the principal, the client id and the row of each session that has no connection.
    pub fn for_each_closed(&self, mut visit: impl FnMut(&str, &str, &Bytes)) {
        let rows = self.table.rows();
        for (key, row) in rows_under(&rows, STATE).filter(|(key, _)| owner(&rows, key).is_none()) {
            let (principal, client_id) = key.rsplit_once('\n').unwrap_or_default();
            visit(principal, client_id, row);
        }
    }

    /// Like [`Self::for_each_closed`], for all stored sessions.
    pub fn for_each(&self, mut visit: impl FnMut(&str, &str, &Bytes)) {
        for (key, row) in rows_under(&self.table.rows(), STATE) {
            let (principal, client_id) = key.rsplit_once('\n').unwrap_or_default();
            visit(principal, client_id, row);
        }
    }

    /// Is notified when a row below [`BRIDGE_ROWS`] has changed.
    pub fn bridges_changed(&self) -> &Notify {
        &self.local.bridges_changed
    }

    /// Ends a connection to this broker that has the session, and waits for it.
    pub async fn enter(self: &Arc<Self>, principal: &str, client_id: &str) -> Claim {
        let (key, signal): (Arc<str>, Arc<Signal>) = (key(principal, client_id), Arc::default());
        let lock = {
            let mut slots = self.local.slots.lock();
            let slot = slots.entry(key.clone()).or_default();
            std::mem::replace(&mut slot.0, signal.clone()).raise(TAKEN_OVER);
            slot.1.clone()
        };
        Claim::new(self.clone(), key, signal, lock.lock_owned().await)
    }

    async fn until_released(&self, key: &str, epoch: i64) {
        let mut rows = self.table.subscribe();
        while self.owner_epoch(key) == Some(epoch) && rows.changed().await.is_ok() {}
    }

    /// Asks another broker to give a session up, and waits for a limited time until it has.
    async fn request_handover(&self, key: &str, epoch: i64, owner: i32) -> Result {
        self.table.put(format!("{WANTED}{epoch}/{key}"), None).await?.await?;
        let deadline = Instant::now() + HANDOVER_WAIT;
        let responsive = async {
            // Most handovers are over before the request is sent.
            sleep(HANDOVER_WAIT / 5).await;
            let responds = self.services.responds(owner, deadline - Instant::now()).await;
            sleep_until(if responds { deadline + HANDOVER_EXTENSION } else { deadline }).await;
        };
        tokio::select! {
            biased;
            () = self.until_released(key, epoch) => {}
            () = responsive => {}
        }
        Ok(())
    }

    /// Returns when a session without a connection on this broker needs attention.
    fn due_ms(&self, rows: &Rows, key: &str, now_ms: i64, failed: Option<i32>) -> i64 {
        let broker = &self.services.cluster.broker;
        match owner(rows, key) {
            Some((_, owner)) if owner == broker.id() || !broker.is_up(owner) || failed == Some(owner) => now_ms,
            Some(_) => i64::MAX,
            None => rows.get(&[STATE, key].concat()).and_then(lifetime).map_or(i64::MAX, |own| own.due_ms(now_ms)),
        }
    }

    /// Returns the sessions whose owner is gone, whose will is due or that have expired, and when the next will be.
    /// Only `checks_all_owners` finds the sessions of a broker that has failed.
    pub fn due(&self, now_ms: i64, checks_all_owners: bool) -> (Vec<Arc<str>>, i64) {
        let rows = self.table.rows();
        let mut due = std::mem::take(&mut *self.local.unchecked.lock());
        due.extend(rows_under(&rows, OWNER).take_while(|_| checks_all_owners).map(|(key, _)| key.into()));
        let next_ms = {
            let (deadlines, later) = (self.local.deadlines.lock(), (now_ms.saturating_add(1), Arc::default()));
            due.extend(deadlines.range(..&later).map(|(_, key)| key.clone()));
            deadlines.range(later..).next().map_or(i64::MAX, |(due_ms, _)| *due_ms)
        };
        due.retain(|key| !self.local.slots.lock().contains_key(key) && self.due_ms(&rows, key, now_ms, None) <= now_ms);
        // Closing them may fail.
        self.local.unchecked.lock().extend(due.iter().cloned());
        (Vec::from_iter(due), next_ms)
    }

    /// Claims a session that is due, unless anybody else has claimed it since it was read. `failed` is a broker that
    /// does not respond, although it is not fenced yet.
    pub async fn claim_due(self: &Arc<Self>, key: Arc<str>, failed: Option<i32>) -> Result<Option<Claim>> {
        let mut claim = {
            let mut slots = self.local.slots.lock();
            let (signal, lock) = Slot::default();
            let (false, Ok(turn)) = (slots.contains_key(&key), lock.clone().try_lock_owned()) else { return Ok(None) };
            slots.insert(key.clone(), (signal.clone(), lock));
            Claim::new(self.clone(), key, signal, turn)
        };
        self.table.refresh().await?;
        let now_ms = self.services.cluster.now_ms();
        // The epoch is read first. If the session changes in between, the claim fails.
        let epoch = claim.last_epoch();
        let Some(epoch) = epoch.filter(|_| self.due_ms(&self.table.rows(), &claim.key, now_ms, failed) <= now_ms)
        else {
            return Ok(None);
        };
        let other = claim.owner().map(|(_, id)| id).filter(|id| *id != self.services.cluster.broker.id());
        // The session stays due, so the next search looks at it again.
        if other != failed && other.is_some_and(|id| self.local.has_just_claimed(id)) {
            return Ok(None);
        }
        claim.write_owner(epoch.saturating_add(1)).await?;
        Ok(claim.epoch.map(|_| claim))
    }

    pub fn check_space(&self, identity: &Identity) -> Result {
        let has_space = identity.has_space(&self.table, STATE, self.services.config.sessions_bytes_max, 0);
        let checked = Reason::QuotaExceeded
            .unless(has_space, "the stored sessions have reached tidemark.mqtt.sessions.bytes.max");
        checked.inspect_err(|_| self.fullness.note_refusal(&self.table))
    }

    pub fn describe_fullness(&self) -> Option<String> {
        self.fullness.describe(
            &self.table,
            ("tidemark.mqtt.sessions.bytes.max", self.services.config.sessions_bytes_max),
            "MQTT refuses new sessions, wills and the subscriptions of persistent sessions",
            "end abandoned sessions with `tidemark mqtt delete`",
        )
    }

    /// Returns since when one of the stored sessions has this shared subscription, if any has it.
    pub fn subscribed_since(&self, scope: &str, filter: &str) -> Option<i64> {
        let (rows, prefix) = (self.table.rows(), [STATE, scope].concat());
        let states = rows_under(&rows, &prefix)
            .filter(|(key, _)| !(scope.is_empty() && key.starts_with(DEVICE)))
            .map(|(_, row)| row);
        let sharing = states.filter(|row| lifetime(row).is_some_and(|own| own.has_shared)).filter_map(Session::decode);
        sharing.flat_map(|session| session.subscriptions).find(|one| one.filter == filter).map(|one| one.since_ms)
    }
}
