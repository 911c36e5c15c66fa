//! The readings of counters, for `INCREASE`. A reading adds its rise since the one before it to its own window. After a
//! fall, the counter has begun again at zero, so the reading adds its whole value, unless that is negative.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::refusals::{History, KeptStart, LateReadings, Refusals};

/// Identifies a counter by its topic, its key, its group and its column.
pub(super) type CounterId = u64;
/// A time and a value. Readings of the same time are ordered by their values, so they show no reset.
pub(super) type Point = (i64, f64);

/// The memory of a counter besides its readings.
const COUNTER_BYTES: usize = 96;

/// Returns a sentence about the falls of counters.
#[doc(hidden)]
pub fn note_of_resets(count: u64) -> String {
    let times = if count == 1 { "once".to_owned() } else { format!("{count} times") };
    format!("a counter fell {times}, which INCREASE takes for a new start at zero")
}

/// The readings within one row. Routes store this, so its names must stay.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Counters {
    all: BTreeMap<CounterId, Series>,
    bytes: usize,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Series {
    /// They are sorted.
    points: Vec<Point>,
    /// Readings up to this time may have been dropped, where the counter only rose.
    thinned_until_ms: Option<i64>,
}

impl Counters {
    /// Keeps about `points_max` readings of each counter, and all around its resets. Returns false if the reading shows a
    /// reset among dropped ones.
    pub fn add(&mut self, id: CounterId, point: Point, points_max: usize) -> bool {
        let series = self.all.entry(id).or_default();
        let before = series.bytes();
        let is_exact = series.add(point, points_max);
        self.bytes = self.bytes + series.bytes() - before;
        is_exact
    }

    /// Returns each counter with the times of its first and its last reading.
    pub fn times(&self) -> impl Iterator<Item = (CounterId, [i64; 2])> {
        self.all.iter().filter_map(|(id, Series { points, .. })| Some((*id, [points.first()?.0, points.last()?.0])))
    }

    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.bytes
    }
}

impl Series {
    fn add(&mut self, point: Point, points_max: usize) -> bool {
        // The limit doubles for a counter that keeps falling, whose readings cannot be dropped.
        if self.points.len() == self.points.capacity().max(points_max) {
            self.thin();
        }
        let points = &mut self.points;
        let is_last = points.last().is_none_or(|last| *last <= point);
        let place = if is_last { points.len() } else { points.partition_point(|own| *own <= point) };
        points.insert(place, point);
        let is_among_dropped = self.thinned_until_ms.is_some_and(|until_ms| point.0 < until_ms);
        match points.get(place.wrapping_sub(1)..place + 2) {
            Some([before, _, after]) if is_among_dropped && before.1 <= after.1 => {
                (before.1..=after.1).contains(&point.1)
            }
            _ => true,
        }
    }

    /// Drops every second reading of the older ones that lie between two rises, which leaves the sum as it is.
    fn thin(&mut self) {
        let all = std::mem::take(&mut self.points);
        let older = all.len() * 3 / 4;
        let is_needless =
            |place: usize| place % 2 == 1 && place < older && all[place - 1..=place + 1].is_sorted_by_key(|own| own.1);
        self.points = (0..all.len()).filter(|place| !is_needless(*place)).map(|place| all[place]).collect();
        self.points.shrink_to_fit();
        self.points.reserve_exact(all.len().max(self.points.len() * 5 / 4) - self.points.len());
        self.thinned_until_ms = self.thinned_until_ms.max(Some(all[older].0));
    }

    fn bytes(&self) -> usize {
        if self.points.is_empty() { 0 } else { COUNTER_BYTES + self.points.capacity() * size_of::<Point>() }
    }
}

/// The last reading of each counter in the finished rows. Routes store this, so its names must stay.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LastReadings {
    /// Each has the time of the counter's first reading too.
    points: BTreeMap<CounterId, (Point, i64)>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    late: BTreeMap<CounterId, LateReadings>,
    /// Whether a counter that seems new may have had earlier readings.
    has_forgotten: bool,
    /// How often a counter fell.
    pub resets: u64,
    /// How often a counter's first reading had none before it.
    pub beginnings: u64,
    /// The counters whose readings before the range are being looked for.
    #[serde(skip)]
    sought: BTreeSet<CounterId>,
}

impl LastReadings {
    pub fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    /// Returns the increase within a row, unless it has only first readings. Rows must come in the order of their windows.
    pub fn finish(&mut self, row: &Counters) -> Option<f64> {
        let mut total = None;
        for (id, Series { points, .. }) in &row.all {
            let (Some(first), Some(last)) = (points.first(), points.last()) else { continue };
            let before = self.before(*id, first.0);
            if let Some(late) = self.late.get_mut(id).filter(|late| late.refused_until_ms.is_some()) {
                late.kept = late.kept.or(before.map(|before| KeptStart { before, row_ms: first.0 }));
            }
            self.beginnings += u64::from(before.is_none());
            self.advance(*id, *first);
            self.advance(*id, *last);
            if before.is_none() && points.len() == 1 {
                continue;
            }
            // Subtracting only once keeps the rounding errors of many small rises out.
            let start = before.unwrap_or(*first).1;
            let mut increase = last.1 - start;
            let mut previous = start;
            for (_, value) in points {
                if *value < previous {
                    increase += previous - value.min(0.0);
                    self.resets += 1;
                }
                previous = *value;
            }
            total = Some(total.unwrap_or(0.0) + increase);
        }
        total
    }

