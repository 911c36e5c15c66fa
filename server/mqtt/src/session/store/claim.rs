//! Takes one session for a connection, writes it, and gives it up.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use tidemark_jobs::Wake;
use tidemark_record::dedup::{Sequence, Verdict};
use tidemark_server_gateway::digest;
use tokio::{
    sync::OwnedMutexGuard,
    time::{sleep, timeout},
};

use super::{OWNER, STATE, SessionStore, lifetime, owner};
use crate::{
    refusal::{Reason, Refusal, Result},
    session::{FencedWrites, Session, state::VERSION},
    signal::{OWNER_CHANGED, STOPPING, Signal, TAKEN_OVER},
    table::Urgency,
};

/// A claim that yields first waits this long, because the previous connection may be ending.
const PREDECESSOR_WAIT: Duration = Duration::from_millis(500);
/// A claim waits this long for the controller to take this broker back.
const RETURN_WAIT: Duration = Duration::from_secs(5);
const CLAIM_ATTEMPTS: u32 = 50;

pub(crate) const TAKEN_OVER_ELSEWHERE: Refusal = Reason::TakenOver.because("another broker has taken over the session");
pub(crate) const CONTENDED: Refusal = Reason::Unavailable.because("another write of this session has not finished");
const CONNECTED_ELSEWHERE: Refusal = Reason::Unavailable.because("the session is connected at another broker");
const NOT_IN_SERVICE: Refusal = Reason::Unavailable.because("the broker is fenced or out of service; try another one");

/// What a claim does about another broker that wants the same session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rival {
    TakeOver,
    Yield,
}

/// A claim asks again before each step, because its client can leave while it waits.
type RivalNow<'a> = &'a mut (dyn FnMut() -> Rival + Send);

/// The exclusive use of a session on this broker, and with an epoch also in the cluster.
pub(crate) struct Claim {
    store: Arc<SessionStore>,
    /// The principal, a line break, and the client id.
    pub(super) key: Arc<str>,
    pub signal: Arc<Signal>,
    pub(super) epoch: Option<i64>,
    next_number: i64,
    /// What the next write needs, if the holder has said so.
    urgency: Option<Urgency>,
    fenced: Option<Arc<FencedWrites>>,
    _turn: OwnedMutexGuard<()>,
}

impl Claim {
    pub(super) fn new(store: Arc<SessionStore>, key: Arc<str>, signal: Arc<Signal>, turn: OwnedMutexGuard<()>) -> Self {
        Self { store, key, signal, epoch: None, next_number: 0, urgency: None, fenced: None, _turn: turn }
    }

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

    pub(super) fn owner(&self) -> Option<(i64, i32)> {
        owner(&self.store.table.rows(), &self.key)
    }

    /// Returns the owner if it is another broker that is running.
    fn other_owner(&self) -> Option<(i64, i32)> {
        let broker = &self.store.services.cluster.broker;
        self.owner().filter(|(_, owner)| *owner != broker.id() && broker.is_up(*owner))
    }

