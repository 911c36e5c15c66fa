//! Handles the usual record of a simple question without a [`Row`](crate::Row), at a part of the cost.
//!
//! It only drops a record that a comparison or the range excludes, or adds numbers to a row that exists. Any
//! record that needs more, such as a note or a new row, is left to the whole evaluation, so both give the same answer.

mod layout;
mod members;
mod stencil;
#[cfg(test)]
mod tests;

use std::ops::Range;

use layout::Layout;
pub(crate) use members::Members;
use tidemark_client::RawRecord;

use crate::{
    Groups, Query, Tally, Value,
    language::{Comparison, NamedMember},
    short_number::ShortNumber,
    summary::SimplePlan,
};

/// What has become of a record.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub enum Taken {
    Excluded,
    /// It is in a row of the window with this start.
    Added(i64),
}

/// A simple query for the records of one partition.
#[doc(hidden)]
#[derive(Debug)]
pub struct Shortcut {
    members: Members,
    condition: Vec<Comparison>,
    /// The member with the time, unless the timestamp counts.
    time: Option<NamedMember>,
    times: Option<Range<i64>>,
    plan: Option<SimplePlan>,
}

impl Shortcut {
    /// Returns `None` if the query is not simple, or would gain nothing. `times` selects by the times in payloads.
    pub fn new(query: &Query, (topic, partition): (&str, i32), times: Option<&Range<i64>>) -> Option<Self> {
        let query = query.of_topic(topic);
        let names = &query.names;
        let condition = query.condition.as_ref().map_or(Some(Vec::new()), |condition| condition.comparisons(names))?;
        let times = times.filter(|_| query.clock.is_some()).cloned();
        let clock = query.clock.as_ref().map(|clock| &clock.expression);
        let time = match query.summary.as_ref().map(|plan| plan.time.as_ref()) {
            Some(Some(_)) if times.is_some() => return None,
            Some(own) => own.or(clock),
            None if condition.is_empty() => return None,
            None => clock.filter(|_| times.is_some()),
        };
        let time = time.map_or(Some(None), |time| time.simple_time(names).map(Some))?;
        let plan = query.summary.as_ref().map(|plan| SimplePlan::new(plan, names, (topic, partition)));
        let plan = plan.map_or(Some(None), |plan| plan.map(Some))?;
        let members = Members { layout: Layout::new(names.members.clone()), asked: 0, found: 0 };
        (query.payload.is_none() && names.arrays.is_empty()).then_some(Self { members, condition, time, times, plan })
    }

    /// Whether the record surely does not match.
    #[inline]
    pub fn excludes(&mut self, record: &RawRecord<'_>) -> bool {
        self.test(record) == Some(None)
    }

    /// Returns `None` if the record is left to the caller.
    #[inline]
    pub fn summarize(&mut self, record: &RawRecord<'_>, groups: &mut Groups) -> Option<Taken> {
        let Some(time_ms) = self.test(record)? else { return Some(Taken::Excluded) };
        self.plan.as_mut()?.add(record, time_ms, &mut self.members, groups).map(Taken::Added)
    }

    /// Adds the paths that were looked up.
    pub fn add_to(&self, tally: &mut Tally) {
        tally.add_paths(self.members.asked, self.members.found);
    }

    /// Returns the time of a record that matches. The outer `None` means that it is not certain whether it does.
    #[inline(always)]
    fn test(&mut self, record: &RawRecord<'_>) -> Option<Option<i64>> {
        self.members.layout.read(record.value?)?;
        let mut time_ms = None;
        if let Some(times) = self.times.clone()
            && !times.contains(time_ms.insert(self.time_ms(record)?))
        {
            return Some(None);
        }
        let mut has_null = false;
        for comparison in &self.condition {
            match self.members.compare(record, comparison)? {
                Some(false) => return Some(None),
                Some(true) => {}
                None => has_null = true,
            }
        }
        if has_null { Some(None) } else { time_ms.or_else(|| self.time_ms(record)).map(Some) }
    }

    #[inline(always)]
    fn time_ms(&mut self, record: &RawRecord<'_>) -> Option<i64> {
        let Some(member) = self.time else { return Some(record.timestamp_ms).filter(|ms| *ms != -1) };
        let json = self.members.json(record, member);
        let usual = ShortNumber::parse(json).and_then(ShortNumber::recent_time_ms);
        usual.or_else(|| Value::from_json(str::from_utf8(json).ok()?).time_ms())
    }
}
