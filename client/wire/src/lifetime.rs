//! The settings that decide how long a record lives, and which of two values keeps more. The controller, the mirror and the
//! commands all choose by this table. `broker_files` compares the files of brokers.

use std::collections::BTreeSet;

/// Which values of a setting keep more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    /// A higher number does, and a negative one sets no limit.
    Higher,
    /// This word does.
    Word(&'static str),
    /// A list with fewer items does.
    FewerItems,
    /// A list with more items does.
    MoreItems,
}

/// A broker setting that has one value in the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// Its name in a broker's file.
    pub key: &'static str,
    /// The topic setting for which it is the default.
    pub topic_key: Option<&'static str>,
    /// The value if nobody has chosen one.
    pub built_in: &'static str,
    /// The value in a cluster that has begun below level 3, if that is another.
    pub before_level_3: Option<&'static str>,
    /// Whether a return to the built-in value can delete what is stored already.
    pub guards_history: bool,
    /// Whether the value that keeps more also changes new records, so that one file must not decide it.
    pub needs_majority: bool,
    order: Order,
}

const fn rule(key: &'static str, built_in: &'static str, order: Order) -> Rule {
    Rule { key, topic_key: None, built_in, before_level_3: None, guards_history: false, needs_majority: false, order }
}

/// The age at which records expire.
pub const RETENTION_MS: Rule = rule("log.retention.ms", "604800000", Order::Higher).of("retention.ms").guarding();
/// The size of a partition from which records expire.
pub const RETENTION_BYTES: Rule = rule("log.retention.bytes", "-1", Order::Higher).of("retention.bytes").guarding();
/// Whether records expire, are compacted, or both.
pub const CLEANUP_POLICY: Rule =
    rule("log.cleanup.policy", "delete", Order::FewerItems).of("cleanup.policy").guarding();
/// Whose clock gives records their age.
pub const TIMESTAMP_TYPE: Rule = Rule {
    needs_majority: true,
    ..rule("log.message.timestamp.type", "CreateTime", Order::Word("LogAppendTime")).of("message.timestamp.type")
};
/// Whether anything is compacted.
pub const CLEANER: Rule = rule("log.cleaner.enable", "true", Order::Word("false"));
/// Whether clients may delete topics.
pub const TOPIC_DELETION: Rule = rule("delete.topic.enable", "true", Order::Word("false"));
/// How long the offsets of an empty group stay.
pub const OFFSETS_RETENTION: Rule = rule("offsets.retention.minutes", "10080", Order::Higher).guarding();
/// The patterns of the topics that are tiered.
pub const TIERED_TOPICS: Rule = rule("tidemark.remote.topics", "", Order::MoreItems);
/// How long an object outlives its records.
pub const DELETE_DELAY: Rule = rule("tidemark.remote.delete.delay.ms", "86400000", Order::Higher);
/// How long a deletion can be undone.
pub const UNDO_MS: Rule = rule("tidemark.undo.ms", "86400000", Order::Higher);
/// Whether a full disk may cost records whose retention nobody has chosen.
pub const DISK_FULL: Rule = Rule {
    before_level_3: Some("refuse"),
    ..rule("tidemark.disk.full", "auto", Order::Word("refuse")).of("tidemark.disk.full")
};

/// All these settings.
pub static RULES: &[Rule] = &[
    RETENTION_MS,
    RETENTION_BYTES,
    CLEANUP_POLICY,
    rule("log.cleaner.delete.retention.ms", "86400000", Order::Higher).of("delete.retention.ms").guarding(),
    rule("log.cleaner.min.compaction.lag.ms", "0", Order::Higher).of("min.compaction.lag.ms").guarding(),
    TIMESTAMP_TYPE,
    rule("log.local.retention.ms", "-2", Order::Higher).of("local.retention.ms"),
    rule("log.local.retention.bytes", "-2", Order::Higher).of("local.retention.bytes"),
    CLEANER,
    TOPIC_DELETION,
    OFFSETS_RETENTION,
    TIERED_TOPICS,
    DELETE_DELAY,
    UNDO_MS,
    DISK_FULL,
];

/// Returns the topic settings that must follow a topic's records into another cluster, each with its rule.
pub fn topic_rules() -> impl Iterator<Item = (&'static str, &'static Rule)> {
    RULES.iter().filter(|rule| rule.guards_history).filter_map(|rule| Some((rule.topic_key?, rule)))
}

fn items(list: &str) -> BTreeSet<&str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

impl Rule {
    const fn of(self, topic_key: &'static str) -> Self {
        Self { topic_key: Some(topic_key), ..self }
    }

    const fn guarding(self) -> Self {
        Self { guards_history: true, ..self }
    }

    /// Finds a rule by its name in a broker's file.
    pub fn find(key: &str) -> Option<&'static Self> {
        RULES.iter().find(|rule| rule.key == key)
    }

    /// Whether `value` keeps every record that `other` keeps.
    pub fn covers(&self, value: &str, other: &str) -> bool {
        let limit = |text: &str| text.trim().parse::<u64>().unwrap_or(u64::MAX);
        match self.order {
            Order::Higher => limit(value) >= limit(other),
            Order::Word(word) => value.trim().eq_ignore_ascii_case(word) || !other.trim().eq_ignore_ascii_case(word),
            Order::FewerItems => items(value).is_subset(&items(other)),
            Order::MoreItems => items(value).is_superset(&items(other)),
        }
    }

    /// Whether two values have the same effect.
    pub fn is_same(&self, value: &str, other: &str) -> bool {
        self.covers(value, other) && self.covers(other, value)
    }

    /// Returns the value that keeps whatever either keeps. For `compact` and `delete`, that is the empty policy.
    pub fn longer(&self, one: &str, other: &str) -> String {
        match self.order {
            _ if self.covers(one, other) => one.to_owned(),
            Order::Higher | Order::Word(_) => other.to_owned(),
            Order::FewerItems => Vec::from_iter(&items(one) & &items(other)).join(","),
            Order::MoreItems => Vec::from_iter(&items(one) | &items(other)).join(","),
        }
    }

    /// Returns the value that keeps whatever any of these keeps.
    pub fn longest<'a>(&self, values: impl IntoIterator<Item = &'a str>) -> Option<String> {
        values.into_iter().map(str::to_owned).reduce(|one, other| self.longer(&one, &other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longer_value_keeps_what_both_keep() {
        for (rule, one, other, longer) in [
            (RETENTION_MS, "900", "1000", "1000"),
            (RETENTION_MS, "9223372036854775807", "-1", "-1"),
            (CLEANUP_POLICY, "delete, compact", "compact", "compact"),
            (CLEANUP_POLICY, "delete", "compact", ""),
            (TOPIC_DELETION, "true", "FALSE", "FALSE"),
            (TIERED_TOPICS, "b", "a.*", "a.*,b"),
        ] {
            assert_eq!([rule.longer(one, other), rule.longer(other, one)], [longer; 2]);
            assert!(rule.covers(longer, one) && rule.covers(longer, other) && !rule.is_same(one, other));
        }
    }
}
