//! Counts the records that a deletion or a change of settings affects. It uses only Kafka's requests.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{
    Admin,
    admin::{ConfigEntry, ConfigResource, ListedOffset, OffsetSpec},
    wire::amount::Amount,
};
use tokio::time::timeout;

use crate::{
    error::{Result, refused},
    topic::{ByPartition, sizes},
};

/// Kafka's timestamp that asks ListOffsets for the first offset on the broker's disk.
const LOCAL_START: OffsetSpec = OffsetSpec::Timestamp(-4);
/// A count must not hold up its command for long.
const WAIT: Duration = Duration::from_secs(10);
/// The ages may need the store, and are left out after this time.
const AGES_WAIT: Duration = Duration::from_secs(3);

/// How a topic loses records. The default loses none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// `retention.ms`, if it acts.
    pub ms: Option<i64>,
    /// `retention.bytes`, if it acts.
    pub bytes: Option<i64>,
    /// Whether the records go that only the store has.
    pub drops_tiered: bool,
    /// If compaction removes the older values of each key: `min.compaction.lag.ms`.
    pub compacts_after_ms: Option<i64>,
    /// `tidemark.hold.bytes`, if unmirrored records beyond it are dropped.
    pub hold_bytes: Option<i64>,
    /// Whether the other limits wait for a mirror.
    pub is_held: bool,
}

impl Limits {
    /// The settings that [`Self::of`] reads.
    pub const KEYS: [&str; 9] = [
        "cleanup.policy",
        "min.compaction.lag.ms",
        "retention.ms",
        "retention.bytes",
        "remote.log.delete.on.disable",
        "remote.storage.enable",
        "tidemark.hold.bytes",
        "tidemark.hold.full",
        "tidemark.hold.until.mirrored",
    ];

    /// Returns the limits that keep this much of each partition.
    pub fn of_size(bytes: i64) -> Self {
        Self { bytes: Some(bytes), ..Self::default() }
    }

    /// Reads the limits from a topic's settings.
    pub fn of(settings: &[ConfigEntry]) -> Self {
        let value = |name: &str| {
            settings
                .iter()
                .find(|entry| entry.name == name)
                .and_then(|entry| entry.value.as_deref())
                .unwrap_or_default()
                .trim()
        };
        let is_on = |name| value(name).eq_ignore_ascii_case("true");
        let policy = value("cleanup.policy");
        let limit = |name| value(name).parse().ok().filter(|limit| *limit >= 0 && policy.contains("delete"));
        let is_held = is_on("tidemark.hold.until.mirrored");
        let drops = is_held && value("tidemark.hold.full") == "drop-oldest" && !is_on("remote.storage.enable");
        Self {
            ms: limit("retention.ms"),
            bytes: limit("retention.bytes"),
            drops_tiered: is_on("remote.log.delete.on.disable") && !is_on("remote.storage.enable"),
            compacts_after_ms: policy.contains("compact").then(|| value("min.compaction.lag.ms").parse().unwrap_or(0)),
            hold_bytes: limit("tidemark.hold.bytes").filter(|_| drops),
            is_held,
        }
    }

    /// Returns those of these limits that are tighter than the former ones. The end of a hold lets all of them act.
    #[must_use]
    pub fn beyond(self, former: Self) -> Self {
        let former = if former.is_held && !self.is_held { Self::default() } else { former };
        let tighter = |new: Option<i64>, old: Option<i64>| new.filter(|new| old.is_none_or(|old| *new < old));
        Self {
            ms: tighter(self.ms, former.ms),
            bytes: tighter(self.bytes, former.bytes),
            drops_tiered: self.drops_tiered && !former.drops_tiered,
            compacts_after_ms: tighter(self.compacts_after_ms, former.compacts_after_ms),
            hold_bytes: tighter(self.hold_bytes, former.hold_bytes),
            is_held: false,
        }
    }
}

