//! Gives each session one writer in the whole cluster.
//!
//! A session has a row for its state, and one for its owner while it is connected. The records of both carry numbered
//! stamps with one id. A broker claims the session by writing the owner's row with a higher epoch, after which the
//! partition's leader refuses the records of all earlier owners. The state that the broker reads next is therefore final.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use tidemark_client::{Rows, wire::own_topics::MQTT_SESSIONS};
use tidemark_record::{
    FieldReader,
    dedup::{Sequence, Verdict},
};
use tidemark_server_gateway::{StateTable, digest, rows_under};
use tidemark_system::Mutex;
use tokio::{
    sync::{self, Notify, OwnedMutexGuard},
    time::{Instant, sleep, sleep_until},
};

use super::{Lifetime, Session, fenced::FencedWrites, rule_changes, state::VERSION, wills::RetainedWills};
use crate::{
    identity::{DEVICE, Identity},
    refusal::{Reason, Refusal, Result},
    services::Services,
    signal::{OWNER_CHANGED, STOPPING, Signal, TAKEN_OVER},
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
const CLAIM_ATTEMPTS: u32 = 50;

pub(super) const TAKEN_OVER_ELSEWHERE: Refusal = Reason::TakenOver.because("another broker has taken over the session");
pub(super) const CONTENDED: Refusal = Reason::Unavailable.because("another write of this session has not finished");

pub(crate) struct SessionStore {
    pub(super) services: Arc<Services>,
    pub table: StateTable,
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

/// What a claim does about another broker that wants the same session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rival {
    TakeOver,
    Yield,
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
}

/// The exclusive use of a session on this broker, and with an epoch also in the cluster.
pub(crate) struct Claim {
    store: Arc<SessionStore>,
    /// The principal, a line break, and the client id.
    key: Arc<str>,
    pub signal: Arc<Signal>,
    epoch: Option<i64>,
    next_number: i64,
    fenced: Option<Arc<FencedWrites>>,
    _turn: OwnedMutexGuard<()>,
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
    fn observe(&self, key: &str, old: Option<&Bytes>, new: Option<&Bytes>) {
        let slots = self.slots.lock();
        if let Some(key) = key.strip_prefix(OWNER) {
            slots.get(key).into_iter().for_each(|(signal, _)| signal.raise(OWNER_CHANGED));
            self.unchecked.lock().extend(new.map(|_| key.into()));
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
        let store = Arc::new(Self { services, table, local, recorded_rules: Default::default() });
        store.services.cluster.broker.add_health_source(Arc::downgrade(&store) as _);
        store
    }

    /// Whether any session was ever stored.
    pub(super) fn exists(&self) -> bool {
        self.services.cluster.broker.topic(TOPIC).is_some()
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
        Claim {
            _turn: lock.lock_owned().await,
            store: self.clone(),
            key,
            signal,
            epoch: None,
            next_number: 0,
            fenced: None,
        }
    }

    /// Asks another broker to give a session up, and waits for a limited time until it has.
    async fn request_handover(&self, key: &str, epoch: i64, owner: i32) -> Result {
        let mut rows = self.table.subscribe();
        self.table.put(format!("{WANTED}{epoch}/{key}"), None).await?.await?;
        let released = async { while self.owner_epoch(key) == Some(epoch) && rows.changed().await.is_ok() {} };
        let deadline = Instant::now() + HANDOVER_WAIT;
        let responsive = async {
            // Most handovers are over before the request is sent.
            sleep(HANDOVER_WAIT / 5).await;
            let responds = self.services.responds(owner, deadline - Instant::now()).await;
            sleep_until(if responds { deadline + HANDOVER_EXTENSION } else { deadline }).await;
        };
        tokio::select! {
            biased;
            () = released => {}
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
            Claim { store: self.clone(), key, signal, epoch: None, next_number: 0, fenced: None, _turn: turn }
        };
        self.table.refresh().await?;
        let now_ms = self.services.cluster.now_ms();
        // The epoch is read first. If the session changes in between, the claim fails.
        let epoch = claim.last_epoch();
        let Some(epoch) = epoch.filter(|_| self.due_ms(&self.table.rows(), &claim.key, now_ms, failed) <= now_ms)
        else {
            return Ok(None);
        };
        claim.write_owner(epoch.saturating_add(1)).await?;
        Ok(claim.epoch.map(|_| claim))
    }

    pub fn check_space(&self, identity: &Identity) -> Result {
        let has_space = identity.has_space(&self.table, STATE, self.services.config.sessions_bytes_max, 0);
        Reason::QuotaExceeded.unless(has_space, "the stored sessions have reached tidemark.mqtt.sessions.bytes.max")
    }

    /// Whether any stored session has this shared subscription.
    pub fn has_subscriber(&self, scope: &str, filter: &str) -> bool {
        let (rows, prefix) = (self.table.rows(), [STATE, scope].concat());
        let states = rows_under(&rows, &prefix)
            .filter(|(key, _)| !(scope.is_empty() && key.starts_with(DEVICE)))
            .map(|(_, row)| row);
        let mut sharing =
            states.filter(|row| lifetime(row).is_some_and(|own| own.has_shared)).filter_map(Session::decode);
        sharing.any(|session| session.subscriptions.iter().any(|one| one.filter == filter))
    }
}

impl Claim {
    /// Returns the principal and the client id.
    pub fn names(&self) -> (&str, &str) {
        self.key.rsplit_once('\n').unwrap_or_default()
    }

    fn row(&self) -> Option<Bytes> {
        self.store.table.rows().get(&[STATE, &self.key].concat()).cloned()
    }

    pub fn stored(&self) -> Option<Session> {
        Session::decode(&self.row()?)
    }

    pub fn is_stored(&self, session: &Session) -> bool {
        self.row() == self.epoch.map(|epoch| session.encode(epoch))
    }

    fn owner(&self) -> Option<(i64, i32)> {
        owner(&self.store.table.rows(), &self.key)
    }

    /// Returns the owner if it is another broker that is running.
    fn other_owner(&self) -> Option<(i64, i32)> {
        let broker = &self.store.services.cluster.broker;
        self.owner().filter(|(_, owner)| *owner != broker.id() && broker.is_up(*owner))
    }

    fn last_epoch(&self) -> Option<i64> {
        self.owner().map(|(epoch, _)| epoch).max(self.row().as_ref().and_then(lifetime).map(|own| own.epoch))
    }

    /// Returns the flags that were raised, or an error if another broker has the session.
    pub fn poll_signal(&self, context: &std::task::Context<'_>) -> Result<u8> {
        let flags = self.signal.take(context);
        if flags & OWNER_CHANGED != 0 && self.is_lost() { Err(TAKEN_OVER_ELSEWHERE) } else { Ok(flags) }
    }

    /// Fails if the flags say that the connection must end.
    pub fn check_flags(flags: u8) -> Result {
        Reason::ShuttingDown.unless(flags & STOPPING == 0, "the broker is stopping, or is changing its rules")?;
        Reason::TakenOver.unless(flags & TAKEN_OVER == 0, "another connection has the same client id")
    }

    /// Returns the other sessions that have a retained will with this name.
    pub fn rival_wills(&self, name: &str) -> Vec<Arc<str>> {
        self.store.local.wills.rivals(&self.key, name)
    }

    /// A single broker needs no fence, because a connection waits for the writes of its predecessor.
    pub fn fenced_writes(&mut self) -> Option<Arc<FencedWrites>> {
        let epoch = self.epoch.filter(|_| !self.store.services.cluster.broker.is_alone())?;
        Some(self.fenced.get_or_insert_with(|| FencedWrites::new(self.store.clone(), self.key.clone(), epoch)).clone())
    }

    pub fn is_lost(&self) -> bool {
        self.epoch.is_some() && self.epoch != self.owner().map(|(epoch, _)| epoch)
    }

    /// Takes the session from any other broker. A single broker writes nothing until there is something to store.
    pub async fn acquire(&mut self) -> Result {
        self.take(Rival::TakeOver).await
    }

    /// Fails if another running broker has the session, or is the first to claim it.
    pub async fn acquire_if_free(&mut self) -> Result {
        self.take(Rival::Yield).await
    }

    async fn take(&mut self, rival: Rival) -> Result {
        let (store, broker) = (&self.store, &self.store.services.cluster.broker);
        store.record_rules().await?;
        store.table.refresh().await?;
        if broker.is_alone() && self.last_epoch().is_none() {
            return Ok(());
        } else if let (Rival::TakeOver, Some((epoch, owner))) = (rival, self.other_owner()) {
            Box::pin(store.request_handover(&self.key, epoch, owner)).await?;
        }
        self.raise_epoch(rival).await.map(drop)
    }

    async fn raise_epoch(&mut self, rival: Rival) -> Result<i64> {
        self.store.table.create().await?;
        self.store.record_rules().await?;
        let mut epoch = self.last_epoch().unwrap_or(0).max(self.store.epoch_min()).saturating_add(1);
        // The leader also remembers the epochs of deleted sessions, and the time is usually above them. Brokers that yield
        // must choose the same epoch, so that the leader refuses all but the first.
        if rival == Rival::TakeOver {
            epoch = epoch.max(self.store.services.cluster.now_ms());
        }
        for attempt in 0..CLAIM_ATTEMPTS {
            if rival == Rival::Yield {
                self.store.table.refresh().await?;
                if self.other_owner().is_some() {
                    return Err(TAKEN_OVER_ELSEWHERE);
                }
            }
            match self.write_owner(epoch).await? {
                _ if self.epoch.is_some() => {
                    return if self.is_lost() { Err(TAKEN_OVER_ELSEWHERE) } else { Ok(epoch) };
                }
                Verdict::StaleEpoch(higher) => epoch = higher.saturating_add(1),
                Verdict::InProgress => sleep(Duration::from_millis(attempt.into())).await,
                _ => epoch = epoch.saturating_add(1),
            }
        }
        Err(CONTENDED)
    }

    /// Of two brokers that choose the same epoch, the second gets a mismatch.
    async fn write_owner(&mut self, epoch: i64) -> Result<Verdict> {
        let row =
            [&[VERSION][..], &epoch.to_be_bytes(), &self.store.services.cluster.broker.id().to_be_bytes()].concat();
        self.next_number = 0;
        self.signal.epoch.store(epoch, Ordering::Relaxed);
        let verdict = self.append(epoch, vec![(OWNER, Some(row.into()))]).await?;
        if matches!(verdict, Verdict::Written(_) | Verdict::Duplicate(Some(_))) {
            self.epoch = Some(epoch);
            self.store.table.refresh().await?;
        }
        Ok(verdict)
    }

    async fn append(&mut self, epoch: i64, rows: Vec<(&str, Option<Bytes>)>) -> Result<Verdict> {
        let first = Sequence { epoch, number: self.next_number, resume_at: 0 };
        self.next_number += rows.len() as i64;
        let rows = rows.into_iter().map(|(kind, value)| ([kind, &self.key].concat(), value)).collect();
        Ok(self.store.table.claim(digest(&[self.key.as_bytes()]), Some(first), rows).await?)
    }

    async fn write(&mut self, session: Option<&Session>, releases: bool) -> Result {
        let epoch = match (self.epoch, session) {
            (Some(epoch), _) => epoch,
            (None, Some(_)) => self.raise_epoch(Rival::TakeOver).await?,
            (None, None) => return Ok(()),
        };
        if self.is_lost() {
            return Err(TAKEN_OVER_ELSEWHERE);
        }
        let mut rows = vec![(STATE, session.map(|session| session.encode(epoch)))];
        rows.extend(releases.then_some((OWNER, None)));
        match self.append(epoch, rows).await? {
            Verdict::Written(_) | Verdict::Duplicate(_) => Ok(()),
            Verdict::StaleEpoch(_) => Err(TAKEN_OVER_ELSEWHERE),
            _ => Err(CONTENDED),
        }
    }

    pub async fn save(&mut self, session: &Session) -> Result {
        self.write(Some(session), false).await
    }

    /// Stores or deletes the session, and gives it up.
    pub async fn release(mut self, session: Option<&Session>) -> Result {
        self.write(session, true).await
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut slots = self.store.local.slots.lock();
        if slots.get(&self.key).is_some_and(|(signal, _)| Arc::ptr_eq(signal, &self.signal)) {
            slots.remove(&self.key);
        }
        // The owner's row remains if the last write has failed.
        if self.next_number > 0 || self.store.exists() {
            self.store.local.unchecked.lock().insert(self.key.clone());
            self.store.local.owners_changed.notify_one();
        }
    }
}
