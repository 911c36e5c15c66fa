//! Decides which of the ranges that brokers have set aside make up one partition.
//!
//! The replicas of a deleted topic stop at different moments. As in an election, the most up-to-date log among enough of
//! them has every committed record, and what a deposed leader has appended does not count.

use std::{collections::BTreeSet, ops::Range};

use tidemark_client::wire::{
    amount::Amount,
    undo::{Replicas, SetAsideRange},
};

/// Offsets that one broker can serve.
#[derive(Debug, Clone)]
pub(super) struct Readable {
    pub broker: i32,
    pub number: i64,
    pub offsets: Range<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Ranges {
    pub readable: Vec<Readable>,
    /// All offsets that were set aside, whether or not they are still there.
    removed: Vec<Range<i64>>,
    ages: Amount,
    /// Whether no committed record can lie beyond these.
    pub knows_end: bool,
}

/// Sorts ranges, and joins those that touch.
fn merged(ranges: impl Iterator<Item = Range<i64>>) -> Vec<Range<i64>> {
    let mut all = Vec::from_iter(ranges);
    all.sort_by_key(|range| range.start);
    let mut joined = Vec::<Range<i64>>::new();
    for range in all {
        match joined.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => joined.push(range),
        }
    }
    joined
}

impl Ranges {
    /// `replicas` is `None` unless the topic was deleted.
    pub fn choose(ranges: &[(i32, SetAsideRange)], replicas: Option<&Replicas>) -> Self {
        let is_member = |broker: &i32| replicas.is_some_and(|replicas| replicas.brokers.contains(broker));
        let logs = || ranges.iter().filter(|(broker, range)| range.is_replica && is_member(broker));
        let answered = BTreeSet::from_iter(logs().map(|(broker, _)| broker)).len();
        let knows_end = replicas.is_none_or(|replicas| answered >= replicas.enough as usize);
        let last_epoch = logs().map(|(_, range)| range.last_epoch).max().filter(|_| knows_end);
        let log_start = logs().map(|(_, range)| range.start).max().unwrap_or(0);
        let mut chosen =
            Self { knows_end, ages: ranges.iter().map(|(_, range)| range.amount).sum(), ..Self::default() };
        for (broker, range) in ranges.iter().filter(|(broker, range)| !range.is_replica || is_member(broker)) {
            let start = if range.is_replica { log_start } else { range.start };
            let end = if Some(range.last_epoch) == last_epoch { range.end } else { range.committed_end };
            chosen.removed.push(start..end.max(start));
            chosen.readable.push(Readable {
                broker: *broker,
                number: range.number,
                offsets: start..end.min(range.kept_end),
            });
        }
        chosen.readable.retain(|one| !one.offsets.is_empty());
        chosen.removed = merged(chosen.removed.into_iter());
        chosen
    }

    /// Returns the log start offset and the end offset.
    pub fn bounds(&self) -> Option<Range<i64>> {
        Some(self.removed.first()?.start..self.removed.last()?.end)
    }

    pub fn kept(&self) -> Vec<Range<i64>> {
        merged(self.readable.iter().map(|one| one.offsets.clone()))
    }

    pub fn amount(&self) -> Amount {
        Amount { records: self.kept().iter().map(|range| range.end - range.start).sum(), ..self.ages }
    }

    /// Returns the offsets from `first` on that no broker has any more.
    pub fn missing_from(&self, first: i64) -> Vec<Range<i64>> {
        let kept = self.kept();
        let mut missing = Vec::new();
        for removed in &self.removed {
            let mut start = removed.start.max(first);
            for range in kept.iter().filter(|range| removed.contains(&range.start)) {
                missing.push(start..range.start);
                start = start.max(range.end);
            }
            missing.push(start..removed.end);
        }
        missing.retain(|range| !range.is_empty());
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(last_epoch: i32, committed_end: i64, end: i64) -> SetAsideRange {
        SetAsideRange {
            start: 50,
            end,
            kept_end: end,
            committed_end,
            is_replica: true,
            last_epoch,
            ..Default::default()
        }
    }

    fn choose(ranges: &[(i32, SetAsideRange)]) -> Ranges {
        Ranges::choose(ranges, Some(&Replicas { brokers: vec![1, 2, 3], enough: 2 }))
    }

    #[test]
    fn a_deposed_leader_adds_nothing_and_a_follower_adds_what_it_has() {
        let chosen = choose(&[(1, replica(4, 80, 200)), (2, replica(5, 90, 100)), (4, replica(9, 0, 300))]);
        assert_eq!(Vec::from_iter(chosen.readable.iter().map(|one| one.offsets.clone())), [50..80, 50..100]);
        assert!(chosen.knows_end);
        let alone = choose(&[(1, replica(4, 80, 200)), (1, replica(4, 80, 200))]);
        assert_eq!((alone.knows_end, alone.bounds()), (false, Some(50..80)));
    }

    #[test]
    fn only_what_was_set_aside_can_be_missing() {
        let expired = SetAsideRange { start: 10, end: 40, kept_end: 20, committed_end: 40, ..Default::default() };
        let emptied = SetAsideRange { kept_end: 50, ..replica(5, 100, 100) };
        let chosen = choose(&[(3, expired), (1, emptied), (2, replica(5, 90, 90))]);
        assert_eq!(chosen.missing_from(0), [20..40, 90..100]);
        assert_eq!(chosen.missing_from(30), [30..40, 90..100]);
        assert_eq!((chosen.amount().records, chosen.bounds()), (50, Some(10..100)));
    }
}
