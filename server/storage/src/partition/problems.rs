//! Collects what `cluster status` shows about the partitions of this broker.

use std::time::Duration;

use tidemark_system::memory;
use tidemark_wire::{
    broker::{BrokerProblem, days, kind},
    edge::EDGE_TOPIC,
    lifetime,
    mqtt::DEFAULT_TOPIC,
    own_topics::MQTT_SESSIONS,
};

use super::partitions::Partitions;
use crate::metadata::topic_config::ValueSource;

const DISK_FULL: &str = "the disk is nearly full, so the broker rejects records of busy topics";
const NO_INODES: &str = "the disk has no free inodes, so the broker rejects records as soon as it needs a new file; delete files \
                         that other programs have left there";
const LET_HISTORY_GO: &str = "`tidemark cluster config set tidemark.disk.full=auto` lets old records make room if they are \
                              MQTT's or the core has them, and nobody has chosen their retention";
/// A disk that refuses records sooner is a problem, once its growth has been seen for `OBSERVED_MIN`.
const FILLING_WITHIN: Duration = Duration::from_secs(7 * 86_400);
const OBSERVED_MIN: Duration = Duration::from_secs(3600);

const DAMAGED: &str = "records on its disk are damaged, and it does not serve them; its log names them";

/// A slower sync is a problem until the next one, or until the disk has rested for `SLOW_SYNC_SHOWN`.
const SLOW_SYNC: Duration = Duration::from_secs(2);
const SLOW_SYNC_SHOWN: Duration = Duration::from_secs(15);

fn describe_memory() -> String {
    let [used, limit] = [memory::used_bytes(), memory::Limit::of_process().0].map(|bytes| bytes >> 20);
    format!(
        "the broker uses {used} of its {limit} MiB of memory, so it refuses new clients, subscriptions, producers and \
         offsets, and slows down the others; disconnect clients, delete unused groups, sessions, retained messages or volatile \
         topics, keep Kafka producers open instead of starting one for each record, or give the broker more memory"
    )
}

impl Partitions {
    /// Returns what an operator should know.
    pub fn problems(&self) -> Vec<BrokerProblem> {
        let now = self.clock.read();
        let problems = [
            (kind::CLOCK, now.is_behind().then(|| self.describe_wrong_clock(now))),
            (kind::DISK, self.describe_full_disk()),
            (kind::DISK_FILLING, self.describe_filling()),
            (kind::SLOW_DISK, self.describe_slow_disk(SLOW_SYNC)),
            (kind::MEMORY, memory::is_exhausted().then(describe_memory)),
            (kind::DAMAGE, (self.storage.damage_count() > 0).then(|| DAMAGED.to_owned())),
            (kind::EXPIRED_RECORDS, self.describe_expired_arrivals()),
            (kind::MISSING_PARTITIONS, self.describe_missing(None)),
        ];
        let problem =
            |(kind, message): (&str, Option<String>)| Some(BrokerProblem { kind: kind.to_owned(), message: message? });
        problems.into_iter().filter_map(problem).collect()
    }

    fn describe_full_disk(&self) -> Option<String> {
        let full = self.storage.lacks_space().then(|| format!("{DISK_FULL}; {}", self.advice_for_space()));
        full.or_else(|| self.free_space().lacks_inodes().then(|| NO_INODES.to_owned()))
    }

    fn advice_for_space(&self) -> String {
        let other = if self.awaits_choice() { format!(", or {LET_HISTORY_GO}") } else { String::new() };
        format!("free up space or shorten the retention{other}")
    }

    /// Whether a cluster from an earlier release has history that could give way, if its operator allowed that.
    fn awaits_choice(&self) -> bool {
        let image = self.set_aside.image.load();
        let rule = image.default_of(&lifetime::DISK_FULL, self.config.node_id, &self.config.broker_defaults);
        let has_history =
            [DEFAULT_TOPIC, MQTT_SESSIONS.name, EDGE_TOPIC].iter().any(|name| image.topic(name).is_some());
        has_history && rule.source == ValueSource::Default && rule.text != lifetime::DISK_FULL.built_in
    }

    fn describe_filling(&self) -> Option<String> {
        let forecast = self.forecast_of_refusal().filter(|_| !self.free_space().was_low())?;
        (forecast.full_in < FILLING_WITHIN && forecast.observed >= OBSERVED_MIN).then(|| {
            let days = days(forecast.full_in.as_secs());
            format!(
                "the disk will be full in {days}, and the broker will then reject records; {}",
                self.advice_for_space()
            )
        })
    }

    /// Returns what an operator may want to know about the disk, although it is no problem.
    #[doc(hidden)]
    pub fn notes(&self) -> Vec<String> {
        let deleted = Some(self.deleted_early()).filter(|records| *records > 0).map(|records| {
            format!(
                "the disk is too small for the retention, so {records} records have been deleted early since the start"
            )
        });
        let advice =
            self.awaits_choice().then(|| format!("a full disk will make the broker reject records; {LET_HISTORY_GO}"));
        deleted.into_iter().chain(advice).collect()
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

    /// Whether an append has been running for longer than `limit`. Only a process that expects stalls knows that.
    #[doc(hidden)]
    pub fn has_hanging_write(&self, limit: Duration) -> bool {
        self.storage.disk_watch().pending_append() > limit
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
