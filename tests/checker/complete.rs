//! Processes completed operations: the offsets of sends, polled records and the results of offset queries.

use super::{
    anomaly::Anomaly,
    checker::{Checker, FinalPhase, Gap},
    consumed::ConsumedRange,
    key_log::Observation,
    line::{Kind, MicroOp, Operation, PolledRecord},
    process::{Marks, OpenOperation},
    sends::NO_TXN,
    tally::PendingCase,
};

/// The context of a completion.
#[derive(Debug, Clone, Copy)]
struct CompletionContext<'a> {
    operation: &'a Operation,
    open: &'a OpenOperation,
    index: u64,
    time_ns: u64,
}

/// The two queried offsets that must never decrease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OffsetQuery {
    Latest,
    LastStable,
}

impl OffsetQuery {
    fn name(self) -> &'static str {
        match self {
            Self::Latest => "LATEST",
            Self::LastStable => "the last stable offset",
        }
    }

    fn of(self, marks: &mut Marks) -> &mut Option<i64> {
        match self {
            Self::Latest => &mut marks.latest,
            Self::LastStable => &mut marks.last_stable,
        }
    }
}

impl Checker {
    pub(super) fn on_completion(
        &mut self,
        operation: &Operation,
        open: &OpenOperation,
        index: u64,
        time_ns: u64,
    ) -> Result<(), String> {
        let at = CompletionContext { operation, open, index, time_ns };
        let (first, count) = (open.sends.0 as usize, open.sends.1 as usize);
        for sent in &mut self.sends.all[first..first + count] {
            sent.outcome = operation.kind;
        }
        if let Some(txn) = self.txns.get_mut(open.txn as usize) {
            txn.outcome = operation.kind;
            self.timeline.on_transaction_end();
        }
        for number in &open.commits {
            self.groups.end_commit(*number, operation.kind, index);
        }
        // Where each key's last record of this operation was.
        let mut inside = Vec::new();
        for op in &operation.ops {
            match op {
                MicroOp::Send { key, value, offset } => self.on_sent(at, key, *value, *offset)?,
                MicroOp::Poll(polled) => {
                    self.has_final_poll |= self.final_phase != FinalPhase::Missing;
                    for (key, records) in polled {
                        let key = self.keys.id(key);
                        self.on_polled(at, key, records, &mut inside);
                    }
                }
                MicroOp::HighWatermark(offsets) => self.on_high_watermarks(at, offsets),
                MicroOp::Latest(responses) => self.on_answers(at, OffsetQuery::Latest, responses),
                MicroOp::LastStable(responses) => self.on_answers(at, OffsetQuery::LastStable, responses),
                MicroOp::Committed(group, responses) => self.on_committed(at, group, responses),
                MicroOp::LogStart(starts) => self.on_log_starts(at, starts),
                MicroOp::Commit(group, offsets) => self.on_consumed(at, group, offsets),
            }
        }
        Ok(())
    }

    fn on_sent(&mut self, at: CompletionContext<'_>, key: &str, value: u64, offset: Option<i64>) -> Result<(), String> {
        let key = self.keys.id(key);
        let own = self.sends.get(value).filter(|sent| sent.invoke == at.open.invoke && sent.key == key);
        if own.is_none() {
            return Err(format!("value {value} was not part of what line {} began", at.open.invoke));
        }
        if self.final_phase == FinalPhase::Missing {
            self.timeline.on_send_end(key, at.operation.kind == Kind::Ok, at.time_ns);
        }
        if let Some(offset) = offset.filter(|_| at.operation.kind == Kind::Ok) {
            self.observe(at.index, key, offset, value);
            self.keys.log(key).on_acked(offset, at.time_ns);
            let process = self.processes.entry(at.operation.process).or_default();
            let marks = process.marks.entry(key).or_default();
            marks.acked = marks.acked.max(Some(offset));
        }
        Ok(())
    }

