//! What `cluster status`, `store status`, the console and the metrics show about the store.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::atomic::Ordering::Relaxed,
    time::Duration,
};

use tidemark_messages::store_upkeep::UnknownRecords;
use tidemark_wire::{
    amount::rough_span,
    tiering::{DescribeStoreResponse, TieredTopic},
};
use tokio::time::Instant;

use super::{
    Tiering,
    tiering::{Result, TieringError},
};
use crate::{log::Log, metadata::Format, metrics::Registry, partition::Partition};

/// An upload that has been due for this many ticks is a problem, even if no request has failed.
const OVERDUE_TICKS: u32 = 300;
/// The growth of the logs is measured over this many ticks.
const SAMPLES_MAX: usize = 600;
const PARTITIONS_SHOWN_MAX: usize = 5;

const NOT_ADOPTED: &str = "this cluster was restored or copied, or another one has used its store, so it deletes none of \
                           the older objects there; once the other is gone for good, run `tidemark store adopt`, which also names the records that only the store has";

/// The kinds of work whose last failure is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Check,
    Upload,
    Cluster,
    LocalRetention,
    Deletion,
    Point,
}

impl Activity {
    fn consequence(self) -> &'static str {
        match self {
            Self::Check | Self::Cluster => "the store cannot be used",
            Self::Upload => "uploads to the store fail",
            Self::LocalRetention => "uploaded records stay on the disk, because their slices cannot be checked",
            Self::Deletion => "old objects cannot be deleted from the store",
            Self::Point => "no recovery point can be written",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Status {
    failures: BTreeMap<Activity, String>,
    /// The size of all logs at recent times.
    sizes: VecDeque<(Instant, u64)>,
    /// The bytes that records can still take on the disk.
    free_bytes: Option<u64>,
    pub lacks_space: bool,
    pub point_ms: i64,
    /// What belongs to no topic of this cluster, as the controller has last found it.
    pub unknown: Vec<UnknownRecords>,
    /// The earlier generations whose recovery points are known to be gone.
    pub without_points: Vec<u64>,
}

impl Status {
    /// Returns the seconds until the disk is full, if the logs are growing.
    fn seconds_left(&self) -> Option<u64> {
        // Local retention has ended when the logs were smallest, and an idle time before that says nothing.
        let (first, last) = (self.sizes.iter().rev().min_by_key(|(_, bytes)| *bytes)?, self.sizes.back()?);
        let (grown, seconds) = (last.1 - first.1, (last.0 - first.0).as_secs_f64());
        (grown > 0).then_some((self.free_bytes? as f64 * seconds / grown as f64) as u64)
    }
}

fn size(bytes: u64) -> String {
    let (unit, name) =
        [(1 << 30, "GiB"), (1 << 20, "MiB")].into_iter().find(|(unit, _)| bytes >= *unit).unwrap_or((1 << 10, "KiB"));
    format!("{:.1} {name}", bytes as f64 / unit as f64)
}

fn time(seconds: u64) -> String {
    rough_span(i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1000))
}

fn stored_bytes(partition: &Partition) -> u64 {
    let sum = |log: &Log| log.manifest().above(log.log_start_offset()).iter().map(|slice| slice.object_bytes()).sum();
    partition.replica().with_log(sum).unwrap_or(0)
}

impl Tiering {
    /// Measures how fast the disk fills up, and gives up what is also in the store before it is full.
    pub(super) async fn watch_disk(&self) {
        let (dir, lacks_space) = (self.partitions.log_dir(), self.cache.lacks_space());
        {
            let mut status = self.status.lock();
            if status.sizes.len() == SAMPLES_MAX {
                status.sizes.pop_front();
            }
            status.sizes.push_back((Instant::now(), dir.partitions.iter().map(|one| one.size_bytes).sum()));
            let usable = u64::try_from(dir.usable_bytes).ok();
            status.free_bytes =
                usable.map(|bytes| (bytes + self.cache.bytes()).saturating_sub(self.storage.reserve_bytes()));
            status.lacks_space = lacks_space;
        }
        self.cache.trim(lacks_space).await;
        if lacks_space && self.cache.lacks_space() {
            self.partitions.retention_applied.notify_one();
        }
    }

    /// Records the result of an attempt, and logs the beginning and the end of a failure.
    pub(super) fn note(&self, activity: Activity, result: &Result) {
        let failures = &mut self.status.lock().failures;
        match result {
            Ok(()) if failures.remove(&activity).is_some() => {
                tracing::info!(?activity, "a failure of the store has ended")
            }
            Ok(()) | Err(TieringError::Changing) => {}
            Err(error) if failures.insert(activity, error.to_string()).is_none() => {
                tracing::warn!(%error, "{}", activity.consequence())
            }
            Err(_) => {}
        }
    }

    pub(super) fn is_failing(&self, activity: Activity) -> bool {
        self.status.lock().failures.contains_key(&activity)
    }

    /// Records the time up to which the recovery points are complete, or why the next one is missing.
    pub fn note_recovery_point(&self, result: std::result::Result<i64, String>) {
        let noted = result.map(|time_ms| self.status.lock().point_ms = time_ms);
        self.note(Activity::Point, &noted.map_err(TieringError::Other));
    }

    /// Returns the bytes that no slice has, and for how long the first upload has been due.
    fn waiting(&self) -> (u64, Duration) {
        let led = self.led.lock();
        let first = led.values().filter_map(|led| led.backlog.due_since).min();
        (led.values().map(|led| led.backlog.bytes).sum(), first.map_or(Duration::ZERO, |since| since.elapsed()))
    }

