//! The options and the result of a comparison.

use std::ops::Range;

use crate::history::Gap;

/// The options of a comparison.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VerifyOptions {
    /// Whether the target may have deleted or compacted records that the source keeps. By default, that is a difference.
    pub allows_shorter_history: bool,
}

/// The first place where a copy differs from its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The copy.
    pub topic: String,
    /// The partition, or `None` if the difference concerns the whole topic.
    pub partition: Option<i32>,
    /// The offset, or `None` if the difference concerns the whole partition.
    pub offset: Option<i64>,
    /// What is different.
    pub what: String,
}

/// The result of a comparison.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VerifyReport {
    /// The number of topics that were compared.
    pub topics: usize,
    /// The number of partitions that were compared.
    pub partitions: usize,
    /// The number of offsets that both sides have.
    pub offsets: i64,
    /// The number of offsets that are not copied yet.
    pub to_come: i64,
    /// The first difference of each partition that has one.
    pub differences: Vec<Difference>,
    /// The offsets that the source deleted before they were copied, by copy and partition. These are not differences.
    pub gaps: Vec<(String, i32, Gap)>,
}

/// Why records are on only one side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The source has them, and the mirror has not copied them yet.
    NotCopiedYet,
    /// The source has them, and the target has deleted them.
    DeletedAtTarget,
    /// The copy has them, and the source has deleted them.
    DeletedAtSource,
    /// The source has them, and relay mode began after them because of `latest`, `seek` or `adopt`.
    BeforeStartAtSource,
    /// The copy had them before relay mode began, or before its last `seek`.
    BeforeStartInCopy,
    /// The copy had them before its source began again.
    BeforeBreak,
}

impl Cause {
    /// Whether it is the source that has the records.
    pub fn is_at_source(self) -> bool {
        matches!(self, Self::NotCopiedYet | Self::DeletedAtTarget | Self::BeforeStartAtSource)
    }
}

/// Records that were not compared, because only one side has them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OneSided {
    /// The copy.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Their offsets on the side that has them.
    pub offsets: Range<i64>,
    /// Why the other side lacks them.
    pub cause: Cause,
}

/// A [`VerifyReport`] with the records that only one side has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Verification {
    /// The figures, the differences and the gaps.
    pub report: VerifyReport,
    /// The records that only one side has for a known cause. Any others are differences.
    pub one_sided: Vec<OneSided>,
}

impl Verification {
    pub(crate) fn add_difference(&mut self, topic: &str, partition: Option<i32>, offset: Option<i64>, what: &str) {
        self.report.differences.push(Difference { topic: topic.to_owned(), partition, offset, what: what.to_owned() });
    }

    pub(crate) fn add_one_sided(&mut self, topic: &str, partition: i32, offsets: Range<i64>, cause: Cause) {
        if !offsets.is_empty() {
            self.report.to_come += if cause == Cause::NotCopiedYet { offsets.end - offsets.start } else { 0 };
            self.one_sided.push(OneSided { topic: topic.to_owned(), partition, offsets, cause });
        }
    }

    /// Adds a gap. One that both the comparison and the mirror have found is listed once.
    pub(crate) fn add_gap(&mut self, topic: &str, partition: i32, gap: Gap) {
        let mut of_partition = self.report.gaps.iter_mut().filter(|known| known.0 == topic && known.1 == partition);
        match of_partition.find(|(.., known)| known.from < gap.to && gap.from < known.to) {
            Some((.., known)) => (known.from, known.to) = (known.from.min(gap.from), known.to.max(gap.to)),
            None => self.report.gaps.push((topic.to_owned(), partition, gap)),
        }
    }

    /// Makes a difference of the records that the target has deleted, in each partition that has no other.
    pub(super) fn refuse_shorter_history(&mut self) {
        for OneSided { topic, partition, offsets, cause } in self.one_sided.clone() {
            let mut known = self.report.differences.iter();
            if cause == Cause::DeletedAtTarget
                && !known.any(|one| one.topic == topic && one.partition == Some(partition))
            {
                let what = "the target has deleted records that the source still has";
                self.add_difference(&topic, Some(partition), Some(offsets.start), what);
            }
        }
    }
}
