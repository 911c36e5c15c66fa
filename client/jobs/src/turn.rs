//! The time in which one broker has a job: the results of its steps, and the waits between them.

use std::time::Duration;

use futures_util::{
    FutureExt,
    future::{BoxFuture, select_all},
};
use tidemark_system::Backoff;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use crate::{Audience, Runner, Wake};

/// A failure that ends sooner, as most do during an election, is not reported.
const QUIET_FOR: Duration = Duration::from_secs(2);

/// When the next step is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// When the job is woken, or after its interval.
    Woken,
    /// When it is woken, or after this time.
    Within(Duration),
    Now,
    /// The job has ended for good.
    Never,
}

pub(crate) struct Rules<'a> {
    pub name: &'static str,
    pub audience: Audience,
    pub wakes: Vec<Box<dyn Wake + 'a>>,
    pub interval: Duration,
    pub pause: Duration,
    pub backoff: Backoff,
}

/// What a step can ask of the runner. Only one that waits for long needs it.
pub struct Turn<'a> {
    pub(crate) rules: Rules<'a>,
    runner: Runner,
    /// The number of the job, and its consequence.
    key: (u64, String),
    ending: watch::Receiver<bool>,
    has_news: bool,
    /// The number of consecutive failures, and the time of the first.
    failures: Option<(u32, Instant)>,
    chosen_pause: Option<Duration>,
}

impl<'a> Turn<'a> {
    pub(crate) fn new(runner: Runner, rules: Rules<'a>, consequence: String) -> Self {
        let number = {
            let state = &mut runner.state.lock();
            state.last_number += 1;
            state.last_number
        };
        Self {
            rules,
            runner,
            key: (number, consequence),
            ending: watch::channel(false).1,
            has_news: true,
            failures: None,
            chosen_pause: None,
        }
    }

    /// Returns a flag that turns true when the step should finish. See [`crate::Job::finishing_within`].
    pub fn ending(&self) -> watch::Receiver<bool> {
        self.ending.clone()
    }

    /// Resolves when that flag is true.
    pub fn ended(&self) -> BoxFuture<'static, ()> {
        let mut ending = self.ending();
        Box::pin(async move { drop(ending.wait_for(|is_ending| *is_ending).await) })
    }

    /// Resolves when the job is woken.
    pub async fn woken(&mut self) {
        if self.rules.wakes.is_empty() {
            return std::future::pending().await;
        }
        select_all(self.rules.wakes.iter_mut().map(|wake| wake.wait())).await;
        // The next step sees the other changes too.
        for wake in &mut self.rules.wakes {
            wake.wait().now_or_never();
        }
        self.has_news = true;
    }

    /// Returns whether the job has begun, failed or been woken since the last call.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    pub fn is_failing(&self) -> bool {
        self.failures.is_some()
    }

    /// Replaces the pause after this step's failure. `pause` gets the number of consecutive failures, with this one.
    pub fn retry_after(&mut self, pause: impl FnOnce(u32) -> Duration) {
        self.chosen_pause = Some(pause(self.failures.map_or(1, |(count, _)| count.saturating_add(1))));
    }

    /// Says that the job works again, although its step goes on.
    pub fn note_progress(&mut self) {
        if self.failures.take().is_some() {
            let problems = &mut self.runner.state.lock().problems;
            if problems.get(&self.key).is_some_and(|problem| problem.end.is_none()) {
                problems.remove(&self.key);
                tracing::info!(job = self.rules.name, "this failure has ended: {}", self.key.1);
            }
        }
    }

    /// Counts the job as running here until the result is dropped.
    pub(crate) fn begin(&mut self, ending: watch::Receiver<bool>) -> Running {
        self.ending = ending;
        self.has_news = true;
        self.failures = None;
        self.runner.state.lock().totals.entry(self.rules.name).or_default().running += 1;
        Running { runner: self.runner.clone(), name: self.rules.name, key: self.key.clone() }
    }

    pub(crate) fn record(&mut self, result: &Result<Next, String>) {
        self.runner.count_step(self.rules.name, result.is_err());
        let Err(cause) = result else { return self.note_progress() };
        tracing::debug!(job = self.rules.name, "a step has failed: {cause}");
        let (count, since) = self.failures.get_or_insert((0, Instant::now()));
        *count = count.saturating_add(1);
        self.has_news = true;
        if since.elapsed() >= QUIET_FOR || matches!(self.rules.audience, Audience::CheckOfAnyStep(_)) {
            self.runner.report(&self.key, self.rules.audience, cause.clone());
        }
    }

    /// Waits until the next step is due. A change cuts a backoff short, because it may be the cure.
    pub(crate) async fn wait(&mut self, result: Result<Next, String>) {
        let Rules { interval, pause, backoff, .. } = self.rules;
        let (least, most) = match (result, self.chosen_pause.take()) {
            (Ok(Next::Woken), _) => (pause, interval),
            (Ok(Next::Within(most)), _) => (pause, most),
            (Ok(Next::Now | Next::Never), _) => (pause, Duration::ZERO),
            (Err(_), Some(most)) => (backoff.first.min(most), most),
            (Err(_), None) => {
                let most = backoff.after(self.failures.map_or(1, |(count, _)| count));
                // Many brokers may have lost the same peer at the same time.
                (backoff.first, most + most / 1024 * self.runner.random.below(256) as u32)
            }
        };
        if least.is_zero() {
            tokio::task::coop::consume_budget().await;
        } else {
            sleep(least).await;
        }
        if most == Duration::MAX {
            self.woken().await;
        } else if most > least {
            let _ = timeout(most - least, self.woken()).await;
        }
    }
}

/// A job that is not running here has no problem here.
pub(crate) struct Running {
    runner: Runner,
    name: &'static str,
    key: (u64, String),
}

impl Drop for Running {
    fn drop(&mut self) {
        let state = &mut self.runner.state.lock();
        state.totals.entry(self.name).or_default().running -= 1;
        state.problems.remove(&self.key);
    }
}