/// Returns the settings of topics by name.
pub async fn settings_of(admin: &Admin, topics: &[String]) -> Result<BTreeMap<String, Vec<ConfigEntry>>> {
    let mut all = BTreeMap::new();
    for some in topics.chunks(crate::REPORTS_AT_ONCE) {
        let resources = Vec::from_iter(some.iter().cloned().map(ConfigResource::Topic));
        for (name, entries) in admin.describe_configs(&resources).await? {
            all.insert(name, entries?);
        }
    }
    Ok(all)
}

/// Counts all records of a topic.
pub async fn records_of(admin: &Admin, topic: &str) -> Result<Amount> {
    records_beyond(admin, topic, Limits::of_size(0), 0).await
}

/// Counts the records of a topic that lie beyond the limits of retention. For a size, the number is an estimate.
pub async fn records_beyond(admin: &Admin, topic: &str, limits: Limits, now_ms: i64) -> Result<Amount> {
    let described = crate::only(admin.describe_topics(&[topic]).await?)?;
    let offline = || refused(format!("a partition of {topic} does not answer"), "`tidemark cluster status` shows why");
    if described.partitions.iter().any(|one| one.leader.is_none()) {
        return Err(offline());
    }
    if admin.topics_being_restored().await?.iter().any(|name| name == topic) {
        return Err(refused(format!("a restore is filling {topic}"), "it is closed until then"));
    }
    let partitions = described.partitions.len();
    let list = |spec: Option<OffsetSpec>, wait| async move {
        let Some(spec) = spec else { return Ok(Vec::new()) };
        let questions = Vec::from_iter((0..partitions as i32).map(|index| (topic, index, spec)));
        let listed = timeout(wait, admin.list_offsets(&questions)).await.map_err(|_| offline())?;
        listed.into_iter().map(|(.., listed)| Ok(listed?)).collect::<Result<Vec<ListedOffset>>>()
    };
    let kept_from_ms = limits.ms.map(|ms| now_ms.saturating_sub(ms).max(0));
    let starts = list(Some(OffsetSpec::Earliest), WAIT).await?;
    let ends = list(Some(OffsetSpec::Latest), WAIT).await?;
    let young = list(kept_from_ms.map(OffsetSpec::Timestamp), WAIT).await?;
    let local = list((limits.drops_tiered || limits.bytes > Some(0)).then_some(LOCAL_START), WAIT).await?;
    let sizes = if limits.bytes > Some(0) { sizes(admin, Some(&described)).await } else { ByPartition::new() };
    let first = list(Some(OffsetSpec::Timestamp(0)), AGES_WAIT).await.unwrap_or_default();
    let newest = list((!first.is_empty()).then_some(OffsetSpec::MaxTimestamp), AGES_WAIT).await.unwrap_or_default();
    let amount = |index: usize| {
        let end = ends.get(index)?.offset?;
        let start = starts.get(index)?.offset?;
        let by_time = young.get(index).map(|listed| listed.offset.unwrap_or(end));
        let local_start = local.get(index).and_then(|listed| listed.offset);
        let size = sizes.get(&(topic.to_owned(), index as i32)).copied().unwrap_or(0).max(1);
        let records_per_byte = (end - local_start.unwrap_or(start)) as f64 / size as f64;
        let by_size = limits.bytes.map(|bytes| end.saturating_sub((bytes as f64 * records_per_byte) as i64));
        let kept_from = by_time.max(by_size).max(local_start.filter(|_| limits.drops_tiered))?;
        let time = |all: &[ListedOffset]| all.get(index)?.timestamp_ms;
        let newest_ms =
            if kept_from >= end { time(&newest) } else { kept_from_ms.filter(|_| by_time == Some(kept_from)) };
        Some(Amount {
            records: kept_from - start,
            oldest_ms: time(&first).unwrap_or(0),
            newest_ms: newest_ms.unwrap_or(0),
        })
    };
    Ok((0..partitions).filter_map(amount).sum())
}
