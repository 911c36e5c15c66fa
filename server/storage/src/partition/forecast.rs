//! Estimates when the disk will be full, from the growth of the last 12 to 24 hours.
//!
//! A partition grows at its rate until its retention ends that. Everything else on the disk goes on as it did.

use std::{collections::BTreeMap, time::Duration};

use tidemark_system::Mutex;
use tokio::time::Instant;

use super::{Partition, Partitions, ScanCache};
use crate::raft::ReplicaKey;

/// A sample is taken this often, and the last two are kept.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(12 * 3600);
/// A shorter time says nothing about the next days.
const OBSERVED_MIN: Duration = Duration::from_secs(60);
/// A disk that lasts longer counts as never full.
const HORIZON_S: f64 = 1000.0 * 86_400.0;

/// When the disk will be full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Forecast {
    /// The time until only the reserve is free.
    pub full_in: Duration,
    /// The time from which the rates are.
    pub observed: Duration,
}

#[derive(Debug)]
struct Sample {
    at: Instant,
    /// What each partition had appended, unless that is nothing.
    appended: BTreeMap<ReplicaKey, u64>,
    /// The used bytes of the disk that do not belong to a partition with a [`Growth`].
    other_bytes: u64,
    /// Whether it is not the sample of the start.
    is_settled: bool,
}

/// The older sample and the newer one.
#[derive(Debug, Default)]
pub(super) struct Samples(Mutex<Vec<Sample>>, ScanCache<Forecasts>);

/// The forecast for all partitions, and that for those whose history does not give way.
type Forecasts = [Option<Forecast>; 2];

#[derive(Debug, Clone, Copy)]
struct Growth {
    bytes_per_second: f64,
    /// The bytes that retention still allows.
    bytes_max: f64,
}

/// Returns the seconds after which these have grown by `bytes` together.
fn seconds_until(bytes: f64, growths: &[Growth]) -> Option<f64> {
    let is_reached =
        |seconds: f64| growths.iter().map(|one| one.bytes_max.min(one.bytes_per_second * seconds)).sum::<f64>() > bytes;
    let (mut early, mut late) = (0.0, Some(HORIZON_S).filter(|end| is_reached(*end))?);
    while late - early > 1.0 {
        let middle = f64::midpoint(early, late);
        *if is_reached(middle) { &mut late } else { &mut early } = middle;
    }
    Some(early)
}

impl Partition {
    /// Whether the partition keeps on the disk all that it appends, until retention deletes it.
    fn grows_as_written(&self) -> bool {
        let settings = self.settings.load();
        !settings.volatile && !settings.compacted && settings.tier.is_none()
    }

    fn appended_bytes(&self) -> u64 {
        self.replica.with_log(|log| log.appended_bytes()).unwrap_or(0)
    }

    fn growth(&self, bytes_per_second: f64) -> Growth {
        let log = self.settings.load().log;
        let limit = |value: i64| (log.deletes && value >= 0).then_some(value as f64);
        let by_time = limit(log.retention_ms).map(|ms| bytes_per_second * ms / 1000.0);
        let kept = by_time.into_iter().chain(limit(log.retention_bytes)).fold(f64::INFINITY, f64::min);
        // A segment is deleted only when all of it has expired.
        let segment = f64::from(log.segment_bytes).min(bytes_per_second * log.segment_ms as f64 / 1000.0);
        Growth { bytes_per_second, bytes_max: (kept + segment - self.size_bytes() as f64).max(0.0) }
    }
}

impl Partitions {
    fn sample(&self) -> Sample {
        let growing = Vec::from_iter(self.all().into_iter().filter(|one| one.grows_as_written()));
        let appended = growing.iter().map(|one| (one.key(), one.appended_bytes())).filter(|(_, bytes)| *bytes > 0);
        let used = self.storage.space().map_or(0, |(total, free)| total.saturating_sub(free));
        let own = growing.iter().map(|one| one.size_bytes()).sum::<u64>() + self.set_aside.bytes();
        Sample {
            at: Instant::now(),
            appended: appended.collect(),
            other_bytes: used.saturating_sub(own),
            is_settled: false,
        }
    }

    /// Takes a sample if the last one is old.
    pub(super) fn keep_samples(&self) {
        let mut samples = self.samples.0.lock();
        if samples.last().is_none_or(|last| last.at.elapsed() >= SAMPLE_INTERVAL) {
            let is_settled = !samples.is_empty();
            samples.push(Sample { is_settled, ..self.sample() });
        }
        if samples.len() > 2 {
            samples.remove(0);
        }
    }

    /// Returns the time until the disk is full. Once history has begun to give way, that is the time until records are
    /// refused.
    #[doc(hidden)]
    pub fn disk_full_in(&self) -> Option<Duration> {
        Some(self.forecasts()[usize::from(self.deleted_early() > 0)]?.full_in)
    }

    /// Returns when the disk will refuse records, although all history has given way that may.
    pub(super) fn forecast_of_refusal(&self) -> Option<Forecast> {
        self.forecasts()[1]
    }

    fn forecasts(&self) -> Forecasts {
        let scan = || {
            let now = self.sample();
            let all = [self.forecast(&now, |_| true), self.forecast(&now, |partition| !partition.gives_way())];
            Ok::<_, std::convert::Infallible>((all, self.free_space().free_bytes() / 100))
        };
        let Ok(all) = self.scan_if_changed(&self.samples.1, &self.set_aside.image.load_full(), scan);
        all
    }

    /// Returns `None` if the disk does not fill up. Only the partitions for which `counts` is true grow.
    fn forecast(&self, now: &Sample, counts: impl Fn(&Partition) -> bool) -> Option<Forecast> {
        let samples = self.samples.0.lock();
        let first = samples.first()?;
        let observed = Some(now.at - first.at).filter(|observed| *observed >= OBSERVED_MIN)?;
        let rate = |before: u64, now: u64| now.saturating_sub(before) as f64 / observed.as_secs_f64();
        let growth_of = |(key, appended): (&ReplicaKey, &u64)| {
            let partition = self.get(key.0, key.1).filter(|partition| counts(partition))?;
            Some(partition.growth(rate(first.appended.get(key).copied().unwrap_or(0), *appended)))
        };
        let mut growths = Vec::from_iter(now.appended.iter().filter_map(growth_of));
        // The journal grows after a start, so the rest counts only from a later sample on.
        if first.is_settled {
            growths
                .push(Growth { bytes_per_second: rate(first.other_bytes, now.other_bytes), bytes_max: f64::INFINITY });
        }
        let space = self.free_space();
        let left = space.free_bytes().saturating_add(self.set_aside.bytes()).saturating_sub(space.reserve_bytes);
        Some(Forecast { full_in: Duration::from_secs_f64(seconds_until(left as f64, &growths)?), observed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_grows_only_until_its_retention_ends_that() {
        let growth = |bytes_per_second, bytes_max| Growth { bytes_per_second, bytes_max };
        let seconds = |growths: &[Growth]| seconds_until(10_000.0, growths).map(|seconds| (seconds / 10.0).round());
        assert_eq!(seconds(&[growth(10.0, f64::INFINITY)]), Some(100.0));
        assert_eq!(seconds(&[growth(10.0, 9000.0)]), None);
        assert_eq!(seconds(&[growth(10.0, 4000.0), growth(1.0, f64::INFINITY)]), Some(600.0));
        assert_eq!(seconds(&[]), None);
    }
}
