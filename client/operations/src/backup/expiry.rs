//! Decides which backups `--keep` retires, and counts the records that only these have.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use serde_json::{Value, json};
use tidemark_client::wire::own_topics::is_state;
use tidemark_query::time;
use uuid::Uuid;

use super::{
    Manifest,
    manifest::{Partition, uuid},
};

/// The sentences name this many topics, and count the others.
const NAMED_MAX: usize = 20;

/// Ranges of offsets by the id of a topic and a partition.
type Offsets = BTreeMap<(Uuid, i32), Vec<Range<i64>>>;

/// What one topic loses.
struct Loss {
    /// The number of offsets. Markers and compaction leave some of them without a record.
    records: i64,
    /// This is `None` if a manifest has no timestamps.
    oldest_ms: Option<i64>,
    newest_ms: i64,
}

/// The effect of `--keep`. It is shown the backups from the newest to the oldest.
#[derive(Default)]
pub struct Expiry {
    /// How many more backups are kept.
    left: usize,
    /// What the backups so far have.
    covered: Offsets,
    /// What a kept backup could not read, and no newer one has.
    lacking: Offsets,
    /// Whether the newest backup that knows a topic's name lacks the topic, because a restore was filling it.
    is_awaited: BTreeMap<String, bool>,
    /// The files of the backups so far. A partition that is copied anew gets others.
    files: BTreeSet<u64>,
    /// Whether the last backup so far is only planned. It has no files yet, and will continue those of the next.
    is_last_planned: bool,
    /// By topic, the offsets whose records the backups that go and those that stay have copied separately.
    uncompared: BTreeMap<String, i64>,
    /// The oldest backup with such records. A newer copy of them may be damaged, so it stays with all later backups.
    held: Option<u32>,
    /// The backups that go, in descending order.
    pub(super) retired: Vec<u32>,
    /// Those of them whose manifest is missing or damaged.
    unread: Vec<u32>,
    losses: BTreeMap<String, Loss>,
}

/// Returns the parts of `ranges` that lie outside of `others`.
fn without(ranges: &[Range<i64>], others: &[Range<i64>]) -> Vec<Range<i64>> {
    let mut rest = ranges.to_vec();
    rest.retain(|range| !range.is_empty());
    for other in others {
        let parts =
            rest.iter().flat_map(|one| [one.start..one.end.min(other.start), one.start.max(other.end)..one.end]);
        rest = parts.filter(|part| !part.is_empty()).collect();
    }
    rest
}

impl Expiry {
    pub(super) fn new(keep: usize) -> Self {
        Self { left: keep, ..Self::default() }
    }

    /// Whether `older` has records that `newer` could not read.
    pub(super) fn fills_gap(older: &Manifest, newer: &Manifest) -> bool {
        let mut expiry = Self::new(1);
        expiry.add(newer);
        expiry.add(older);
        expiry.held.is_some()
    }

    pub(super) fn add(&mut self, manifest: &Manifest) {
        let mut is_needed = false;
        let has_files = manifest.partitions().any(|(.., partition)| !partition.files.is_empty());
        let is_continued = std::mem::replace(&mut self.is_last_planned, self.files.is_empty() && !has_files);
        for topic in &manifest.topics {
            is_needed |= self.is_awaited.insert(topic.name.clone(), false) == Some(true);
        }
        for name in manifest.being_restored.iter().filter(|_| self.left > 0) {
            self.is_awaited.entry(name.clone()).or_insert(true);
        }
        for (topic, index, partition) in manifest.partitions() {
            let key = (uuid(&topic.id), index);
            let covered = self.covered.entry(key).or_default();
            let all = partition.start..partition.end;
            let own = without(&[all], &partition.unreadable);
            let only_here = without(&own, covered);
            covered.extend_from_slice(&only_here);
            let shares_files =
                partition.files.iter().filter(|file| !self.files.insert(file.number)).count() > 0 || is_continued;
            let lacking = self.lacking.entry(key).or_default();
            if self.left > 0 {
                lacking.extend(without(&without(&partition.unreadable, covered), lacking));
                continue;
            }
            is_needed |= without(&own, lacking) != own;
            let recopied: i64 = without(&own, &only_here).iter().map(|offsets| offsets.end - offsets.start).sum();
            if recopied > 0 && !shares_files && !is_state(&topic.name) {
                *self.uncompared.entry(topic.name.clone()).or_default() += recopied;
            }
            for offsets in only_here.iter().filter(|_| !is_state(&topic.name)) {
                self.count(&topic.name, partition, offsets, manifest.time_ms);
            }
        }
        if self.left > 0 {
            self.left -= 1;
        } else if is_needed {
            self.hold(manifest.number);
        } else {
            self.retired.push(manifest.number);
        }
    }