    /// Returns what does not work, in sentences.
    #[doc(hidden)]
    pub fn problems(&self) -> Vec<String> {
        let (image, mut failures) = (self.controller.image(), self.status.lock().failures.clone());
        // An outage fails every activity, and one cause is enough.
        let stopped =
            failures.pop_first().map(|(activity, cause)| (activity, format!("{}: {cause}", activity.consequence())));
        let (bytes, overdue) = self.waiting();
        let mut problems = Vec::from_iter(stopped.iter().map(|(_, problem)| problem.clone()));
        problems
            .extend(failures.get(&Activity::Point).map(|cause| format!("{}: {cause}", Activity::Point.consequence())));
        if overdue >= self.tick() * OVERDUE_TICKS || stopped.is_some_and(|(activity, _)| activity <= Activity::Cluster)
        {
            let outlook = match self.status.lock().seconds_left() {
                Some(0) => "the disk is full".to_owned(),
                Some(seconds) => format!("at the present rate, the disk is full in {}", time(seconds)),
                None => "the logs are not growing at present".to_owned(),
            };
            let late = if overdue.as_secs() < 2 {
                String::new()
            } else {
                format!(", which is {} overdue", time(overdue.as_secs()))
            };
            problems.push(format!("{} wait on the disk for their upload{late}; {outlook}", size(bytes)));
        }
        problems.extend(self.partition_problems());
        problems
            .extend(self.cache.failure().map(|cause| format!("old records cannot be read from the store: {cause}")));
        // In a folder that is not mounted, intact objects look missing too.
        if !self.is_failing(Activity::Check) {
            problems.extend(self.damage_problems());
        }
        problems.extend(self.unknown_problem());
        if !image.allows(Format::Tiering, 0) {
            problems.push("the store is not used below feature level 2; run `tidemark cluster upgrade`".to_owned());
        }
        problems.extend(
            (self.is_controller() && !image.remote().generations.foreign().is_empty()).then(|| NOT_ADOPTED.to_owned()),
        );
        problems
    }

    fn partition_problems(&self) -> Vec<String> {
        let all = self.led.lock();
        let problems = all.iter().filter_map(|(key, led)| {
            let is_overdue = led.backlog.due_since.is_some_and(|since| since.elapsed() >= self.tick() * OVERDUE_TICKS);
            let problem = match &led.failure {
                Some(cause) => format!("cannot use the store: {cause}"),
                None if is_overdue && led.backlog.stable_bytes == 0 => {
                    format!(
                        "is not uploaded, because a transaction is open at offset {}; `tidemark txn list` shows the transactions",
                        led.backlog.offsets[1]
                    )
                }
                None if led.partition.misses_compaction() => {
                    "is tiered and therefore not compacted; set its cleanup.policy=delete".to_owned()
                }
                None => return None,
            };
            Some(format!("partition {} {problem}", self.name_of(*key)))
        });
        problems.take(PARTITIONS_SHOWN_MAX).collect()
    }

    #[doc(hidden)]
    pub fn describe(&self) -> DescribeStoreResponse {
        let (image, mut topics) = (self.controller.image(), BTreeMap::<&str, TieredTopic>::new());
        for ((topic_id, _), led) in &*self.led.lock() {
            let Some(name) = image.topic_by_id(*topic_id).map(|topic| &topic.name) else { continue };
            let sums =
                topics.entry(name).or_insert_with(|| TieredTopic { name: name.clone(), ..TieredTopic::default() });
            sums.stored_bytes += stored_bytes(&led.partition) as i64;
            sums.local_bytes += led.partition.size_bytes() as i64;
            sums.waiting_bytes += led.backlog.bytes as i64;
        }
        let (generations, point_ms) = (&image.remote().generations, self.status.lock().point_ms);
        DescribeStoreResponse {
            error_code: 0,
            url: self.store.url(),
            generation: generations.current as i64,
            earlier_generations: generations.foreign().iter().map(|generation| *generation as i64).collect(),
            topics: topics.into_values().collect(),
            cache_bytes: self.cache.bytes() as i64,
            point_ms,
            problems: self.problems(),
        }
    }

    /// Updates the metrics.
    #[doc(hidden)]
    pub fn sample(&self, registry: &Registry) {
        let (waiting, overdue) = self.waiting();
        let stored: u64 = self.led.lock().values().map(|led| stored_bytes(&led.partition)).sum();
        let (seconds_left, point_ms) =
            Some(self.status.lock()).map_or((None, 0), |status| (status.seconds_left(), status.point_ms));
        for (name, help, value) in [
            ("tidemark_store_bytes", "bytes in the store of the partitions that this broker leads", stored as i64),
            ("tidemark_store_waiting_bytes", "bytes of these partitions that are not uploaded yet", waiting as i64),
            (
                "tidemark_store_overdue_seconds",
                "time for which the oldest upload has been due",
                overdue.as_secs() as i64,
            ),
            (
                "tidemark_store_disk_full_seconds",
                "time until the logs fill the disk, or -1",
                seconds_left.map_or(-1, |left| left.min(1 << 40) as i64),
            ),
            ("tidemark_store_cache_bytes", "bytes of downloaded records", self.cache.bytes() as i64),
            (
                "tidemark_store_recovery_point_seconds",
                "time since 1970 of this broker's last recovery point",
                point_ms / 1000,
            ),
        ] {
            registry.gauge(name, help, &[]).set(value);
        }
        for (name, help, total) in [
            ("tidemark_store_uploaded_bytes_total", "bytes of slices written to the store", &self.uploaded_bytes),
            (
                "tidemark_store_downloaded_bytes_total",
                "bytes of slices read from the store",
                &self.cache.downloaded_bytes,
            ),
        ] {
            registry.counter(name, help, &[]).raise_to(total.load(Relaxed));
        }
    }
}
