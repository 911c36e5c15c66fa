//! The settings of the data directory and of topics.

use super::setting::{BrokerSetting, for_topics, setting};
use crate::metadata::topic_config::{
    ConfigKind::{Boolean, Double, Int, List, Long},
    Constraint::{Min, OneOf, Range},
};

/// The data directory and the work on it.
#[rustfmt::skip]
pub(super) const STORAGE: &[BrokerSetting] = &[
    setting("log.dirs", List, None, "The data directory. There is exactly one.").flag("--data DIR").shown("`log.dir`"),
    setting("log.dir", List, Some("tidemark-data"), "The data directory, if `log.dirs` is not set."),
    setting("tidemark.disk.reserve.bytes", Long, Some("67108864"),
        "With less free space than this, the broker refuses writes and continues to serve reads. Quiet topics, those \
         with high priority and Tidemark's own may use [a part of it](small-disks.md#the-order).")
        .valid(Min(0)).shown("64 MiB, or a 16th of a smaller disk"),
    setting("tidemark.checkpoint.bytes", Long, Some("67108864"),
        "The bytes written between two checkpoints. A start replays about this much, or up to eight times as much if thousands of partitions were written to.")
        .valid(Min(0)).shown("64 MiB, or up to a 48th of a smaller disk"),
    setting("tidemark.journal.bypass.bytes", Long, Some("262144"),
        "The size from which a batch is written only to its segment, and not to the journal too. Smaller batches \
         count together if they arrive during one sync. That halves the bytes written and costs a second sync, and the \
         journal cannot repair these batches. It needs feature level 1.")
        .valid(Min(1)),
    setting("tidemark.sync.interval.ms", Int, Some("0"),
        "Above 0, a single broker acknowledges records before it syncs them, and [syncs at this interval](small-disks.md#wear). \
         A power cut then loses the acknowledged records of up to this time.")
        .valid(Range(0, 3_600_000)).added_later(),
    setting("tidemark.scrub.interval.ms", Long, Some("302400000"),
        "The time in which the broker reads all closed segments once to find damaged bytes (at most 32 MiB/s).")
        .valid(Min(0)),
    setting("log.retention.check.interval.ms", Long, Some("300000"),
        "How often the broker looks for segments that may be deleted."),
    setting("log.cleaner.enable", Boolean, Some("true"), "Whether topics with cleanup.policy=compact are compacted."),
    setting("log.cleaner.backoff.ms", Long, Some("15000"),
        "How long compaction pauses when there is nothing to compact.")
        .dynamic(),
    setting("log.cleaner.dedupe.buffer.size", Long, Some("134217728"),
        "The memory for the keys of a partition while it is compacted.")
        .dynamic().shown("a sixteenth of the memory, at most 128 MiB"),
    setting("log.cleaner.io.max.bytes.per.second", Double, Some("1.7976931348623157E308"),
        "How many bytes compaction reads and writes in a second at most.")
        .shown("no limit").dynamic(),
    setting("producer.id.expiration.ms", Int, Some("86400000"),
        "How long a partition remembers an inactive producer.")
        .dynamic(),
];

/// The creation and deletion of topics.
#[rustfmt::skip]
pub(super) const TOPICS: &[BrokerSetting] = &[
    setting("num.partitions", Int, Some("1"), "The number of partitions of a topic that is created without a number."),
    setting("default.replication.factor", Int, Some("1"),
        "The number of replicas of a topic that is created without a number. Unless this is set, the topics of the \
         [edge link](edge.md#clusters) get up to three."),
    setting("auto.create.topics.enable", Boolean, Some("true"),
        "Whether a write to an unknown topic creates the topic."),
    setting("delete.topic.enable", Boolean, Some("true"), "Whether clients may delete topics."),
    setting("tidemark.undo.ms", Long, Some("86400000"),
        "How long a deleted topic, and what a shortened retention has removed, can be [restored](retention.md#undo-a-deletion). \
         With 0, nothing is set aside. It needs feature level 3.")
        .valid(Min(0)).dynamic().added_later(),
    setting("tidemark.partitions.max", Long, Some("50000"),
        "The number of partitions of all topics together. Each broker's limit of open files also limits its \
         partitions.")
        .valid(Min(0)),
];

/// The values that topics inherit. The row of a topic setting has its type, its default and its description.
#[rustfmt::skip]
pub(super) const TOPIC_DEFAULTS: &[BrokerSetting] = &[
    for_topics("compression.gzip.level"),
    for_topics("compression.type"),
    for_topics("compression.zstd.level"),
    for_topics("delete.retention.ms"),
    for_topics("max.compaction.lag.ms"),
    for_topics("min.cleanable.dirty.ratio"),
    for_topics("min.compaction.lag.ms"),
    for_topics("cleanup.policy"),
    for_topics("flush.messages"),
    for_topics("flush.ms").without_default(),
    for_topics("index.interval.bytes"),
    for_topics("message.timestamp.after.max.ms"),
    for_topics("message.timestamp.before.max.ms"),
    for_topics("message.timestamp.type"),
    for_topics("retention.bytes"),
    for_topics("retention.ms").without_default(),
    for_topics("segment.ms").without_default(),
    for_topics("segment.bytes"),
    for_topics("max.decompressed.message.bytes").added_later(),
    for_topics("max.message.bytes"),
    for_topics("min.insync.replicas"),
    for_topics("tidemark.disk.full").valid(OneOf(&["auto", "refuse"]))
        .shown("`auto`, or `refuse` in a cluster that began below level 3").added_later(),
    setting("log.retention.minutes", Int, None,
        "Default of retention.ms for topics in minutes, if `log.retention.ms` is not set."),
    setting("log.retention.hours", Int, Some("168"),
        "Default of retention.ms for topics in hours, if neither `log.retention.ms` nor `log.retention.minutes` is \
         set."),
    setting("log.roll.hours", Int, Some("168"),
        "Default of segment.ms for topics in hours, if `log.roll.ms` is not set."),
];
