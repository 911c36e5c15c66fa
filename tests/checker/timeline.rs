//! Measures the send rate before each fault, and the time without acknowledgements after it.

use std::collections::{HashMap, VecDeque};

use super::report::FaultReport;

/// A fault counts only above this rate of acknowledged sends per second, or while transactions are open.
pub(super) const RATE_MIN: f64 = 100.0;
/// How far back the rate before a fault is taken.
const RATE_WINDOW_NS: u64 = 5_000_000_000;
/// Sends are counted in steps of this.
const STEP_NS: u64 = 100_000_000;

/// Sends that wait, to one key or to any.
#[derive(Debug, Clone, Copy, Default)]
struct PendingSends {
    under_way: u64,
    /// The start of the current gap, and the fault it belongs to: the active one, or else the next.
    since: Option<(u64, usize)>,
}

impl PendingSends {
    fn begin(&mut self, time_ns: u64, fault: usize) {
        self.under_way += 1;
        self.since.get_or_insert((time_ns, fault));
    }

    /// Ends a send. Returns the length and fault of the gap if this is the first acknowledgement or no send is waiting
    /// any more. A dropped client does not count as waiting.
    fn end(&mut self, acked: bool, time_ns: u64, fault: usize) -> Option<(u64, usize)> {
        self.under_way = self.under_way.saturating_sub(1);
        let (since_ns, whose) = self.since.filter(|_| acked || self.under_way == 0)?;
        // One acknowledgement shows that the key is available, so a new gap starts for the remaining sends.
        self.since = (self.under_way > 0).then_some((time_ns, fault));
        Some((time_ns - since_ns, whose))
    }
}

#[derive(Debug, Default)]
pub(super) struct Timeline {
    pub(super) faults: Vec<FaultReport>,
    /// The last fault is still active.
    under_way: bool,
    first_ns: Option<u64>,
    steps: VecDeque<(u64, u64)>,
    any: PendingSends,
    by_key: HashMap<u32, PendingSends>,
    transactions: usize,
}

impl Timeline {
    /// The first operation of the run.
    pub(super) fn on_operation(&mut self, time_ns: u64) {
        self.first_ns.get_or_insert(time_ns);
    }

    /// A send begins.
    pub(super) fn on_send(&mut self, key: u32, time_ns: u64) {
        let fault = self.fault_now();
        self.any.begin(time_ns, fault);
        self.by_key.entry(key).or_default().begin(time_ns, fault);
    }

    /// A transaction begins.
    pub(super) fn on_transaction(&mut self) {
        self.transactions += 1;
    }

    /// A transaction ends.
    pub(super) fn on_transaction_end(&mut self) {
        self.transactions = self.transactions.saturating_sub(1);
    }

    /// A send ends.
    pub(super) fn on_send_end(&mut self, key: u32, acked: bool, time_ns: u64) {
        if acked {
            self.count(time_ns);
        }
        let fault = self.fault_now();
        let gap = self.any.end(acked, time_ns, fault);
        if let Some((fault, gap_ns)) = self.fault_of(gap) {
            fault.gap_ns = fault.gap_ns.max(gap_ns);
        }
        let gap = self.by_key.entry(key).or_default().end(acked, time_ns, fault);
        if let Some((fault, gap_ns)) = self.fault_of(gap)
            && gap_ns > fault.key_gap_ns
        {
            (fault.key_gap_ns, fault.key) = (gap_ns, Some(key));
        }
    }

    fn count(&mut self, time_ns: u64) {
        let step = time_ns / STEP_NS;
        match self.steps.back_mut() {
            Some((last, count)) if *last == step => *count += 1,
            _ => self.steps.push_back((step, 1)),
        }
        while self.steps.front().is_some_and(|(first, _)| first + RATE_WINDOW_NS / STEP_NS < step) {
            self.steps.pop_front();
        }
    }

    /// The fault to which a gap that starts now belongs.
    fn fault_now(&self) -> usize {
        self.faults.len() - usize::from(self.under_way)
    }

    /// Returns the fault that began during a gap, or else the latest fault.
    fn fault_of(&mut self, gap: Option<(u64, usize)>) -> Option<(&mut FaultReport, u64)> {
        let (gap_ns, whose) = gap?;
        let place = whose.min(self.faults.len().checked_sub(1)?);
        Some((&mut self.faults[place], gap_ns))
    }

    pub(super) fn on_fault_end(&mut self) {
        self.under_way = false;
    }

    pub(super) fn on_fault(&mut self, kind: String, detail: String, time_ns: u64) {
        let from = self.first_ns.unwrap_or(time_ns).max(time_ns.saturating_sub(RATE_WINDOW_NS));
        let from_step = from / STEP_NS;
        let acked: u64 = self.steps.iter().filter(|(step, _)| *step >= from_step).map(|(_, count)| count).sum();
        let seconds = (time_ns - from) as f64 / 1e9;
        let rate_before = if seconds > 0.0 { acked as f64 / seconds } else { 0.0 };
        self.under_way = true;
        let (transactions, gap_ns, key_gap_ns, key) = (self.transactions, 0, 0, None);
        self.faults.push(FaultReport { kind, detail, time_ns, rate_before, transactions, gap_ns, key_gap_ns, key });
    }
}