    /// Records that a client saw a value at an offset.
    fn observe(&mut self, index: u64, key: u32, offset: i64, value: u64) {
        let observed = self.keys.log(key).observe(offset, value);
        if observed == Observation::Known {
            return;
        }
        if let Observation::Conflict(other) = observed {
            self.tally.found(Anomaly::InconsistentOffsets, Some(index), Some((key, offset)), || {
                format!("offset {offset} holds both {other} and {value}")
            });
        }
        if self.sends.get(value).is_none_or(|sent| sent.key != key) {
            self.tally.found(Anomaly::Phantom, Some(index), Some((key, offset)), || {
                format!("value {value} was never sent to this key")
            });
        } else if let Some(other) = self.sends.found_at(value, offset) {
            self.tally.found(Anomaly::Duplicate, Some(index), Some((key, offset)), || {
                format!("value {value} is at {other} and at {offset}")
            });
        }
    }

    fn on_polled(
        &mut self,
        at: CompletionContext<'_>,
        key: u32,
        records: &[PolledRecord],
        inside: &mut Vec<(u32, i64)>,
    ) {
        let (Some(first), Some(last)) = (records.first(), records.last()) else { return };
        let ok = at.operation.kind == Kind::Ok;
        self.polled += records.len() as u64;
        for record in records {
            self.observe(at.index, key, record.offset, record.value);
            if let Some(flaw) = &record.flaw {
                self.tally.found(Anomaly::Phantom, Some(at.index), Some((key, record.offset)), || {
                    format!("value {} is not as it was sent: {flaw}", record.value)
                });
            }
            self.on_value(at, key, record, ok);
        }
        if ok {
            self.judge_positions(at, key, records, inside);
            let positions = &mut self.processes.entry(at.operation.process).or_default().positions;
            let before = positions.insert(key, last.offset);
            inside.retain(|(of, _)| *of != key);
            inside.push((key, last.offset));
            let acked = before.filter(|before| first.offset > *before).and_then(|before| {
                let log = self.keys.log(key);
                log.acked_above(before)
            });
            if let Some(acked_ns) = acked.filter(|_| self.final_phase == FinalPhase::Missing) {
                self.lag_ns_max = self.lag_ns_max.max(at.time_ns.saturating_sub(acked_ns));
            }
        }
    }

    fn on_value(&mut self, at: CompletionContext<'_>, key: u32, record: &PolledRecord, ok: bool) {
        let Some(sent) = self.sends.find(record.value).filter(|sent| sent.key == key) else { return };
        sent.seen |= ok;
        sent.seen_at_end |= ok && self.final_phase != FinalPhase::Missing;
        let writer = sent.txn;
        if writer == NO_TXN || at.open.txn == NO_TXN {
            return;
        }
        if writer == at.open.txn {
            self.tally.found(Anomaly::PrecommittedRead, Some(at.index), Some((key, record.offset)), || {
                format!("a transaction polled its own value {}", record.value)
            });
        } else if let Some(reader) = self.txns.get_mut(at.open.txn as usize)
            && reader.read_from.last() != Some(&writer)
        {
            reader.read_from.push(writer);
        }
    }

    /// Checks that polled records follow each other and the process's earlier ones. Gaps are evaluated at the end.
    fn judge_positions(
        &mut self,
        at: CompletionContext<'_>,
        key: u32,
        records: &[PolledRecord],
        inside: &[(u32, i64)],
    ) {
        let same_op = inside.iter().find(|(of, _)| *of == key).map(|(_, offset)| *offset);
        let position = self.processes.entry(at.operation.process).or_default().positions.get(&key).copied();
        // A jump is allowed if the operation saw a rebalance.
        let forbidden = at.operation.rebalances.is_empty();
        let mut before = same_op.or(position).map(|offset| (offset, same_op.is_some()));
        for record in records {
            if let Some((from, is_inside)) = before {
                let to = record.offset;
                let (skip, back) = match is_inside {
                    true => (Anomaly::IntPollSkip, Anomaly::IntNonmonotonicPoll),
                    false => (Anomaly::PollSkip, Anomaly::NonmonotonicPoll),
                };
                let process = at.operation.process;
                if to <= from {
                    self.tally.note(back, forbidden, || PendingCase {
                        index: Some(at.index),
                        text: format!("process {process} polled {to} behind {from}"),
                        place: Some((key, to)),
                    });
                } else if to > from.saturating_add(1) {
                    self.gaps.push(Gap { anomaly: skip, forbidden, key, from, to, index: at.index, process });
                }
            }
            before = Some((record.offset, true));
        }
    }

