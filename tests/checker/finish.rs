//! The checks that need the whole history (loss, send order, skips and transactions), and the final report.

use std::collections::HashMap;

use super::{
    anomaly::Anomaly,
    checker::{Checker, FinalPhase},
    line::Kind,
    report::{Report, Verdict},
    sends::{NO_TXN, NOWHERE, SentValue},
    tally::{Case, PendingCase},
    timeline::RATE_MIN,
    transactions::{self, place},
};

pub(super) fn finish(mut checker: Checker) -> Report {
    judge_loss(&mut checker);
    judge_order(&mut checker);
    judge_gaps(&mut checker);
    let ended = checker.final_phase == FinalPhase::Ended;
    if checker.final_phase == FinalPhase::Begun {
        let text = || "the final phase did not read every key to its end".to_owned();
        checker.tally.found(Anomaly::Liveness, None, None, text);
    }
    let Checker { mut tally, keys, sends, txns, outcomes, timeline, final_phase, lag_ns_max, polled, .. } = checker;
    transactions::judge(&txns, &sends, &keys, ended, &mut tally);
    let settings = tally.settings;
    let found = tally.into_found(|PendingCase { index, text, place }| Case {
        index,
        text,
        around: place.map(|(key, offset)| keys.logs[key as usize].around(offset)).unwrap_or_default(),
        place: place.map(|(key, offset)| (keys.name(key).to_owned(), offset)),
    });
    let mut void = Vec::new();
    if let Some(first) = timeline.faults.first().filter(|fault| fault.is_void()) {
        void.push(format!("{:.0} acknowledged sends/s before the first fault, {RATE_MIN} needed", first.rate_before));
    }
    if final_phase == FinalPhase::Missing {
        void.push("there was no final phase, so an unseen value may or may not be lost".to_owned());
    }
    let verdict = if found.values().any(|found| found.forbidden > 0) {
        Verdict::Violated
    } else if void.is_empty() {
        Verdict::Valid
    } else {
        Verdict::Void
    };
    let key_names = |fault: &super::report::FaultReport| fault.key.map(|key| keys.name(key).to_owned());
    Report {
        verdict,
        void,
        settings,
        found,
        outcomes: outcomes.into_iter().map(|((function, kind), count)| (function, kind, count)).collect(),
        keys: keys.logs.len(),
        stored: keys.logs.iter().map(super::key_log::KeyLog::len).sum(),
        transactions: txns.len(),
        committed: txns.iter().filter(|txn| txn.is_committed(&sends)).count(),
        acked: sends.all.iter().filter(|sent| sent.outcome == Kind::Ok).count(),
        polled,
        lag_ns_max,
        fault_keys: timeline.faults.iter().map(key_names).collect(),
        faults: timeline.faults,
    }
}

/// Whether a value may have been deleted by DeleteRecords or retention.
fn is_deleted(checker: &Checker, sent: &SentValue) -> bool {
    let start = checker.keys.logs[sent.key as usize].start;
    start > 0 && checker.sends.last_offset(sent) < start
}

/// G1a, lost-write, unseen.
fn judge_loss(checker: &mut Checker) {
    let mut tally = std::mem::take(&mut checker.tally);
    // Before the final phase, consumers start near the end of a log, so they leave out records that exist.
    let bounds = if checker.final_phase == FinalPhase::Missing { HashMap::new() } else { bounds(checker) };
    for sent in &checker.sends.all {
        if sent.seen && sent.outcome == Kind::Fail {
            // Outside a transaction, this is forbidden at every isolation level.
            let forbidden = sent.txn == NO_TXN || tally.settings.read_committed;
            tally.note(Anomaly::AbortedRead, forbidden, || PendingCase {
                index: Some(sent.invoke),
                text: format!("value {} was polled, and its writer failed", sent.value),
                place: place(sent),
            });
        }
        if is_deleted(checker, sent) || !is_committed(checker, sent) {
            continue;
        }
        let bound = bounds
            .get(&sent.key)
            .filter(|(bound, _)| sent.offset != NOWHERE && checker.sends.last_offset(sent) <= *bound);
        if let Some((bound, seen)) = bound.filter(|_| !sent.seen) {
            tally.found(Anomaly::LostWrite, Some(sent.invoke), place(sent), || {
                format!("value {} was never polled, but the later value {seen} at {bound} was", sent.value)
            });
        }
        if let Some(missed) = is_unseen(checker, sent) {
            tally.found(Anomaly::Unseen, Some(sent.invoke), place(sent), || {
                format!("value {} was {missed}", sent.value)
            });
        }
    }
    checker.tally = tally;
}

/// Per key, the highest first offset of a value that was seen, and that value.
fn bounds(checker: &Checker) -> HashMap<u32, (i64, u64)> {
    let mut bounds: HashMap<u32, (i64, u64)> = HashMap::new();
    for sent in checker.sends.all.iter().filter(|sent| sent.seen && sent.offset != NOWHERE) {
        let bound = bounds.entry(sent.key).or_insert((sent.offset, sent.value));
        *bound = (*bound).max((sent.offset, sent.value));
    }
    bounds
}

/// Whether a value was acknowledged, or had an unknown outcome and was seen.
fn is_committed(checker: &Checker, sent: &SentValue) -> bool {
    match checker.txns.get(sent.txn as usize) {
        Some(txn) => txn.is_committed(&checker.sends),
        None => sent.outcome == Kind::Ok || (sent.outcome != Kind::Fail && sent.seen),
    }
}

/// Describes how a committed value is missing at the end. The final phase reads every key from the start, so it must
/// see all earlier values again. If it never polls, earlier polls count instead.
fn is_unseen(checker: &Checker, sent: &SentValue) -> Option<&'static str> {
    match checker.final_phase {
        FinalPhase::Missing => None,
        _ if sent.outcome == Kind::Ok && !sent.seen => Some("the value was acknowledged but never polled"),
        _ if checker.has_final_poll && sent.seen && !sent.seen_at_end => {
            Some("the value was polled once but is missing at the end")
        }
        _ => None,
    }
}

/// A process's committed sends lie in the order in which they were begun.
fn judge_order(checker: &mut Checker) {
    let mut tally = std::mem::take(&mut checker.tally);
    let mut before: HashMap<(u32, u32), &SentValue> = HashMap::new();
    for sent in checker.sends.all.iter().filter(|sent| sent.offset != NOWHERE) {
        if !is_committed(checker, sent) {
            continue;
        }
        let Some(earlier) = before.insert((sent.process, sent.key), sent) else { continue };
        let same_txn = sent.txn != NO_TXN && sent.txn == earlier.txn;
        if sent.offset <= earlier.offset && !same_txn {
            tally.found(Anomaly::NonmonotonicSend, Some(sent.invoke), place(sent), || {
                let (process, at) = (sent.process, earlier.offset);
                format!("process {process} sent {} after {}, which is at {at}", sent.value, earlier.value)
            });
        }
    }
    checker.tally = tally;
}

fn judge_gaps(checker: &mut Checker) {
    for gap in std::mem::take(&mut checker.gaps) {
        let Some((offset, value)) = checker.keys.logs[gap.key as usize].between(gap.from, gap.to) else { continue };
        checker.tally.note(gap.anomaly, gap.forbidden, || PendingCase {
            index: Some(gap.index),
            text: format!("process {} polled {} and then {}, without {value}", gap.process, gap.from, gap.to),
            place: Some((gap.key, offset)),
        });
    }
}
