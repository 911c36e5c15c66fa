//! Collects what `cluster status` shows about the partitions of this broker.

use tidemark_wire::broker::{BrokerProblem, kind};

use super::partitions::Partitions;

const DISK_FULL: &str =
    "the disk is nearly full, so the broker rejects records; free up space or shorten the retention";

const DAMAGED: &str = "records on its disk are damaged, and it does not serve them; its log names them";

impl Partitions {
    /// Returns what an operator should know.
    pub fn problems(&self) -> Vec<BrokerProblem> {
        let now = self.clock.read();
        let problems = [
            (kind::CLOCK, now.is_behind().then(|| self.describe_wrong_clock(now))),
            (kind::DISK, self.storage.lacks_space().then(|| DISK_FULL.to_owned())),
            (kind::DAMAGE, (self.storage.damage_count() > 0).then(|| DAMAGED.to_owned())),
            (kind::EXPIRED_RECORDS, self.describe_expired_arrivals()),
            (kind::MISSING_PARTITIONS, self.describe_missing(None)),
        ];
        let problem =
            |(kind, message): (&str, Option<String>)| Some(BrokerProblem { kind: kind.to_owned(), message: message? });
        problems.into_iter().filter_map(problem).collect()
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
