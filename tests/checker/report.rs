//! The result of checking a history.

use std::{
    collections::BTreeMap,
    fmt::{self, Display, Formatter},
};

use super::{
    anomaly::Anomaly,
    line::Kind,
    settings::Settings,
    tally::{CASES_MAX, Case, Occurrences},
    timeline::RATE_MIN,
};

/// What the history proves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// No forbidden anomaly was found.
    Valid,
    /// A forbidden anomaly was found.
    Violated,
    /// The run is inconclusive.
    Void,
}

impl Verdict {
    /// For the command: 0 valid, 1 violated, 3 void.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Valid => 0,
            Self::Violated => 1,
            Self::Void => 3,
        }
    }
}

/// A fault and its effect on producers.
#[derive(Debug, Clone, PartialEq)]
pub struct FaultReport {
    /// The kind of fault, such as `leader kill`.
    pub kind: String,
    /// The details of the fault.
    pub detail: String,
    /// The start of the fault.
    pub time_ns: u64,
    /// Acknowledged sends per second in the 5 s before the fault.
    pub rate_before: f64,
    /// The number of transactions that were open when the fault began.
    pub transactions: usize,
    /// The longest time that sends waited without one acknowledgement, until the next fault.
    pub gap_ns: u64,
    /// The longest such gap for a single key.
    pub key_gap_ns: u64,
    pub(super) key: Option<u32>,
}

impl FaultReport {
    /// Whether the load was too low for the fault to prove anything.
    pub(super) fn is_void(&self) -> bool {
        self.rate_before < RATE_MIN && self.transactions == 0
    }
}

/// The outcome of a check.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// The overall result.
    pub verdict: Verdict,
    /// The reasons why the run is inconclusive.
    pub void: Vec<String>,
    /// The clients' settings.
    pub settings: Settings,
    /// The occurrences of each anomaly.
    pub found: BTreeMap<Anomaly, Occurrences>,
    /// Lines by function and kind.
    pub outcomes: Vec<(&'static str, Kind, u64)>,
    /// Keys that were used.
    pub keys: usize,
    /// Offsets whose value is known.
    pub stored: usize,
    /// Values whose send was acknowledged.
    pub acked: usize,
    /// Transactions that were begun.
    pub transactions: usize,
    /// The transactions known to be committed, because they were acknowledged or seen.
    pub committed: usize,
    /// The number of polled records, including repeats.
    pub polled: u64,
    /// The longest time from an acknowledgement to the poll that brought the record, outside the final phase.
    pub lag_ns_max: u64,
    /// The faults in order.
    pub faults: Vec<FaultReport>,
    /// Per fault, the key that waited longest.
    pub fault_keys: Vec<Option<String>>,
}

impl Report {
    /// The number of operations with this outcome.
    pub fn count(&self, kind: Kind) -> u64 {
        self.outcomes.iter().filter(|(_, of, _)| *of == kind).map(|(.., count)| count).sum()
    }

    fn write_windows(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut by_kind: BTreeMap<&str, (Vec<u64>, usize)> = BTreeMap::new();
        for (fault, key) in self.faults.iter().zip(&self.fault_keys) {
            let void = if fault.is_void() { "  (void: too little before it)" } else { "" };
            let transactions = match fault.transactions {
                0 => String::new(),
                open => format!(" and {open} transactions open"),
            };
            let (at, rate) = (fault.time_ns as f64 / 1e9, fault.rate_before);
            writeln!(
                f,
                "  {at:9.3} s  {} {}: {rate:.0}/s before{transactions}; no ack for {}, on {} for {}{void}",
                fault.kind,
                fault.detail,
                ms(fault.gap_ns),
                key.as_deref().unwrap_or("no key"),
                ms(fault.key_gap_ns)
            )?;
            let (gaps, void) = by_kind.entry(&fault.kind).or_default();
            if fault.is_void() { *void += 1 } else { gaps.push(fault.key_gap_ns) }
        }
        for (kind, (mut gaps, void)) in by_kind {
            gaps.sort_unstable();
            let at = |share: usize| ms(gaps.get(gaps.len().saturating_sub(1) * share / 100).copied().unwrap_or(0));
            let void = if void > 0 { format!(", and {void} void") } else { String::new() };
            writeln!(
                f,
                "  {kind}: {} times, worst key p50 {}, p99 {}, max {}{void}",
                gaps.len(),
                at(50),
                at(99),
                at(100)
            )?;
        }
        Ok(())
    }
}

fn ms(ns: u64) -> String {
    format!("{:.1} ms", ns as f64 / 1e6)
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verdict = match self.verdict {
            Verdict::Valid => "VALID",
            Verdict::Violated => "VIOLATED",
            Verdict::Void => "VOID",
        };
        writeln!(f, "{verdict}")?;
        self.void.iter().try_for_each(|reason| writeln!(f, "  void: {reason}"))?;
        let Settings { acks, idempotent, read_committed } = self.settings;
        writeln!(f, "acks {acks}, idempotent {idempotent}, read_committed {read_committed}")?;
        writeln!(
            f,
            "{} values acknowledged; {} offsets of {} keys known; {} records polled; worst lag {}",
            self.acked,
            self.stored,
            self.keys,
            self.polled,
            ms(self.lag_ns_max)
        )?;
        if self.transactions > 0 {
            writeln!(f, "{} of {} transactions committed", self.committed, self.transactions)?;
        }
        for (function, kind, count) in &self.outcomes {
            writeln!(f, "  {function:9} {:6} {count}", kind.name())?;
        }
        if !self.faults.is_empty() {
            writeln!(f, "{} faults", self.faults.len())?;
            self.write_windows(f)?;
        }
        for (anomaly, found) in &self.found {
            let allowed = if found.forbidden == 0 { " (allowed here)" } else { "" };
            writeln!(f, "{}: {}{allowed}", anomaly.name(), found.count)?;
            found.cases.iter().try_for_each(|case| write!(f, "{case}"))?;
            if found.count > CASES_MAX as u64 {
                writeln!(f, "  … and {} more", found.count - CASES_MAX as u64)?;
            }
        }
        Ok(())
    }
}

impl Display for Case {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("  ")?;
        if let Some(index) = self.index {
            write!(f, "index {index}: ")?;
        }
        if let Some((key, _)) = &self.place {
            write!(f, "{key}: ")?;
        }
        writeln!(f, "{}", self.text)?;
        if let Some((_, place)) = &self.place {
            f.write_str("     ")?;
            for (offset, values) in &self.around {
                let mark = if offset == place { "*" } else { "" };
                write!(f, " {mark}{offset}:{values:?}")?;
            }
            f.write_str("\n")?;
        }
        Ok(())
    }
}
