//! What a broker knows of its jobs: their counts, and which of them keep failing.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_system::{Mutex, Random};
use tidemark_wire::{
    broker::BrokerProblem,
    health::{HealthSource, Loss},
};
use tokio::time::Instant;

/// The jobs of one broker. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Runner {
    pub(crate) random: Random,
    pub(crate) state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub totals: BTreeMap<&'static str, Totals>,
    /// The last cause of each failure, by the number of its job and its consequence. Other work has the number 0.
    pub problems: BTreeMap<(u64, String), Problem>,
    pub last_number: u64,
}

#[derive(Debug)]
pub(crate) struct Problem {
    /// It is empty if only the log has the failure.
    kind: &'static str,
    cause: String,
    /// When it ends by itself.
    pub end: Option<Instant>,
}

/// The counts of all jobs with one name.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    pub running: i64,
    pub steps: u64,
    pub failures: u64,
}

/// Who hears of a job that keeps failing. The metrics count every failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// The log has it, and it is a problem of this kind until a step succeeds.
    Check(&'static str),
    /// The same from the first failure on, and for 30 seconds after the last. This is for a job whose steps serve
    /// different partitions, so that one which works does not hide one which fails.
    CheckOfAnyStep(&'static str),
    /// The job's part reports it to the check.
    Log,
    /// The job's part also logs it.
    Nobody,
}

/// A job that keeps failing is tried again well within this time.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);

impl Problem {
    fn has_ended(&self) -> bool {
        self.end.is_some_and(|end| end <= Instant::now())
    }
}

impl Runner {
    /// `random` spreads the pauses after failures.
    pub fn new(random: Random) -> Self {
        Self { random, ..Self::default() }
    }

    /// Reports a failure of work that is not a job, as [`Audience::CheckOfAnyStep`] does.
    pub fn note_failure(&self, kind: &'static str, consequence: &str, cause: String) {
        self.report(&(0, consequence.to_owned()), Audience::CheckOfAnyStep(kind), cause);
    }

    /// Counts a step of a job, or a piece of work that the job has started.
    pub fn count_step(&self, name: &'static str, has_failed: bool) {
        if let Some(totals) = self.state.lock().totals.get_mut(name) {
            totals.steps += 1;
            totals.failures += u64::from(has_failed);
        }
    }

    /// Logs a cause unless it is known.
    pub(crate) fn report(&self, key @ (_, consequence): &(u64, String), audience: Audience, cause: String) {
        let (kind, end) = match audience {
            Audience::Check(kind) => (kind, None),
            Audience::CheckOfAnyStep(kind) => (kind, Some(Instant::now() + REMEMBERED_FOR)),
            Audience::Log => ("", None),
            Audience::Nobody => return,
        };
        let problems = &mut self.state.lock().problems;
        if problems.get(key).is_none_or(|known| known.cause != cause || known.has_ended()) {
            tracing::warn!("{consequence}, and the broker keeps trying: {cause}");
        }
        problems.insert(key.clone(), Problem { kind, cause, end });
    }

    /// Returns the counts of each job that has run on this broker.
    pub fn totals(&self) -> BTreeMap<&'static str, Totals> {
        self.state.lock().totals.clone()
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for Runner {
    fn problems(&self) -> Vec<BrokerProblem> {
        let problems = &self.state.lock().problems;
        let shown = problems.iter().filter(|(_, problem)| !problem.kind.is_empty() && !problem.has_ended());
        let describe = |consequence, Problem { kind, cause, end }: &Problem| {
            let note = end.map(|_| format!(" (this has happened within the last {} s)", REMEMBERED_FOR.as_secs()));
            BrokerProblem::new(kind, format!("{consequence}: {cause}{}", note.unwrap_or_default()))
        };
        shown.map(|((_, consequence), problem)| describe(consequence, problem)).collect()
    }

    fn losses(&self) -> Vec<Loss> {
        Vec::new()
    }
}