    pub(super) fn last_epoch(&self) -> Option<i64> {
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

    /// Takes the session from any other broker, unless the login is abandoned. Its client may be that broker's by now.
    /// A single broker writes nothing until there is something to store.
    pub async fn acquire(&mut self, mut is_abandoned: impl FnMut() -> bool + Send) -> Result {
        self.take_while_in_service(&mut || if is_abandoned() { Rival::Yield } else { Rival::TakeOver }).await
    }

    /// Fails if another running broker has the session, or is the first to claim it.
    pub async fn acquire_if_free(&mut self) -> Result {
        self.take_while_in_service(&mut || Rival::Yield).await
    }

    /// The other brokers close the sessions of one that is not in service, and its clients go to them.
    async fn take_while_in_service(&mut self, rival: RivalNow<'_>) -> Result {
        let services = self.store.services.clone();
        let broker = &services.cluster.broker;
        let until_up_is = |wanted| async move {
            let mut changes = broker.changes();
            while broker.is_up(broker.id()) != wanted {
                changes.wait().await;
            }
        };
        let _ = timeout(RETURN_WAIT, until_up_is(true)).await;
        tokio::select! {
            biased;
            () = until_up_is(false) => Err(NOT_IN_SERVICE),
            taken = self.take(rival) => taken,
        }
    }

    async fn take(&mut self, rival: RivalNow<'_>) -> Result {
        let (store, broker) = (&self.store, &self.store.services.cluster.broker);
        store.record_rules().await?;
        store.table.refresh().await?;
        if broker.is_alone() && self.last_epoch().is_none() {
            return Ok(());
        } else if let Some((epoch, owner)) = self.other_owner() {
            match rival() {
                Rival::TakeOver => Box::pin(store.request_handover(&self.key, epoch, owner)).await?,
                Rival::Yield => _ = timeout(PREDECESSOR_WAIT, store.until_released(&self.key, epoch)).await,
            }
        }
        self.raise_epoch(rival).await.map(drop)
    }

    async fn raise_epoch(&mut self, rival: RivalNow<'_>) -> Result<i64> {
        if !self.store.table.is_ahead() {
            self.store.table.create().await?;
        }
        self.store.record_rules().await?;
        let mut epoch = self.last_epoch().unwrap_or(0).max(self.store.epoch_min()).saturating_add(1);
        // The leader also remembers the epochs of deleted sessions, and the time is usually above them. Brokers that yield
        // must choose the same epoch, so that the leader refuses all but the first.
        if rival() == Rival::TakeOver {
            epoch = epoch.max(self.store.services.cluster.now_ms());
        }
        for attempt in 0..CLAIM_ATTEMPTS {
            if rival() == Rival::Yield {
                self.store.table.refresh().await?;
                if self.other_owner().is_some() {
                    return Err(CONNECTED_ELSEWHERE);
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
    pub(super) async fn write_owner(&mut self, epoch: i64) -> Result<Verdict> {
        let row =
            [&[VERSION][..], &epoch.to_be_bytes(), &self.store.services.cluster.broker.id().to_be_bytes()].concat();
        self.next_number = 0;
        self.signal.epoch.store(epoch, Ordering::Relaxed);
        if self.store.table.is_ahead() {
            // The write of the session follows, and takes this row along.
            self.assume(&[(OWNER, Some(row.into()))]);
            self.epoch = Some(epoch);
            return self.store.table.save(Urgency::Late).await.map(|()| Verdict::Duplicate(None));
        }
        let verdict = self.append(epoch, vec![(OWNER, Some(row.into()))]).await?;
        if matches!(verdict, Verdict::Written(_) | Verdict::Duplicate(Some(_))) {
            self.epoch = Some(epoch);
            self.store.table.refresh().await?;
        }
        Ok(verdict)
    }

    fn assume(&mut self, rows: &[(&str, Option<Bytes>)]) {
        self.next_number += rows.len() as i64;
        self.store
            .table
            .assume(&mut |_| rows.iter().map(|(kind, row)| ([kind, &*self.key].concat(), row.clone())).collect());
    }

    /// Says what the next write needs. The highest demand holds, and without one the write is patient.
    pub fn demand(&mut self, urgency: Urgency) {
        self.urgency = self.urgency.max(Some(urgency));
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
            (None, Some(_)) => self.raise_epoch(&mut || Rival::TakeOver).await?,
            (None, None) => return Ok(()),
        };
        if self.is_lost() {
            return Err(TAKEN_OVER_ELSEWHERE);
        }
        let mut rows = vec![(STATE, session.map(|session| session.encode(epoch)))];
        rows.extend(releases.then_some((OWNER, None)));
        if self.store.table.is_ahead() {
            self.assume(&rows);
            // A demand stays until it is met.
            return self.store.table.save(self.urgency.unwrap_or_default()).await.map(|()| self.urgency = None);
        }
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
