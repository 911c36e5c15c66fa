//! The reports of a flow about its copies, and the sign of life while a write takes long.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{clients::send_all, session::Session, state::State, table::Partition};
use crate::{
    health::HealthSlot,
    report::{Condition, Report, SOURCE_MISSING, StoredReport},
};

/// The shortest and the longest time between two reports of a topic.
const INTERVAL: Duration = Duration::from_secs(1);
const REPEAT: Duration = Duration::from_secs(60);
/// An open transaction of the source is reported after it has held up records for this time.
const BLOCKED_AFTER: Duration = Duration::from_secs(5);

/// Reports by copy.
pub(crate) type Reports = BTreeMap<String, StoredReport>;

/// Remembers what the target has, so that only changes are sent.
pub(super) struct Reporter {
    pub reported: Reports,
    pub report_due: Instant,
    pub lease_due: Instant,
    health: Option<HealthSlot>,
}

impl Reporter {
    pub fn new() -> Self {
        Self { reported: Reports::new(), report_due: Instant::now(), lease_due: Instant::now(), health: None }
    }

    /// Returns the reports that are due. `offset` gives the source offset up to which a partition counts as copied.
    pub fn due(&mut self, session: &Session<'_>, offset: fn(&Partition) -> i64) -> Reports {
        if Instant::now() < self.report_due {
            return Reports::new();
        }
        if session.config.route.is_some() {
            // A route is asked for its report.
            self.report_due = Instant::now() + session.config.takeover;
            return Reports::new();
        }
        self.report_due = Instant::now() + INTERVAL;
        let mut reports = all(session, offset);
        let stalled = reports.iter().filter(|(_, one)| one.condition == Condition::Stalled);
        let problems = stalled
            .filter_map(|(copy, one)| Some(format!("the copy {copy} is held up: {}", one.report.trouble.as_ref()?)));
        self.health.get_or_insert_with(|| session.config.metrics.health.slot()).set(problems.collect(), Vec::new());
        reports.retain(|copy, report| self.reported.get(copy).is_none_or(|last| report.is_due_after(last, REPEAT)));
        reports
    }

    pub fn renew_lease(&mut self, session: &Session<'_>) {
        self.lease_due = Instant::now() + session.config.takeover / 4;
    }

    /// Writes the lease and the reports outside the transaction, which cannot be committed while its records are on
    /// their way. A process on standby would otherwise take over, and `status` would show the flow as silent.
    pub async fn keep_alive(&mut self, session: &Session<'_>) -> ! {
        sleep_until(self.lease_due.max(Instant::now() + session.config.takeover / 8)).await;
        loop {
            self.renew_lease(session);
            let change =
                State { reports: self.due(session, |partition| partition.committed_offset), ..State::default() };
            let records = change.to_records(&session.config.state_topic());
            self.reported.extend(change.reports);
            if let Err(error) = send_all(session.lease_producer(), records).await {
                tracing::debug!(%error, "the lease of the flow could not be renewed during a write");
                self.reported.clear();
            }
            sleep_until(self.lease_due).await;
        }
    }
}

/// Returns a report for each copy.
pub(super) fn all(session: &Session<'_>, offset: fn(&Partition) -> i64) -> Reports {
    let (at_ms, mut reports) = (session.now_ms(), Reports::new());
    for ((copy, index), partition) in session.table.lock().iter() {
        let StoredReport { report, condition, .. } = reports.entry(copy.clone()).or_insert_with(|| {
            StoredReport::new(Report { at_ms, ..Report::default() }, Condition::Following, session.warnings().of(copy))
        });
        // The position of a stopped partition belongs to another log.
        let copied = if partition.position.stopped.is_some() { 0 } else { offset(partition) };
        let lag = partition.source_end.saturating_sub(copied).max(0);
        report.lag_records += lag;
        report.lag_bytes = report.lag_bytes.saturating_add(lag.saturating_mul(partition.record_bytes));
        if lag > 0 && partition.timestamp_ms >= 0 {
            report.lag_ms = report.lag_ms.max(at_ms - partition.timestamp_ms);
        }
        report.gap_offsets += partition.position.gaps().map(|gap| gap.to - gap.from).sum::<i64>();
        let blocked = partition.blocked.filter(|(_, since)| since.elapsed() >= BLOCKED_AFTER).map(|(offset, _)| {
            format!("a transaction is open at offset {offset} of the source; `tidemark txn list` shows it there")
        });
        if let Some(problem) = partition.problem.clone().or(blocked).filter(|_| report.trouble.is_none()) {
            *condition = if problem == SOURCE_MISSING { Condition::SourceMissing } else { Condition::Stalled };
            report.trouble = Some(format!("partition {index}: {problem}"));
        }
    }
    for copy in session.orphans.get().into_iter().flatten() {
        reports.entry(copy.clone()).or_insert_with(|| StoredReport::of_missing_source(&Report::default(), at_ms));
    }
    reports
}
