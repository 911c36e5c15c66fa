//! A table of MQTT's state. On a single broker it is ahead of its topic, so that clients need not wait for a bad disk, and
//! changes that nobody waits for share a write.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_client::{RowChanges, Rows};
use tidemark_jobs::Next;
use tidemark_server_gateway::StateTable;
use tidemark_system::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use crate::{
    refusal::{Reason, Refusal, Result},
    services::{PATIENCE, Services},
};

const LATE: Refusal = Reason::Unavailable.because("the state of MQTT cannot be stored at the moment");

/// How long a change may be only in the memory of a single broker. A cluster commits every change first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Urgency {
    /// The caller goes on, and the change is stored within five minutes.
    Late,
    /// The caller goes on, and the change is stored now.
    Soon,
    /// The caller waits for the commit, unless the disk is bad.
    #[default]
    Patient,
    /// The caller waits for the commit, or fails.
    Durable,
}

const LATE_WITHIN: Duration = Duration::from_secs(300);
/// More changes are stored at once, so that the write fits into the reserve of a full disk.
const LATE_BYTES_MAX: usize = 2 << 20;

type IsLast = fn(&str, Option<&Bytes>) -> bool;

pub(crate) struct Table {
    state: StateTable,
    services: Arc<Services>,
    due: Mutex<Option<Instant>>,
    changed: Notify,
    /// The number of the last change that is committed.
    saved: watch::Sender<u64>,
    has_failed: AtomicBool,
    is_last: IsLast,
    /// An older state must not be written after a newer one.
    writing: tokio::sync::Mutex<()>,
}

impl Deref for Table {
    type Target = StateTable;

    fn deref(&self) -> &StateTable {
        &self.state
    }
}

impl Table {
    /// `noun` says what the rows are. Those for which `is_last` is true are stored after the others.
    pub fn start(services: Arc<Services>, state: StateTable, noun: &'static str, is_last: IsLast) -> Arc<Self> {
        let (due, changed, saved, has_failed, writing) = Default::default();
        let table = Arc::new(Self { state, services, due, changed, saved, has_failed, is_last, writing });
        table.services.cluster.spawn(table.clone().keep_saving(noun).boxed());
        table
    }

    pub fn is_ahead(&self) -> bool {
        self.services.cluster.broker.is_alone()
    }

    /// Makes the changes that `decide` derives from the current rows. The topic is created if it is missing.
    pub async fn change(&self, decide: &mut (dyn FnMut(&Rows) -> RowChanges + Send), urgency: Urgency) -> Result {
        if !self.is_ahead() {
            self.create().await?;
            return Ok(self.update(decide).await?);
        }
        self.refresh().await?;
        self.assume(decide);
        self.save(urgency).await
    }

    /// Has the changes stored that were made so far.
    pub async fn save(&self, urgency: Urgency) -> Result {
        let (version, mut saved) = (self.assumed_version(), self.saved.subscribe());
        if *saved.borrow() >= version {
            return Ok(());
        }
        let may_wait = urgency == Urgency::Late && self.assumed_bytes() < LATE_BYTES_MAX;
        let due = Instant::now() + if may_wait { LATE_WITHIN } else { Duration::ZERO };
        if self.bring_forward(due) {
            self.changed.notify_one();
        }
        let is_saved = timeout(PATIENCE, saved.wait_for(|saved| *saved >= version).map(drop));
        match urgency {
            Urgency::Late | Urgency::Soon => {}
            Urgency::Patient if self.has_failed.load(Relaxed) => {}
            Urgency::Patient => _ = self.services.unless_disk_is_bad(Box::pin(is_saved)).await,
            Urgency::Durable => is_saved.await.map_err(|_| LATE)?,
        }
        Ok(())
    }

    /// Makes a last attempt before the broker stops, even if the job is pausing after a failure.
    pub async fn save_finally(&self) {
        let saved = self.services.unless_disk_is_bad(Box::pin(self.save_if_due(true))).await;
        if !matches!(saved, Some(Ok(_))) && *self.saved.borrow() < self.assumed_version() {
            tracing::warn!(
                "the broker stops before its disk has taken the last changes of MQTT's sessions or retained messages"
            );
        }
    }

    fn bring_forward(&self, at: Instant) -> bool {
        let mut due = self.due.lock();
        let is_earlier = due.is_none_or(|due| at < due);
        *due = if is_earlier { Some(at) } else { *due };
        is_earlier
    }

    async fn keep_saving(self: Arc<Self>, noun: &'static str) {
        let metadata = self.services.cluster.broker.changes();
        let job = self
            .services
            .job("mqtt-state", format!("{noun} are only in memory, so a restart would lose their changes"));
        let job = job.woken_by(&self.changed).woken_by(metadata.clone());
        let step = |seen: &mut i64| {
            // The log from which the changes could be repeated may have been deleted.
            let offset = *metadata.borrow();
            self.save_if_due(std::mem::replace(seen, offset) != offset).boxed()
        };
        job.run_with(|| *metadata.borrow(), |seen, _| step(seen)).await;
    }

    async fn save_if_due(&self, is_early: bool) -> Result<Next> {
        let _turn = self.writing.lock().await;
        let now = Instant::now();
        let Some(due) = self.due.lock().take_if(|due| is_early || *due <= now) else {
            return Ok(self.due.lock().map_or(Next::Woken, |due| Next::Within(due - now)));
        };
        let saved = async {
            self.create().await?;
            Ok::<_, Refusal>(self.store_assumed(self.is_last).await?)
        };
        let saved = saved.await;
        self.has_failed.store(saved.is_err(), Relaxed);
        self.saved.send_replace(saved.inspect_err(|_| _ = self.bring_forward(due.min(now)))?);
        Ok(Next::Now)
    }
}
