//! Decides what each tiered partition that this broker leads needs next. A partition has one piece of work at a time.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_jobs::Runner;
use tidemark_messages::store_upkeep::UnknownRecords;
use tokio::{sync::Notify, time::Instant};

use super::{
    DOWNLOAD_RATE, Tiering, UPLOAD_RATE,
    status::Activity,
    tiering::{Result, TieringError},
};
use crate::{
    log::{Log, ManifestChange},
    os::cached::when_cached,
    partition::{Partition, TierSettings},
    raft::Role,
};

/// The job that plans the work. Each upload and each deletion counts as one of its steps.
pub(super) const PARTITIONS_JOB: &str = "store-partitions";
const WORK_AT_ONCE: usize = 8;
/// A partition pauses for twice as many ticks after each failure, up to this number.
const PAUSE_TICKS_MAX: u32 = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Work {
    Rebuild,
    Upload { bytes: u32 },
    Retire { end: i64 },
    DeleteRetired,
    Sweep { period: u128 },
}

/// The records that no slice has.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Backlog {
    /// The first offset, the last stable offset and the high watermark.
    pub offsets: [i64; 3],
    pub bytes: u64,
    /// The part below the last stable offset.
    pub stable_bytes: u64,
    since_ms: Option<i64>,
    /// Since when the first of them should have been uploaded.
    pub due_since: Option<Instant>,
}

/// A partition that this broker leads.
#[derive(Debug)]
pub(super) struct Led {
    pub partition: Arc<Partition>,
    pub backlog: Backlog,
    pub failure: Option<String>,
    /// What the last sweep has left in the store.
    pub unknown: Vec<UnknownRecords>,
    /// What is due. A failed deletion must not hold up the uploads, so the two kinds have their own turns.
    next: [Option<Work>; 2],
    /// The earliest time of each kind's next turn, and the ticks of its last pause.
    turns: [(Instant, u32); 2],
    is_busy: bool,
    swept_period: u128,
}

impl Tiering {
    /// Does what was planned. It never returns.
    pub(super) async fn work_on_partitions(&self, planned: &Notify, jobs: &Runner) {
        let mut running = FuturesUnordered::new();
        loop {
            // While the store fails, one request in each tick finds out whether it is back.
            let is_failing = || self.is_failing(Activity::Upload) || self.is_failing(Activity::Check);
            let count = (WORK_AT_ONCE - running.len()).min(if is_failing() { 1 } else { WORK_AT_ONCE });
            for (partition, kind, work) in std::iter::from_fn(|| self.take_next()).take(count) {
                running.push(self.take_turn(partition, kind, work, jobs));
            }
            loop {
                tokio::select! {
                    biased;
                    Some(()) = running.next() => if !is_failing() { break },
                    () = planned.notified() => break,
                }
            }
        }
    }

    pub(super) async fn plan_all(&self) {
        let image = self.controller.image();
        let rate = |key| image.broker_config(self.controller.node_id(), key).and_then(|text| text.trim().parse().ok());
        self.upload_rate.set(rate(UPLOAD_RATE).unwrap_or(self.config.upload_rate));
        self.cache.rate.set(rate(DOWNLOAD_RATE).unwrap_or(self.config.download_rate));
        let mut tiered = self.partitions.tiered();
        tiered.retain(|partition| partition.role().leads());
        self.led.lock().retain(|key, led| {
            led.is_busy
                || tiered
                    .binary_search_by_key(key, |one| one.key())
                    .is_ok_and(|place| Arc::ptr_eq(&tiered[place], &led.partition))
        });
        for partition in &tiered {
            self.plan(partition).await;
            tokio::task::coop::consume_budget().await;
        }
        let [uploads, deletes] =
            [0, 1].map(|kind| self.led.lock().values().any(|led| led.is_busy || led.next[kind].is_some()));
        for (activity, _) in
            [(Activity::Upload, uploads), (Activity::Deletion, deletes)].into_iter().filter(|(_, is_due)| !is_due)
        {
            self.note(activity, &Ok(()));
        }
    }

