//! The declaration of a job, and the loop that runs it.

use std::{fmt::Display, future::pending, pin::pin, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_system::Backoff;
use tidemark_wire::broker::kind;
use tokio::{sync::watch, time::timeout};

use crate::{Audience, Next, Owner, Runner, Turn, Wake, While, turn::Rules};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(2));

/// What a step can return: nothing, a [`Next`], or either in a `Result`.
pub trait Outcome {
    fn into_result(self) -> Result<Next, String>;
}

impl Outcome for () {
    fn into_result(self) -> Result<Next, String> {
        Ok(Next::Woken)
    }
}

impl Outcome for Next {
    fn into_result(self) -> Result<Next, String> {
        Ok(self)
    }
}

impl<T: Outcome, E: Display> Outcome for Result<T, E> {
    fn into_result(self) -> Result<Next, String> {
        self.map_err(|error| error.to_string())?.into_result()
    }
}

/// A step with the state that it keeps while this broker has the job.
trait Steps<'a>: Send {
    fn step<'s>(&'s mut self, turn: &'s mut Turn<'a>) -> BoxFuture<'s, Result<Next, String>>;
}

impl<'a, S: Send, O: Outcome + 'static, F> Steps<'a> for (S, &F)
where
    F: for<'s> Fn(&'s mut S, &'s mut Turn<'a>) -> BoxFuture<'s, O> + Sync,
{
    fn step<'s>(&'s mut self, turn: &'s mut Turn<'a>) -> BoxFuture<'s, Result<Next, String>> {
        (self.1)(&mut self.0, turn).map(O::into_result).boxed()
    }
}

/// Work that a broker repeats. Dropping the future of [`Self::run`] cancels it.
#[must_use]
pub struct Job<'a> {
    turn: Turn<'a>,
    owner: Box<dyn Owner + 'a>,
    until: BoxFuture<'a, ()>,
    grace: Duration,
    finally: Box<dyn Fn() -> BoxFuture<'a, ()> + Send + Sync + 'a>,
}

impl Runner {
    /// Declares a job that every broker runs. `name` labels its metrics. `consequence` begins the sentence about its
    /// failure, such as "old sessions are not removed".
    pub fn job<'a>(&self, name: &'static str, consequence: impl Into<String>) -> Job<'a> {
        let rules = Rules {
            name,
            audience: Audience::Check(kind::JOB),
            wakes: Vec::new(),
            interval: Duration::MAX,
            pause: Duration::ZERO,
            backoff: BACKOFF,
        };
        Job {
            turn: Turn::new(self.clone(), rules, consequence.into()),
            owner: Box::new(While::new(watch::channel(()).1, || true)),
            until: pending().boxed(),
            grace: Duration::ZERO,
            finally: Box::new(|| async {}.boxed()),
        }
    }
}

impl<'a> Job<'a> {
    pub fn owned_by(self, owner: impl Owner + 'a) -> Self {
        Self { owner: Box::new(owner), ..self }
    }

    pub fn woken_by(mut self, wake: impl Wake + 'a) -> Self {
        self.turn.rules.wakes.push(Box::new(wake));
        self
    }

    /// Also takes a step when nothing has woken the job for this long.
    pub fn every(mut self, interval: Duration) -> Self {
        self.turn.rules.interval = interval;
        self
    }

    /// Leaves this time after a step that has succeeded, so that changes which follow each other share the next one.
    pub fn pausing(mut self, pause: Duration) -> Self {
        self.turn.rules.pause = pause;
        self
    }

    /// Sets the pauses after failures, which are otherwise from 200 ms to 2 s. Each is up to a quarter longer.
    pub fn retrying(mut self, first: Duration, longest: Duration) -> Self {
        self.turn.rules.backoff = Backoff::new(first, longest);
        self
    }

    pub fn telling(mut self, audience: Audience) -> Self {
        self.turn.rules.audience = audience;
        self
    }

    /// Ends the job for good when a future resolves.
    pub fn until(self, until: BoxFuture<'a, ()>) -> Self {
        Self { until, ..self }
    }

