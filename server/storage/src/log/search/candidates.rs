//! What an index answers: the offsets at which wanted records may be.

use std::ops::Range;

#[derive(Debug, Clone, Default)]
pub(crate) struct Candidates {
    /// The offsets that the answer covers. No batch reaches across their end.
    pub known: Range<i64>,
    /// They are sorted by their starts, and may begin or end within a batch.
    pub runs: Vec<Range<i64>>,
}

impl Candidates {
    /// Joins the runs that touch.
    pub fn new(known: Range<i64>, runs: impl IntoIterator<Item = Range<i64>>) -> Self {
        let mut runs = Vec::from_iter(runs);
        runs.sort_unstable_by_key(|run| run.start);
        runs.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            earlier.end = earlier.end.max(if touches { later.end } else { 0 });
            touches
        });
        Self { known, runs }
    }

    pub fn all(known: Range<i64>) -> Self {
        Self::new(known.clone(), [known])
    }

    /// Returns the first run from an offset on.
    pub fn next(&self, from: i64) -> Option<Range<i64>> {
        self.runs.get(self.runs.partition_point(|run| run.end <= from)).map(|run| run.start.max(from)..run.end)
    }

    pub fn rules_out(&self, offset: i64) -> bool {
        self.known.contains(&offset) && self.next(offset).is_none_or(|run| run.start > offset)
    }
}
