//! The settings of share groups: the broker's defaults and bounds, and the values in force for each group.

use std::{
    array,
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use tidemark_wire::{
    queue::{DEAD_LETTER_TOPIC, ORDERED_KEYS},
    queue_admin::{DELETED_AT, IMMEDIATE_RETRIES, PREFETCH_MAX, PROVISIONAL},
};

use super::DeletedAt;
use crate::{
    metadata::{
        ConfigOwner, Format, Image,
        topic_config::{GROUP_KEYS, ShareStart},
    },
    partition::OffsetSpec,
};

/// The broker's settings for share groups: `group.share.…`.
#[derive(Debug, Clone)]
pub struct ShareGroupConfig {
    /// The defaults for groups without overrides.
    pub usual: ShareNumbers,
    /// `min.…`: the lower bounds for a group's overrides.
    pub min: ShareNumbers,
    /// `max.…`: the upper bounds for a group's overrides.
    pub max: ShareNumbers,
    /// `max.size`: the most members of a group.
    pub group_size_max: usize,
    /// `max.share.sessions`.
    pub sessions_max: usize,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub creates_dead_letter_topics: bool,
}

/// The settings that have a default and bounds on the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareNumbers {
    /// A member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// The interval that members are told.
    pub heartbeat_interval_ms: i32,
    /// How long an acquired record stays locked.
    pub lock_ms: i32,
    /// How often a record is delivered at most.
    pub attempts_max: i32,
    /// The most records of a partition that are delivered and unfinished.
    pub locks_max: i32,
}

impl ShareNumbers {
    #[doc(hidden)]
    pub const NAMES: [&str; 5] = [
        "session.timeout.ms",
        "heartbeat.interval.ms",
        "record.lock.duration.ms",
        "delivery.count.limit",
        "partition.max.record.locks",
    ];

    #[doc(hidden)]
    pub fn of_values([session_timeout_ms, heartbeat_interval_ms, lock_ms, attempts_max, locks_max]: [i32; 5]) -> Self {
        Self { session_timeout_ms, heartbeat_interval_ms, lock_ms, attempts_max, locks_max }
    }

    fn values(self) -> [i32; 5] {
        [self.session_timeout_ms, self.heartbeat_interval_ms, self.lock_ms, self.attempts_max, self.locks_max]
    }
}

impl Default for ShareGroupConfig {
    fn default() -> Self {
        Self {
            usual: ShareNumbers::of_values([45_000, 5000, 30_000, 5, 2000]),
            min: ShareNumbers::of_values([45_000, 5000, 15_000, 2, 100]),
            max: ShareNumbers::of_values([60_000, 15_000, 60_000, 10, 4000]),
            group_size_max: 200,
            sessions_max: 2000,
            creates_dead_letter_topics: false,
        }
    }
}

/// The settings in force for one group.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct ShareSettings {
    pub numbers: ShareNumbers,
    /// `share.auto.offset.reset`, if the group has set it.
    pub start: Option<ShareStart>,
    pub read_committed: bool,
    pub may_renew: bool,
    pub orders_keys: bool,
    pub retry_delay_ms: f64,
    pub retry_multiplier: f64,
    pub retry_delay_max_ms: f64,
    pub age_max_ms: Option<i64>,
    pub dead_letter_topic: Option<String>,
    /// Whether the topic is set to the empty name. A missing setting may only mean that this broker's metadata is behind.
    pub gives_up_letters: bool,
    pub copies_records: bool,
    /// Whether the state lists the dead records that get no letter.
    pub lists_dead: bool,
    /// The number of failed attempts that no delay follows.
    pub immediate_retries: i16,
    /// The number of locked records that do not count against the limit of locks.
    pub prefetch_max: i64,
    pub deleted_at: DeletedAt,
    pub is_provisional: bool,
}