    /// Lets a step go on for this long after [`Turn::ending`] has turned true. Otherwise it is cancelled at once.
    pub fn finishing_within(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Cleans up after the last step on this broker, before the owner gives the job up.
    pub fn finally(self, finally: impl Fn() -> BoxFuture<'a, ()> + Send + Sync + 'a) -> Self {
        Self { finally: Box::new(finally), ..self }
    }

    /// Takes the first step as soon as this broker has the job.
    pub fn run<F>(self, step: impl Fn() -> F + Send + Sync + 'a) -> BoxFuture<'a, ()>
    where
        F: Future<Output: Outcome + 'static> + Send + 'a,
    {
        self.run_with(|| (), move |(), _| step().boxed())
    }

    /// Keeps a copy of something current: each step catches up, and then waits for a change.
    pub fn follow<E: Display + 'static>(
        self,
        catch_up: impl Fn() -> BoxFuture<'a, Result<(), E>> + Send + Sync + 'a,
        await_change: impl Fn() -> BoxFuture<'a, Result<(), E>> + Send + Sync + 'a,
    ) -> BoxFuture<'a, ()> {
        self.run_with(
            || (),
            move |(), turn| {
                let current = catch_up();
                let changed = await_change();
                Box::pin(async {
                    current.await?;
                    turn.note_progress();
                    changed.await.map(|()| Next::Now)
                })
            },
        )
    }

    /// Like [`Self::run`], for steps with a state. `begin` makes it anew whenever this broker gets the job.
    pub fn run_with<S: Send + 'a, O: Outcome + 'static>(
        self,
        begin: impl Fn() -> S + Send + Sync + 'a,
        step: impl for<'s> Fn(&'s mut S, &'s mut Turn<'a>) -> BoxFuture<'s, O> + Send + Sync + 'a,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut job = self;
            while job.take().await && job.hold(Box::new((begin(), &step))).await {}
        })
    }

    /// Returns false if the job has ended for good.
    fn take(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            tokio::select! {
                biased;
                () = &mut self.until => false,
                () = self.owner.take() => true,
            }
        })
    }

    /// Takes steps while this broker has the job. Returns false if it has ended for good.
    fn hold<'s>(&'s mut self, steps: Box<dyn Steps<'a> + 's>) -> BoxFuture<'s, bool> {
        Box::pin(async {
            let (end, ending) = watch::channel(false);
            let running = self.turn.begin(ending);
            let goes_on = 'held: {
                let mut work = pin!(repeat(&mut self.turn, steps));
                let goes_on = tokio::select! {
                    biased;
                    () = &mut self.until => false,
                    () = self.owner.lost() => true,
                    () = &mut work => break 'held false,
                };
                end.send_replace(true);
                if !self.grace.is_zero() {
                    let _ = timeout(self.grace, work).await;
                }
                goes_on
            };
            drop(running);
            (self.finally)().await;
            self.owner.give_up().await;
            goes_on
        })
    }
}

/// Returns when the job is ending, or has no further step.
async fn repeat<'a>(turn: &mut Turn<'a>, mut steps: Box<dyn Steps<'a> + '_>) {
    let mut ended = turn.ended();
    loop {
        #[cfg(feature = "test-hooks")]
        let name = turn.rules.name;
        let step = steps.step(turn);
        #[cfg(feature = "test-hooks")]
        let step = crate::failing::unless_listed(name, step)
            .map(|result| result.unwrap_or(Err(format!("a test has made {name} fail"))));
        let result = step.await;
        turn.record(&result);
        if result == Ok(Next::Never) {
            return;
        }
        #[cfg(feature = "test-hooks")]
        let is_failing = turn.is_failing();
        let wait = turn.wait(result);
        #[cfg(feature = "test-hooks")]
        let wait = crate::failing::unless_listed(if is_failing { "" } else { name }, wait).map(drop);
        tokio::select! {
            biased;
            () = &mut ended => return,
            () = wait => {}
        }
    }
}
