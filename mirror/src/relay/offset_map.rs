//! Translates source offsets of one partition into target offsets.
//!
//! A translation is never too high: a consumer that continues there may read records again, but it skips none.

use serde::{Deserialize, Serialize};

/// The number of spans that are kept per partition.
const SPANS_MAX: usize = 256;

/// Records that have consecutive offsets both at the source and at the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub source: i64,
    pub target: i64,
    pub count: i64,
}

impl Span {
    pub fn source_end(self) -> i64 {
        self.source.saturating_add(self.count)
    }

    pub fn target_end(self) -> i64 {
        self.target.saturating_add(self.count)
    }

    /// Appends this span to a list, joining it with the last one if it continues that one on both sides.
    pub fn append_to(self, spans: &mut Vec<Self>) {
        match spans.last_mut() {
            Some(last) if last.source_end() == self.source && last.target_end() == self.target => {
                last.count += self.count;
            }
            _ => spans.push(self),
        }
    }
}

/// Spans in ascending order. Recent ones are complete, and older ones are thinned out.
#[derive(Debug, Clone, Default)]
pub(crate) struct OffsetMap {
    spans: Vec<Span>,
}

impl OffsetMap {
    /// Adds the newest span. It replaces the spans that it overlaps or precedes on either side.
    pub fn push(&mut self, span: Span) {
        while self.spans.pop_if(|last| last.source_end() > span.source || last.target_end() > span.target).is_some() {}
        span.append_to(&mut self.spans);
        if self.spans.len() > SPANS_MAX {
            // Dropping a span makes a consumer read again what lies between its neighbours. That costs least where it
            // is small compared with the backlog which the consumer has to read anyway.
            let cost = |index: usize| {
                let (before, after) = (self.spans[index - 1].source_end(), self.spans[index + 1].source);
                after.saturating_sub(before) as f64 / span.source_end().saturating_sub(after) as f64
            };
            let cheapest = (1..SPANS_MAX).min_by(|one, other| cost(*one).total_cmp(&cost(*other)));
            self.spans.remove(cheapest.unwrap_or(1));
        }
    }

    /// Returns the target offset at which a consumer continues, or `None` if `offset` precedes all known records.
    pub fn translate(&self, offset: i64) -> Option<i64> {
        let span = self.spans[..self.spans.partition_point(|span| span.source <= offset)].last()?;
        Some(span.target.saturating_add(offset.saturating_sub(span.source).min(span.count)))
    }

    /// Returns the (source, target) offsets of records after the source offset `after`: the first and the last record
    /// of each span if they are more than `distance` from the previous pair, and always the newest record.
    pub fn samples(&self, mut after: Option<i64>, distance: i64) -> Vec<(i64, i64)> {
        let newest = self.spans.last().map(|span| span.source_end() - 1);
        let ends = |span: &Span| [(span.source, span.target), (span.source_end() - 1, span.target_end() - 1)];
        let mut samples = Vec::new();
        for (source, target) in self.spans.iter().flat_map(ends) {
            let distance = if Some(source) == newest { 0 } else { distance };
            if after.is_none_or(|after| source.saturating_sub(after) > distance) {
                samples.push((source, target));
                after = Some(source);
            }
        }
        samples
    }

    pub fn spans(&self) -> &[Span] {
        &self.spans
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map_of(spans: impl IntoIterator<Item = (i64, i64, i64)>) -> OffsetMap {
        let mut map = OffsetMap::default();
        spans.into_iter().for_each(|(source, target, count)| map.push(Span { source, target, count }));
        map
    }

    #[test]
    fn offsets_are_exact_inside_a_span_and_never_beyond_it() {
        let map = map_of([(10, 0, 5), (20, 6, 1)]);
        let translated = [9, 10, 14, 17, 20, 99].map(|offset| map.translate(offset));
        assert_eq!(translated, [None, Some(0), Some(4), Some(5), Some(6), Some(7)]);
    }

    #[test]
    fn a_rewind_on_either_side_discards_what_it_invalidates() {
        assert_eq!(map_of([(0, 0, 10), (10, 11, 10), (0, 22, 5)]).translate(15), Some(27));
        assert_eq!(map_of([(0, 50, 10), (10, 0, 10)]).translate(5), None);
    }

    #[test]
    fn thinning_never_skips_a_record_and_keeps_rereads_small() {
        let map = map_of((0..2000).map(|index| (index * 10, index * 11, 10)));
        assert_eq!(map.spans().len(), SPANS_MAX);
        for offset in 0..20_000 {
            let reread = offset + offset / 10 - map.translate(offset).unwrap();
            assert!((0..=(20_000 - offset) / 10).contains(&reread), "{offset}: {reread}");
        }
    }

    #[test]
    fn samples_keep_their_distance_and_end_with_the_newest_record() {
        let map = map_of([(0, 0, 10), (10, 11, 200), (210, 212, 2)]);
        assert_eq!(map.samples(None, 100), [(0, 0), (209, 210), (211, 213)]);
        assert_eq!(map.samples(Some(209), 0), [(210, 212), (211, 213)]);
        assert_eq!(map.samples(Some(211), 0), []);
    }
}
