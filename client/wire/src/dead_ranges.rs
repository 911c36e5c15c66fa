//! Edits the dead records of a queue's partition, which are ascending ranges that do not overlap.

use std::ops::Range;

use crate::stored_queue::UnwrittenLetters as Dead;

fn len(offsets: &Range<i64>) -> i64 {
    offsets.end - offsets.start
}

/// Returns the number of records.
pub fn count<'a>(ranges: impl IntoIterator<Item = &'a Dead>) -> i64 {
    ranges.into_iter().map(|one| len(&one.offsets)).sum()
}

fn places(ranges: &[Dead], offsets: &Range<i64>) -> Range<usize> {
    let first = ranges.partition_point(|one| one.offsets.end <= offsets.start);
    let end = ranges.partition_point(|one| one.offsets.start < offsets.end);
    first..if offsets.is_empty() { first } else { end }
}

fn cut(one: &Dead, offsets: &Range<i64>) -> Dead {
    Dead { offsets: one.offsets.start.max(offsets.start)..one.offsets.end.min(offsets.end), ..*one }
}

/// Returns the parts that lie within some offsets.
pub fn within(ranges: &[Dead], offsets: Range<i64>) -> impl Iterator<Item = Dead> {
    ranges[places(ranges, &offsets)].iter().map(move |one| cut(one, &offsets))
}

/// Removes some offsets, and returns the parts that had them.
pub fn remove(ranges: &mut Vec<Dead>, offsets: Range<i64>) -> Vec<Dead> {
    let places = places(ranges, &offsets);
    if places.is_empty() {
        return Vec::new();
    }
    let before = cut(&ranges[places.start], &(i64::MIN..offsets.start));
    let after = cut(&ranges[places.end - 1], &(offsets.end..i64::MAX));
    let kept = [before, after].into_iter().filter(|one| !one.offsets.is_empty());
    ranges.splice(places, kept).map(|one| cut(&one, &offsets)).collect()
}

/// Adds records in the place of any others with their offsets.
pub fn insert(ranges: &mut Vec<Dead>, mut new: Dead) {
    if new.offsets.is_empty() {
        return;
    }
    remove(ranges, new.offsets.clone());
    let mut place = ranges.partition_point(|one| one.offsets.start < new.offsets.start);
    let joins = |one: &Dead, next: &Dead| {
        (one.offsets.end, one.attempts, one.cause) == (next.offsets.start, next.attempts, next.cause)
    };
    if ranges.get(place).is_some_and(|next| joins(&new, next)) {
        new.offsets.end = ranges.remove(place).offsets.end;
    }
    if place > 0 && joins(&ranges[place - 1], &new) {
        place -= 1;
        new.offsets.start = ranges.remove(place).offsets.start;
    }
    ranges.insert(place, new);
}

#[test]
fn the_ranges_agree_with_a_map_of_single_offsets() {
    let mut state = 1_u64;
    let mut below = |bound: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % bound
    };
    let (mut ranges, mut model) = (Vec::new(), std::collections::BTreeMap::new());
    for _ in 0..5000 {
        let start = below(60) as i64;
        let offsets = start..start + below(6) as i64;
        if below(2) == 0 {
            let cause = below(2) as u8;
            model.extend(offsets.clone().map(|offset| (offset, cause)));
            insert(&mut ranges, Dead { offsets, attempts: 1, cause });
        } else {
            let removed = model.extract_if(offsets.clone(), |_, _| true).count();
            assert_eq!(count(&remove(&mut ranges, offsets)), removed as i64);
        }
        let single = ranges.iter().flat_map(|one| one.offsets.clone().map(|offset| (offset, one.cause)));
        assert!(single.eq(model.clone()));
        assert!(ranges.windows(2).all(|two| two[0].offsets.end < two[1].offsets.start || two[0].cause != two[1].cause));
    }
}