    async fn plan(&self, partition: &Arc<Partition>) {
        let (known, period) =
            (self.led.lock().get(&partition.key()).map(|led| led.backlog), self.sweep_period(partition));
        let settings = partition.tier_settings().filter(|settings| settings.uploads);
        let (backlog, upload) = match settings {
            Some(settings) => self.plan_upload(partition, settings, known).await.unwrap_or_default(),
            None => Default::default(),
        };
        let Ok((is_unlisted, has_slices, retired_ms, expired_end)) = partition.replica().with_log(|log| {
            let manifest = log.manifest();
            let retired_ms = manifest.below(manifest.retired_end).last().map(|_| manifest.retired_ms);
            (
                log.unlisted_end().is_some(),
                manifest.end > 0,
                retired_ms,
                manifest.below(log.durable_log_start()).last().map(|last| last.end),
            )
        }) else {
            return;
        };
        let image = self.controller.image();
        let adopted_ms =
            Some(image.remote().generations.adopted_ms).filter(|ms| *ms != 0 && self.has_waited_since(*ms));
        let deletion = match retired_ms {
            Some(_) if image.undo().is_held(partition.topic_id()) => None,
            Some(retired_ms) => self.has_waited_since(retired_ms).then_some(Work::DeleteRetired),
            None => expired_end.map(|end| Work::Retire { end }),
        };
        let mut all = self.led.lock();
        let led = all.entry(partition.key()).or_insert_with(|| Led {
            partition: partition.clone(),
            backlog,
            failure: None,
            unknown: Vec::new(),
            next: [None; 2],
            turns: [(Instant::now(), 0); 2],
            is_busy: false,
            // A broker that is switched off every night may never see a period end.
            swept_period: if has_slices { 0 } else { period },
        });
        let rebuild = (is_unlisted && matches!(partition.role(), Role::Solo { .. })).then_some(Work::Rebuild);
        // Adopted folders may have unknown objects, so each new leader looks at them at once.
        let period = period + u128::from(adopted_ms.is_some());
        let sweep = (led.swept_period != period).then_some(Work::Sweep { period });
        (led.backlog, led.next) = (backlog, [rebuild.or(upload), deletion.or(sweep)]);
        led.failure.take_if(|_| led.next == [None; 2]);
    }

    /// A partition is listed once in each delay of deletion. Each has its own periods, so that the listings are spread.
    fn sweep_period(&self, partition: &Partition) -> u128 {
        let shift = partition.topic_id().as_u64_pair().1.wrapping_mul(partition.partition_index() as u64 + 1);
        (u128::from(shift) + u128::from(self.clock.wall_ms().unsigned_abs()))
            / self.config.delete_delay.as_millis().max(1)
    }