    pub fn before(&self, id: CounterId, ms: i64) -> Option<Point> {
        self.points.get(&id).map(|(last, _)| *last).filter(|last| last.0 <= ms)
    }

    /// Returns the time of the counter's last reading.
    pub fn advance(&mut self, id: CounterId, point: Point) -> i64 {
        let (last, first_ms) =
            self.points.entry(id).or_insert((point, if self.has_forgotten { i64::MIN } else { point.0 }));
        *first_ms = point.0.min(*first_ms);
        if *last < point {
            *last = point;
        }
        last.0
    }

    /// Like [`Self::advance`], for a reading whose row is finished.
    pub fn add_late(&mut self, id: CounterId, point: Point) -> i64 {
        let last_ms = self.advance(id, point);
        if point.0 < last_ms {
            let late = self.late.entry(id).or_default();
            late.latest_ms = late.latest_ms.max(Some(point.0));
        }
        last_ms
    }

    pub fn add_refusals(&mut self, refusals: &Refusals) {
        self.late.iter_mut().for_each(|(id, late)| refusals.update(*id, late));
    }

    /// Lets the next row of a counter count from this reading, even if it has had later ones.
    pub fn return_to(&mut self, id: CounterId, point: Point) {
        self.points.insert(id, (point, point.0));
    }

    pub fn histories(&self) -> BTreeMap<CounterId, History> {
        let history = |id, first_ms| History { first_ms, late: self.late.get(id).copied().unwrap_or_default() };
        self.points.iter().map(|(id, (_, first_ms))| (*id, history(id, *first_ms))).collect()
    }

    /// Chooses those of these counters that have no last reading, and returns whether there are any.
    pub fn seek(&mut self, ids: impl Iterator<Item = CounterId>) -> bool {
        self.sought = ids.filter(|id| !self.points.contains_key(id)).collect();
        !self.sought.is_empty()
    }

    pub fn is_sought(&self, id: CounterId) -> bool {
        self.sought.contains(&id)
    }

    /// Forgets the older half of the counters if they take more memory than this.
    pub fn limit(&mut self, bytes_max: usize) {
        if self.bytes() > bytes_max {
            let mut ages: Vec<_> = self.points.iter().map(|(id, ((ms, _), _))| (*ms, *id)).collect();
            let middle = *ages.select_nth_unstable(self.points.len() / 2).1;
            self.points.retain(|id, ((ms, _), _)| (*ms, *id) > middle);
            self.late.retain(|id, _| self.points.contains_key(id));
            self.has_forgotten = true;
        }
    }

    pub fn bytes(&self) -> usize {
        self.points.len() * COUNTER_BYTES * 2 / 3 + self.late.len() * COUNTER_BYTES * 4 / 3
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the shuffled readings of a counter. `fall` gives its value after a reset.
    fn readings(fall: fn(f64) -> f64) -> impl Strategy<Value = Vec<Point>> {
        let steps = prop::collection::vec((0..200_u8, 1..50_u8), 2..400);
        let sorted = steps.prop_map(move |steps| {
            let mut value = 1e7;
            Vec::from_iter(steps.into_iter().zip(0..).map(|((luck, rise), ms)| {
                value = f64::from(rise) + if luck == 0 { fall(value) } else { value };
                (ms, value)
            }))
        });
        sorted.prop_shuffle()
    }

    proptest! {
        #[test]
        fn any_order_gives_the_sum_of_the_rises_or_says_that_it_does_not(
            // Among dropped readings, a reset can hide unless the counter stays below all earlier values.
            (points, points_max) in prop_oneof![
                (readings(|value| value - 20_000.0), prop_oneof![Just(16), Just(1024)]),
                (readings(|_| 0.0), Just(1024)),
            ],
        ) {
            let mut row = Counters::default();
            let estimated = points.iter().filter(|point| !row.add(1, **point, points_max)).count();
            let mut sorted = points;
            sorted.sort_by_key(|point| point.0);
            let rises = sorted.array_windows().map(|[one, next]| next.1 - if next.1 < one.1 { 0.0 } else { one.1 });
            let found = LastReadings::default().finish(&row);
            prop_assert!(found == Some(rises.sum()) || estimated > 0 && points_max == 16, "{found:?}");
        }
    }

    #[test]
    fn a_fall_below_zero_takes_nothing_away() {
        let mut row = Counters::default();
        assert!([-5.0, -7.0, -6.0].into_iter().zip(0..).all(|(value, ms)| row.add(1, (ms, value), 128)));
        assert_eq!(LastReadings::default().finish(&row), Some(1.0));
    }

    #[test]
    fn a_steady_counter_takes_bounded_memory() {
        let mut row = Counters::default();
        assert!((0..100_000).all(|ms| row.add(1, (ms, (ms % 60_000) as f64), 128)));
        assert!(row.bytes() < 3000, "{}", row.bytes());
        assert_eq!(LastReadings::default().finish(&row), Some(59_999.0 + 39_999.0));
    }
}
