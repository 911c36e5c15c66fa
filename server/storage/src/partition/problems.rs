//! Collects what `cluster status` shows about the partitions of this broker.

use std::time::Duration;

use tidemark_wire::broker::{BrokerProblem, kind};

use super::partitions::Partitions;

const DISK_FULL: &str =
    "the disk is nearly full, so the broker rejects records; free up space or shorten the retention";

const DAMAGED: &str = "records on its disk are damaged, and it does not serve them; its log names them";

/// A slower sync is a problem until the next one, or until the disk has rested for `SLOW_SYNC_SHOWN`.
const SLOW_SYNC: Duration = Duration::from_secs(2);
const SLOW_SYNC_SHOWN: Duration = Duration::from_secs(15);

impl Partitions {
    /// Returns what an operator should know.
    pub fn problems(&self) -> Vec<BrokerProblem> {
        let now = self.clock.read();
        let problems = [
            (kind::CLOCK, now.is_behind().then(|| self.describe_wrong_clock(now))),
            (kind::DISK, self.storage.lacks_space().then(|| DISK_FULL.to_owned())),
            (kind::SLOW_DISK, self.describe_slow_disk(SLOW_SYNC)),
            (kind::DAMAGE, (self.storage.damage_count() > 0).then(|| DAMAGED.to_owned())),
            (kind::EXPIRED_RECORDS, self.describe_expired_arrivals()),
            (kind::MISSING_PARTITIONS, self.describe_missing(None)),
        ];
        let problem =
            |(kind, message): (&str, Option<String>)| Some(BrokerProblem { kind: kind.to_owned(), message: message? });
        problems.into_iter().filter_map(problem).collect()
    }

    /// Describes a disk whose syncs take longer than `limit`.
    #[doc(hidden)]
    pub fn describe_slow_disk(&self, limit: Duration) -> Option<String> {
        let disk = self.storage.disk_watch();
        let delay = Some(disk.delay()).filter(|delay| *delay > limit && disk.rest() < SLOW_SYNC_SHOWN)?;
        let what =
            if disk.pending() >= delay { "has not finished a sync for" } else { "finished its last sync only after" };
        Some(format!(
            "the disk of {} {what} {:.1} s; look at the device and at what else uses it",
            self.storage.dir().display(),
            delay.as_secs_f64()
        ))
    }

    /// Returns the free bytes of the disk that clients cannot use.
    #[doc(hidden)]
    pub fn reserve_bytes(&self) -> u64 {
        self.storage.reserve_bytes()
    }

    /// Returns whether the machine's clock is known to be behind.
    pub fn is_clock_behind(&self) -> bool {
        self.clock.read().is_behind()
    }

    /// Describes the partitions of one topic, or of all, that this broker could not create.
    pub fn describe_missing(&self, topic: Option<&str>) -> Option<String> {
        let mut missing = self.missing();
        missing.retain(|own| topic.is_none_or(|name| own.name == name));
        let (first, broker) = (&missing.first()?.name, self.config.node_id);
        Some(format!(
            "{} partitions, for example of the topic {first}, are in the metadata, but broker {broker} could not create \
             their files; free up disk space or file descriptors, and the broker tries again",
            missing.len()
        ))
    }
}
