//! A set of times as a bounded list of ranges. It may grow to include more than was added.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The ranges are sorted, and do not touch.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Spans(pub Vec<Range<i64>>);

impl Spans {
    pub fn contains(&self, ms: i64) -> bool {
        self.0.get(self.0.partition_point(|span| span.end <= ms)).is_some_and(|span| span.start <= ms)
    }

    /// Beyond `count_max` ranges, the two nearest are joined.
    pub fn add(&mut self, new: Range<i64>, count_max: usize) {
        let all = &mut self.0;
        all.insert(all.partition_point(|span| span.start < new.start), new);
        while let Some((gap, at)) =
            all.array_windows().map(|[one, next]| next.start.saturating_sub(one.end)).zip(0..).min()
            && (gap <= 0 || all.len() > count_max)
        {
            let next = all.remove(at + 1);
            all[at].end = all[at].end.max(next.end);
        }
    }

    /// Removes the times before this one, and returns them.
    pub fn take_before(&mut self, ms: i64) -> Self {
        let before = self.0.iter().filter(|span| span.start < ms).map(|span| span.start..span.end.min(ms)).collect();
        self.0.retain(|span| span.end > ms);
        self.0.iter_mut().for_each(|span| span.start = span.start.max(ms));
        Self(before)
    }
}