impl ShareSettings {
    /// A group's own numbers are clamped to this broker's bounds, which may differ from those under which they were set.
    pub fn resolve(own: &BTreeMap<String, String>, config: &ShareGroupConfig) -> Self {
        let default = |name: &str| GROUP_KEYS.iter().find(|key| key.name == name).map_or("", |key| key.default);
        let text = |name: &str| own.get(name).map_or_else(|| default(name), |value| value.trim());
        let number = |name: &str| text(name).parse::<f64>().unwrap_or_default();
        let bounded = |place: usize| {
            let value = own.get(&format!("share.{}", ShareNumbers::NAMES[place]));
            let [usual, min, max] = [config.usual, config.min, config.max].map(|numbers| numbers.values()[place]);
            value.and_then(|value| value.trim().parse::<i32>().ok()).map_or(usual, |value| value.min(max).max(min))
        };
        let gives_up_letters = own.get(DEAD_LETTER_TOPIC).is_some_and(|name| name.trim().is_empty());
        let has_own_limit = own.contains_key("share.partition.max.record.locks");
        Self {
            numbers: ShareNumbers::of_values(array::from_fn(bounded)),
            start: own.get("share.auto.offset.reset").and_then(|value| ShareStart::parse(value)),
            read_committed: text("share.isolation.level") == "read_committed",
            orders_keys: text(ORDERED_KEYS).eq_ignore_ascii_case("true"),
            may_renew: text("share.renew.acknowledge.enable").eq_ignore_ascii_case("true"),
            retry_delay_ms: number("tidemark.share.retry.delay.ms"),
            retry_multiplier: number("tidemark.share.retry.multiplier"),
            retry_delay_max_ms: number("tidemark.share.retry.delay.max.ms"),
            age_max_ms: Some(number("tidemark.share.record.age.max.ms") as i64).filter(|ms| *ms >= 0),
            dead_letter_topic: Some(text(DEAD_LETTER_TOPIC).to_owned()).filter(|name| !name.is_empty()),
            gives_up_letters,
            lists_dead: !gives_up_letters,
            immediate_retries: number(IMMEDIATE_RETRIES) as i16,
            prefetch_max: if has_own_limit { 0 } else { number(PREFETCH_MAX) as i64 },
            is_provisional: text(PROVISIONAL).eq_ignore_ascii_case("true"),
            deleted_at: DeletedAt::parse(text(DELETED_AT)),
            copies_records: text("errors.deadletterqueue.copy.record.enable").eq_ignore_ascii_case("true"),
        }
    }

    pub(crate) fn start_or_earliest(&self, now_ms: i64) -> OffsetSpec {
        self.start_or(ShareStart::Earliest, now_ms)
    }

    /// Returns where the group begins in a partition that it has not read. `default` applies if it has not chosen.
    pub fn start_or(&self, default: ShareStart, now_ms: i64) -> OffsetSpec {
        match self.start.unwrap_or(default) {
            ShareStart::Earliest => OffsetSpec::Earliest,
            ShareStart::Latest => OffsetSpec::Latest,
            ShareStart::Ago(ms) => OffsetSpec::Timestamp(now_ms.saturating_sub(ms).max(0)),
        }
    }

    /// Returns how long a record waits after this many failed attempts.
    pub fn delay_ms(&self, attempts: i16) -> u64 {
        if attempts <= self.immediate_retries {
            return 0;
        }
        let delayed = i32::from(attempts - self.immediate_retries).min(100);
        let grown = self.retry_delay_ms * self.retry_multiplier.powi(delayed - 1);
        grown.min(self.retry_delay_max_ms).max(self.retry_delay_ms) as u64
    }
}

/// The settings of all groups, whether they exist or not.
#[derive(Debug)]
pub(in crate::group) struct SettingsByGroup {
    usual: Arc<ShareSettings>,
    own: HashMap<String, Arc<ShareSettings>>,
}

impl SettingsByGroup {
    pub fn of(image: &Image, config: &ShareGroupConfig) -> Self {
        let resolve = |configs: &BTreeMap<String, String>| {
            let mut settings = ShareSettings::resolve(configs, config);
            settings.lists_dead &= image.allows(Format::ShareGroup, 1);
            Arc::new(settings)
        };
        let mut own = HashMap::new();
        for (owner, configs) in image.owner_configs() {
            if let ConfigOwner::Group(id) = owner {
                own.insert(id.clone(), resolve(configs));
            }
        }
        Self { usual: resolve(&BTreeMap::new()), own }
    }

    pub fn get(&self, group_id: &str) -> Arc<ShareSettings> {
        self.own.get(group_id).unwrap_or(&self.usual).clone()
    }
}
