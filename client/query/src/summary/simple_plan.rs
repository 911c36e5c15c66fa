//! Adds a record to a row that exists, for a shortcut.

use std::ops::Range;

use tidemark_client::RawRecord;

use super::{Function, Groups, Plan, aggregate::needs_no_escape, plan::TIMES, rows::Wanted};
use crate::{
    language::{NamedMember, Names, Simple},
    short_number::ShortNumber,
    shortcut::Members,
    time::Calendar,
};

/// A summary whose groups and operands need no computing, and whose aggregates have a fixed size.
#[derive(Debug)]
pub(crate) struct SimplePlan {
    topic: String,
    partition: i32,
    calendar: Option<Calendar>,
    groups: Vec<Simple>,
    operands: Vec<Operand>,
    /// The columns that count all records.
    counts: Vec<usize>,
    /// The window and the group of the current record.
    window: Range<i64>,
    group: Vec<u8>,
}

/// A member with the numbers and the functions of its columns.
#[derive(Debug)]
struct Operand {
    member: NamedMember,
    choices: Vec<(usize, Function)>,
    totals: Vec<(usize, Function)>,
    /// Its value in the current record.
    number: Option<ShortNumber>,
}

impl SimplePlan {
    pub fn new(plan: &Plan, names: &Names, (topic, partition): (&str, i32)) -> Option<Self> {
        let groups = plan.groups.iter().map(|group| group.expression.as_ref()?.simple(names));
        let mut own = Self {
            topic: topic.to_owned(),
            partition,
            calendar: plan.calendar.clone(),
            groups: groups.collect::<Option<_>>()?,
            operands: Vec::new(),
            counts: Vec::new(),
            window: 0..0,
            group: Vec::new(),
        };
        for (index, column) in plan.aggregates.iter().enumerate() {
            match (column.operand.simple(names)?, column.function) {
                (_, Function::Quantile(_) | Function::Increase) => return None,
                (Simple::Number(_), Function::Count) => own.counts.push(index),
                (Simple::Member(member), function @ (Function::Count | Function::Sum | Function::Avg)) => {
                    own.operand(member).totals.push((index, function));
                }
                (Simple::Member(member), function) => own.operand(member).choices.push((index, function)),
                _ => return None,
            }
        }
        Some(own)
    }

    fn operand(&mut self, member: NamedMember) -> &mut Operand {
        match self.operands.iter().position(|own| own.member == member) {
            Some(index) => &mut self.operands[index],
            None => self.operands.push_mut(Operand { member, choices: Vec::new(), totals: Vec::new(), number: None }),
        }
    }

    /// Returns the start of the record's window, or `None` if the record must still be added.
    #[inline]
    pub fn add(&mut self, record: &RawRecord<'_>, ms: i64, members: &mut Members, groups: &mut Groups) -> Option<i64> {
        let cells = groups.cells_mut(self.key_of(record, ms, members)?)?;
        // Totals come last, when nothing can fail any more.
        for operand in &mut self.operands {
            let digits = members.json(record, operand.member);
            operand.number = ShortNumber::or_null(digits)?;
            if let Some(number) = operand.number {
                for (index, function) in &operand.choices {
                    cells[*index].offer(*function, number, digits, (ms, self.partition, record.offset))?;
                }
            }
        }
        for operand in &self.operands {
            if let Some(number) = operand.number {
                operand.totals.iter().for_each(|(index, function)| cells[*index].total(*function, number));
            }
        }
        let one = ShortNumber { double: 1.0, is_integer: true };
        self.counts.iter().for_each(|index| cells[*index].total(Function::Count, one));
        Some(self.window.start)
    }

    /// A value that is not spelt as a group is stored, such as 21.0, finds no row.
    #[inline]
    fn key_of<'a>(&'a mut self, record: &RawRecord<'a>, ms: i64, members: &mut Members) -> Option<Wanted<'a>> {
        if !TIMES.contains(&ms) {
            return None;
        } else if let Some(calendar) = self.calendar.as_ref().filter(|_| !self.window.contains(&ms)) {
            self.window = calendar.window_of(ms)?;
        }
        if let ([Simple::Key], Some(key)) = (&self.groups[..], record.key) {
            return Wanted::of_text(self.window.start, key);
        }
        self.group.clear();
        self.group.push(b'[');
        for (index, group) in self.groups.iter().enumerate() {
            if index > 0 {
                self.group.push(b',');
            }
            match (*group, record.key) {
                (Simple::Member(member), _) => self.group.extend_from_slice(members.json(record, member)),
                (Simple::Key, None) => self.group.extend_from_slice(b"null"),
                (Simple::Key, Some(key)) => quote(&mut self.group, key)?,
                (Simple::Topic, _) => quote(&mut self.group, self.topic.as_bytes())?,
                (Simple::Number(_), _) => return None,
            }
        }
        self.group.push(b']');
        Some(Wanted::of_json(self.window.start, &self.group))
    }
}

#[inline]
fn quote(out: &mut Vec<u8>, text: &[u8]) -> Option<()> {
    out.push(b'"');
    out.extend_from_slice(text);
    out.push(b'"');
    needs_no_escape(text).then_some(())
}