    /// Adds a backup whose manifest cannot be read. It does not count as one of those to keep.
    pub(super) fn add_unread(&mut self, number: u32) {
        if self.left > 0 {
            return;
        }
        if self.lacking.values().any(|lacking| !lacking.is_empty()) {
            self.hold(number);
        } else {
            self.retired.push(number);
            self.unread.push(number);
        }
    }

    fn hold(&mut self, number: u32) {
        self.held = Some(number);
        self.retired.clear();
        self.unread.clear();
        self.losses.clear();
        self.uncompared.clear();
    }

    fn count(&mut self, topic: &str, partition: &Partition, offsets: &Range<i64>, backup_ms: i64) {
        let (oldest_ms, newest_ms) = partition.periods.bounds(offsets).unzip();
        let loss = self.losses.entry(topic.to_owned()).or_insert(Loss { records: 0, oldest_ms, newest_ms: 0 });
        loss.records = loss.records.saturating_add(offsets.end - offsets.start);
        loss.oldest_ms = loss.oldest_ms.min(oldest_ms);
        loss.newest_ms = loss.newest_ms.max(newest_ms.unwrap_or(backup_ms));
    }

    /// Describes the effect with a verb such as `deletes`. There is no sentence if all backups are within the limit.
    pub fn sentences(&self, verb: &str) -> Vec<String> {
        let mut sentences = Vec::from_iter(self.held.map(|number| {
            format!("backup {number} and all later ones stay despite --keep, because they may have records which newer ones lack")
        }));
        let backups = match self.retired[..] {
            [] => return sentences,
            [only] => format!("backup {only}"),
            [last, .., first] => format!("backups {first} to {last}"),
        };
        let mut text = format!("--keep {verb} {backups}");
        if !self.losses.is_empty() {
            text += ", and so the last backup of these records:";
        } else if self.unread.is_empty() && self.uncompared.is_empty() {
            text += ", whose offsets are all in the remaining backups";
        }
        for (topic, Loss { records, oldest_ms, newest_ms }) in self.losses.iter().take(NAMED_MAX) {
            let since = oldest_ms.map_or("before".to_owned(), |ms| format!("between {} and", time::format(ms)));
            text += &format!("\n  up to {records} of topic {topic}, from {since} {}", time::format(*newest_ms));
        }
        if self.losses.len() > NAMED_MAX {
            let records = self.losses.values().skip(NAMED_MAX).map(|loss| loss.records).fold(0, i64::saturating_add);
            text += &format!("\n  up to {records} of {} more topics", self.losses.len() - NAMED_MAX);
        }
        sentences.push(text);
        for (topic, offsets) in self.uncompared.iter().take(NAMED_MAX) {
            sentences.push(format!(
                "warning: {offsets} offsets of topic {topic} were copied anew since, so the remaining backups may have other records there, as after compaction or a start from an older disk image"
            ));
        }
        for number in &self.unread {
            sentences
                .push(format!("the records of backup {number} are not counted, because its manifest cannot be read"));
        }
        sentences
    }

    /// Returns the effect for scripts.
    pub fn summary(&self) -> Value {
        let topics = self.losses.iter().map(|(name, loss)| {
            json!({"topic": name, "records": loss.records, "oldest_ms": loss.oldest_ms, "newest_ms": loss.newest_ms})
        });
        json!({
            "deletes": Vec::from_iter(self.retired.iter().rev()), "uncounted": self.unread, "held": self.held,
            "topics": Vec::from_iter(topics),
        })
    }
}
