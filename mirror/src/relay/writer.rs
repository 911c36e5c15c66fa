//! Writes queued batches to the target and commits them together with their source positions. `pacing` decides how
//! much a write takes.

use std::time::Duration;

use tidemark_client::{BatchProducer, ClientError};
use tokio::time::{Instant, timeout_at};

use super::{
    reports::{self, Reporter, Reports},
    session::{Session, Stop, stopped},
    state::State,
    write::{self, Uncommitted},
};
use crate::report::Condition;

/// The longest time that a record waits for a commit because commits are slow.
const COMMIT_DELAY_MAX: Duration = Duration::from_secs(1);
/// The longest time that a transaction stays open for further writes while there is a backlog.
const BACKLOG_TIME_MAX: Duration = Duration::from_secs(10);
/// How long the position may wait for its commit while a filter lets no record through. Each commit syncs the disk.
const POSITIONS_DELAY: Duration = Duration::from_secs(2);

struct Writer<'a> {
    session: &'a Session<'a>,
    producer: &'a mut BatchProducer,
    reporter: Reporter,
    uncommitted: Uncommitted,
    /// When the open transaction began, and its largest batch.
    begun: Option<Instant>,
    batch_bytes: usize,
    /// The number of writes so far, which rotates the partitions.
    round: usize,
}

/// Runs until the first commit after `stop`. After an error, the caller must restart the producer and read the
/// positions again.
pub(crate) async fn run(session: &Session<'_>, producer: &mut BatchProducer, stop: &Stop) -> Result<(), ClientError> {
    producer.add_to_every_transaction(&session.config.state_topic(), 0);
    let (reporter, uncommitted) = (Reporter::new(), Uncommitted::default());
    let mut writer = Writer { session, producer, reporter, uncommitted, begun: None, batch_bytes: 0, round: 0 };
    let result = writer.run(stop).await;
    if let (Err(_), Some(begun)) = (&result, writer.begun) {
        session.pacing().on_failure(writer.batch_bytes, begun.elapsed());
    }
    result
}

impl Writer<'_> {
    async fn run(&mut self, stop: &Stop) -> Result<(), ClientError> {
        let (table, config) = (&self.session.table, self.session.config);
        // The first write of a session is committed at once, so that even a session that soon fails makes progress.
        let (mut commit_due, mut backlog_time) = (Instant::now(), Duration::ZERO);
        // When positions that have passed only filtered records are committed, and whether there are any.
        let (mut positions_due, mut are_positions_waiting) = (Instant::now(), false);
        while !*stop.borrow() {
            if !write::has_work(table) {
                let due = self.reporter.report_due.min(self.reporter.lease_due);
                // After a quiet period the commit is overdue, so a single record does not wait for the interval.
                let woken = timeout_at(
                    if are_positions_waiting { due.min(positions_due) } else { due },
                    table.writable.notified(),
                );
                tokio::select! {
                    _ = woken => {}
                    () = stopped(stop) => {}
                }
            }
            let backlog_until = Instant::now() + backlog_time;
            while self.write().await? && !*stop.borrow() {
                let is_open = match write::has_work(table) {
                    true => Instant::now() < commit_due.max(backlog_until),
                    false => {
                        Instant::now() < commit_due && timeout_at(commit_due, table.writable.notified()).await.is_ok()
                    }
                };
                if !is_open {
                    break;
                }
            }
            let (has_records, reports) = (!self.uncommitted.is_empty(), self.due_reports());
            are_positions_waiting = config.filter.is_some()
                && reports.is_empty()
                && Instant::now() < positions_due.min(self.reporter.lease_due)
                && self.uncommitted.clear_if_without_batches()
                && table.lock().values().all(|partition| partition.is_stored);
            if are_positions_waiting {
                self.begun = None;
            } else if let Some(took) = self.commit(reports).await? {
                positions_due = Instant::now() + POSITIONS_DELAY;
                // On a slow link, transactions grow so that commits take a small part of the time.
                commit_due = Instant::now() + config.commit_interval.max((took * 4).min(COMMIT_DELAY_MAX));
                if has_records {
                    backlog_time = (took * 8).min(BACKLOG_TIME_MAX);
                }
            }
        }
        let mut reports = reports::all(self.session, |partition| partition.position.next_offset);
        reports.retain(|_, report| report.condition != Condition::SourceMissing);
        reports.values_mut().for_each(|report| report.condition = Condition::Exited);
        self.commit(reports).await.map(drop)
    }

    fn due_reports(&mut self) -> Reports {
        self.reporter.due(self.session, |partition| partition.position.next_offset)
    }

    /// Begins a transaction whose timeout suffices for `bytes`.
    async fn begin(&mut self, bytes: usize) -> Result<(), ClientError> {
        let mut pacing = self.session.pacing().clone();
        if self.session.config.is_exactly_once {
            pacing.fit_timeout(self.producer, bytes).await?;
        }
        self.producer.set_in_flight_max(pacing.requests_in_flight());
        *self.session.pacing() = pacing;
        (self.begun, self.batch_bytes) = (Some(Instant::now()), 0);
        Ok(())
    }

    /// Writes one step of what is queued, and advances the positions. Returns false if the step has to wait for the
    /// next transaction.
    async fn write(&mut self) -> Result<bool, ClientError> {
        let (session, table) = (self.session, &self.session.table);
        let step_bytes = session.pacing().write_bytes();
        let Some(plan) = write::plan(table, step_bytes, self.round) else { return Ok(true) };
        let bytes = plan.bytes + write::dirty_bytes(table);
        match self.begun {
            Some(begun) if !session.pacing().has_time_for(bytes, begun.elapsed()) => return Ok(false),
            Some(_) => {}
            None => self.begin(bytes).await?,
        }
        (self.round, self.batch_bytes) = (plan.next_round, self.batch_bytes.max(plan.batch_bytes));
        let (begun, (writes, pending)) = (Instant::now(), plan.take(table));
        table.fetchable.notify_one();
        let outcomes = tokio::select! {
            outcomes = self.producer.write(writes) => outcomes?,
            never = self.reporter.keep_alive(session) => match never {},
        };
        if outcomes.iter().all(|outcome| outcome.rejection.is_none()) {
            session.pacing().on_written(plan.bytes, begun.elapsed());
        }
        self.uncommitted.add(table, pending, outcomes);
        Ok(true)
    }

    /// Commits the changed positions and the reports. Returns how long that took, or `None` if nothing was due.
    async fn commit(&mut self, reports: Reports) -> Result<Option<Duration>, ClientError> {
        let (session, table) = (self.session, &self.session.table);
        let mut change = State { reports, ..State::default() };
        for (key, partition) in table.lock().iter_mut().filter(|(_, partition)| partition.is_dirty) {
            partition.is_dirty = false;
            partition.update_oldest();
            change.positions.insert(key.clone(), partition.position.clone());
        }
        if self.begun.is_none() {
            let entries = change.positions.len() + change.reports.len();
            if entries == 0 && Instant::now() < self.reporter.lease_due {
                return Ok(None);
            }
            self.begin(entries * write::POSITION_BYTES).await?;
        }
        let begun = Instant::now();
        let next_offset = change.commit(self.producer, &session.config.state_topic()).await?;
        session.pacing().on_committed(begun.elapsed());
        self.begun = None;
        self.reporter.renew_lease(session);
        self.reporter.reported.extend(change.reports);
        self.uncommitted.on_committed(table, &change.positions);
        session.memory.committed.lock().apply_own(change.positions, next_offset);
        Ok(Some(begun.elapsed()))
    }
}
