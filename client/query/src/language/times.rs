//! Finds the times outside of which a condition cannot be true.

use std::{
    cmp::Ordering::{self, Greater, Less},
    ops::Range,
};

use super::expression::{Expression, Field, Operator};

pub(crate) const ALL_TIMES: Range<i64> = i64::MIN..i64::MAX;

pub(crate) fn common_times(one: Range<i64>, other: Range<i64>) -> Range<i64> {
    one.start.max(other.start)..one.end.min(other.end)
}

impl Expression {
    /// `fields` are the names of the time.
    pub(crate) fn possible_times(&self, fields: &[Field]) -> Range<i64> {
        let is_time = |one: &Self| matches!(&one.operator, Operator::Field(field) if fields.contains(field));
        let each = || self.operands.iter().map(|operand| operand.possible_times(fields));
        match (&self.operator, &self.operands[..]) {
            (Operator::And, _) => each().fold(ALL_TIMES, common_times),
            (Operator::Or, _) => {
                each().reduce(|one, other| one.start.min(other.start)..one.end.max(other.end)).unwrap_or(ALL_TIMES)
            }
            (Operator::Compare(holds), [time, bound]) if is_time(time) => bound.times_around(holds),
            (Operator::Compare(holds), [bound, time]) if is_time(time) => {
                bound.times_around(|order| holds(order.reverse()))
            }
            (Operator::Between, [time, low, high]) if is_time(time) => {
                common_times(low.times_around(Ordering::is_ge), high.times_around(Ordering::is_le))
            }
            _ => ALL_TIMES,
        }
    }

    /// Returns at least the times that stand in a wanted order to this literal.
    fn times_around(&self, holds: impl Fn(Ordering) -> bool) -> Range<i64> {
        let Operator::Literal(bound) = &self.operator else { return ALL_TIMES };
        let Some(ms) = bound.nanoseconds_in(None).and_then(|count| i64::try_from(count.div_euclid(1_000_000)).ok())
        else {
            return ALL_TIMES;
        };
        (if holds(Less) { i64::MIN } else { ms })..if holds(Greater) { i64::MAX } else { ms.saturating_add(1) }
    }
}

#[cfg(test)]
mod tests {
    use crate::Query;

    #[test]
    fn only_a_condition_that_rules_out_all_other_times_names_some() {
        for (condition, expected) in [
            ("time >= 5 AND value.t > 3 AND 9 > timestamp", Some(5..10)),
            ("timestamp BETWEEN '1970-01-02' AND '1970-01-03' OR time = 7", Some(7..172_800_001)),
            ("time > 1800000000", Some(1_800_000_000_000..i64::MAX)),
            ("time > 5 OR key = 'a'", None),
            ("NOT time > 5", None),
            ("time <> 5", None),
            ("time > value.at", None),
            ("value.at > 5", None),
        ] {
            let wanted = Query::parse(Some(condition), None).unwrap().wanted_records(None);
            assert_eq!(wanted.and_then(|wanted| wanted.times), expected, "{condition}");
        }
    }
}