    /// Records the range that a transaction polled for each key whose offset it committed.
    fn on_consumed(&mut self, at: CompletionContext<'_>, group: &str, offsets: &[(String, i64)]) {
        let Some(txn) = self.txns.get_mut(at.open.txn as usize) else { return };
        for (key, next) in offsets {
            let records = at.operation.ops.iter().filter_map(|op| match op {
                MicroOp::Poll(polled) => Some(polled),
                _ => None,
            });
            let of_key = records.flatten().filter(|(of, _)| of == key).flat_map(|(_, records)| records);
            let Some(first) = of_key.map(|record| record.offset).min() else { continue };
            let (group, key) = (group.to_owned(), self.keys.id(key));
            txn.consumed.push(ConsumedRange { group, key, first, next: *next });
        }
    }

    fn on_high_watermarks(&mut self, at: CompletionContext<'_>, offsets: &[(String, i64)]) {
        let polled = at.operation.ops.iter().filter_map(|op| match op {
            MicroOp::Poll(polled) => Some(polled),
            _ => None,
        });
        for (key, records) in polled.flatten() {
            let Some((_, high_watermark)) = offsets.iter().find(|(of, _)| of == key) else { continue };
            let id = self.keys.id(key);
            for record in records.iter().filter(|record| record.offset >= *high_watermark) {
                self.tally.found(Anomaly::BeyondHighWatermark, Some(at.index), Some((id, record.offset)), || {
                    format!("offset {} came with high watermark {high_watermark}", record.offset)
                });
            }
        }
    }

    fn on_answers(&mut self, at: CompletionContext<'_>, requested: OffsetQuery, responses: &[(String, Option<i64>)]) {
        if at.operation.kind != Kind::Ok {
            return;
        }
        let process = at.operation.process;
        for (key, reported) in responses {
            let Some(reported) = *reported else { continue };
            let key = self.keys.id(key);
            let known = at.open.known.iter().find(|(of, ..)| *of == key);
            let (mut own, mut anybody) = known.map_or_else(Default::default, |(_, own, anybody)| (*own, *anybody));
            if let Some(acked) = own.acked.filter(|acked| requested == OffsetQuery::Latest && reported <= *acked) {
                self.tally.found(Anomaly::StaleLeader, Some(at.index), Some((key, acked)), || {
                    format!("process {process} was told that {acked} is stored, then that LATEST is {reported}")
                });
            }
            let name = requested.name();
            if let Some(before) = requested.of(&mut own).filter(|before| reported < *before) {
                self.tally.found(Anomaly::OffsetRegression, Some(at.index), Some((key, reported)), || {
                    format!("{name} went from {before} to {reported} before process {process}")
                });
            } else if let Some(before) = requested.of(&mut anybody).filter(|before| reported < *before) {
                self.tally.found(Anomaly::StaleOffset, Some(at.index), Some((key, reported)), || {
                    format!("process {process} was told that {name} is {reported}, another earlier that it is {before}")
                });
            }
            let own = self.processes.entry(process).or_default().marks.entry(key).or_default();
            for marks in [own, self.marks.entry(key).or_default()] {
                let mark = requested.of(marks);
                *mark = (*mark).max(Some(reported));
            }
        }
    }

    fn on_committed(&mut self, at: CompletionContext<'_>, group: &str, responses: &[(String, Option<i64>)]) {
        if at.operation.kind != Kind::Ok {
            return;
        }
        for (key, reported) in responses {
            let id = self.keys.id(key);
            if let Some((anomaly, promised)) = self.groups.fetched((group, id), *reported, at.open.invoke, at.index) {
                self.tally.found(anomaly, Some(at.index), None, || {
                    format!("group {group} was at {promised} of {key}, and is at {reported:?} with no later commit")
                });
            }
        }
    }

    /// Records new log start offsets. A deletion with an unknown outcome counts, because it may have happened.
    fn on_log_starts(&mut self, at: CompletionContext<'_>, starts: &[(String, i64)]) {
        if at.operation.kind == Kind::Fail {
            return;
        }
        for (key, start) in starts {
            let key = self.keys.id(key);
            let log = self.keys.log(key);
            log.start = log.start.max(*start);
            self.groups.forget(key);
            self.marks.remove(&key);
            for process in self.processes.values_mut() {
                process.marks.remove(&key);
            }
        }
    }
}