    async fn plan_upload(
        &self,
        partition: &Partition,
        settings: TierSettings,
        known: Option<Backlog>,
    ) -> Option<(Backlog, Option<Work>)> {
        let (replica, now_ms) = (partition.replica(), self.clock.wall_ms());
        let offsets @ [start, stable, end] =
            [replica.with_log(Log::upload_offset).ok()?, partition.last_stable_offset(), partition.high_watermark()];
        let mut backlog = known.filter(|known| known.offsets[0] == start).unwrap_or_default();
        if start >= end {
            return Some((Backlog { offsets, ..Backlog::default() }, None));
        } else if backlog.offsets != offsets {
            let [bytes, unstable] =
                replica.read_log(|log| [start, stable].map(|offset| log.bytes_from(offset))).await.ok()?;
            backlog = Backlog { offsets, bytes, stable_bytes: bytes.saturating_sub(unstable), ..backlog };
        }
        if known.is_none() {
            // A new leader has only the timestamp. Without it, daily restarts would put the upload off for ever.
            let first = when_cached(|| partition.list_batches(start..start + 1, false)).await.unwrap_or_default();
            backlog.since_ms = first.first().map(|batch| batch.header.max_timestamp);
        }
        let since_ms = *backlog.since_ms.insert(backlog.since_ms.map_or(now_ms, |since_ms| since_ms.min(now_ms)));
        let is_old = now_ms.saturating_sub(since_ms) >= self.config.upload_ms.min(settings.wait_ms_max);
        // During a restore, a short log may consist of the placeholder for slices that are about to be added.
        let is_urgent = (is_old || self.status.lock().lacks_space && backlog.bytes >= 1 << 20)
            && !self.controller.image().restore().is_loading();
        let is_due = is_urgent || backlog.bytes >= settings.slice_bytes.into();
        backlog.due_since = is_due.then(|| backlog.due_since.unwrap_or_else(Instant::now));
        let bytes = backlog.stable_bytes.min(settings.slice_bytes.into()) as u32;
        Some((backlog, (is_due && bytes > 0).then_some(Work::Upload { bytes })))
    }

    /// Takes the work whose last turn lies furthest back.
    fn take_next(&self) -> Option<(Arc<Partition>, usize, Work)> {
        let (mut all, now) = (self.led.lock(), Instant::now());
        let due = all.values_mut().filter(|led| !led.is_busy).filter_map(|led| {
            let kinds = [0, 1].into_iter().filter(|kind| led.next[*kind].is_some() && led.turns[*kind].0 <= now);
            Some((kinds.min_by_key(|kind| led.turns[*kind].0)?, led))
        });
        let (kind, led) = due.min_by_key(|(kind, led)| led.turns[*kind].0)?;
        led.is_busy = true;
        Some((led.partition.clone(), kind, led.next[kind]?))
    }

    async fn take_turn(&self, partition: Arc<Partition>, kind: usize, work: Work, jobs: &Runner) {
        let done = self.perform(&partition, work).await;
        jobs.count_step(PARTITIONS_JOB, !matches!(done, Ok(()) | Err(TieringError::Changing)));
        let failure = if let Err(TieringError::Other(cause)) = &done { Some(cause.clone()) } else { None };
        if failure.is_none() {
            self.note([Activity::Upload, Activity::Deletion][kind], &done);
        }
        if let Some(led) = self.led.lock().get_mut(&partition.key()) {
            let ticks = if done.is_ok() { 0 } else { (2 * led.turns[kind].1).clamp(1, PAUSE_TICKS_MAX) };
            // A listing costs as much as an upload, and neither of these two is urgent.
            let is_costly =
                matches!(work, Work::Rebuild | Work::Sweep { .. }) && !matches!(done, Err(TieringError::Changing));
            let usual: Duration = self.tick() * ticks;
            let pause = if is_costly { (usual * ticks).min(self.config.delete_delay).max(usual) } else { usual };
            (led.turns[kind], led.failure, led.next, led.is_busy) =
                ((Instant::now() + pause, ticks), failure, [None; 2], false);
            if let (Work::Sweep { period }, Ok(())) = (work, &done) {
                led.swept_period = period;
            }
        }
        self.plan(&partition).await;
    }

    async fn perform(&self, partition: &Arc<Partition>, work: Work) -> Result {
        let epoch = Some(partition.role()).filter(|role| role.leads()).ok_or(TieringError::Changing)?.epoch();
        match work {
            Work::Rebuild => self.rebuild(partition).await,
            Work::Upload { bytes } => self.upload(partition, epoch, bytes).await,
            Work::Retire { end } => Ok(partition
                .change_manifest(ManifestChange::Retire { end, at_ms: self.clock.wall_ms() }, epoch)
                .await?),
            Work::DeleteRetired => self.delete_retired(partition, epoch).await,
            Work::Sweep { period: _ } => self.sweep(partition, epoch).await,
        }
    }
}
