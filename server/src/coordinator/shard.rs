//! One partition of an internal topic: whether its state is coordinated here, and the way to it. Not here: the state, what leads
//! here (`keeper`).

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};

use super::{
    error::CoordinatorError,
    machine::{At, Limits, Machine, Now},
};
use crate::os::clock::Clock;

/// A shard; its state is behind one lock that is held for moments and never over an await.
pub struct Shard<M: Machine> {
    pub(super) index: i32,
    pub(super) limits: Limits,
    config: Arc<M::Config>,
    clock: Clock,
    began: Instant,
    state: Mutex<ShardState<M>>,
    /// Told when something is due earlier than before, and at each [`Self::look_again`].
    pub(super) wakes: Notify,
}

/// Whether the state is here.
enum ShardState<M: Machine> {
    /// Elsewhere, or nowhere.
    Away,
    /// Here, once it is loaded; and what is to be done with it then.
    Loading(Vec<Later<M>>),
    /// Here.
    Active(Box<M>),
}

type Later<M> = Box<dyn FnOnce(&mut M, At<'_, <M as Machine>::Config>) + Send>;

impl<M: Machine> fmt::Debug for Shard<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Shard").field("index", &self.index).finish_non_exhaustive()
    }
}

impl<M: Machine> Shard<M> {
    pub(super) fn new(index: i32, config: Arc<M::Config>, limits: Limits, clock: Clock) -> Self {
        let (began, state) = (Instant::now(), Mutex::new(ShardState::Away));
        Self { index, limits, config, clock, began, state, wakes: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, ShardState<M>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn at(&self) -> At<'_, M::Config> {
        let mono_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        At { now: Now { mono_ms, wall_ms: self.clock.wall_ms() }, config: &self.config }
    }

    /// Does something with the state, in the caller's own time.
    ///
    /// # Errors
    /// It is being loaded, or coordinated elsewhere.
    pub fn with<R>(&self, act: impl FnOnce(&mut M, At<'_, M::Config>) -> R) -> Result<R, M::Error> {
        let mut state = self.state();
        match &mut *state {
            ShardState::Away => Err(CoordinatorError::NotCoordinator.into()),
            ShardState::Loading { .. } => Err(CoordinatorError::LoadInProgress.into()),
            ShardState::Active(led) => {
                let due_before = led.due_ms();
                let result = act(led, self.at());
                if led.due_ms() < due_before {
                    self.wakes.notify_one();
                }
                Ok(result)
            }
        }
    }

    /// Waits for an append that is on its way, as long as a commit may take.
    ///
    /// # Errors
    /// It was not committed in time, or the leadership was lost: it may stay, or not.
    pub async fn committed<T>(&self, done: oneshot::Receiver<T>) -> Result<T, M::Error> {
        let within = Duration::from_millis(self.limits.commit_timeout_ms);
        match tokio::time::timeout(within, done).await {
            Ok(Ok(said)) => Ok(said),
            Ok(Err(_)) => Err(CoordinatorError::NotCoordinator.into()),
            Err(_) => Err(CoordinatorError::NotAvailable.into()),
        }
    }

    /// Does something with the state as soon as it is loaded, or never if it is elsewhere.
    pub fn when_led(&self, act: impl FnOnce(&mut M, At<'_, M::Config>) + Send + 'static) {
        if let ShardState::Loading(later) = &mut *self.state() {
            later.push(Box::new(act));
            return;
        }
        // elsewhere, it is done there
        let _ = self.with(act);
    }

    /// The state is coordinated here from now on, and not loaded yet.
    pub(super) fn begin_loading(&self) {
        *self.state() = ShardState::Loading(Vec::new());
    }

    /// It is loaded.
    pub(super) fn begin(&self, mut led: M) {
        let mut state = self.state();
        if let ShardState::Loading(later) = &mut *state {
            later.drain(..).for_each(|act| act(&mut led, self.at()));
        }
        *state = ShardState::Active(Box::new(led));
    }

    /// It is coordinated elsewhere. Whoever waits is told so.
    pub(super) fn resign(&self) {
        let before = std::mem::replace(&mut *self.state(), ShardState::Away);
        drop(before);
    }

    /// The metadata has changed: the partition may be here now, or not any more.
    pub(super) fn look_again(&self) {
        self.wakes.notify_one();
    }
}
