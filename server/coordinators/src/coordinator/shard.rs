//! Guards the state of one partition of an internal topic. `shard_task` loads and unloads it.

use std::{fmt, sync::Arc, time::Duration};

use tidemark_system::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};

use super::{
    error::CoordinatorError,
    state_machine::{CurrentTime, Limits, OperationContext, StateMachine},
};
use crate::os::clock::Clock;

/// One shard. Its lock is held briefly and never across an await.
pub struct Shard<M: StateMachine> {
    pub(super) index: i32,
    pub(super) limits: Limits,
    config: Arc<M::Config>,
    clock: Clock,
    began: Instant,
    state: Mutex<ShardState<M>>,
    /// Notified when the next deadline moves earlier, and by [`Self::wake`].
    pub(super) wakes: Notify,
}

/// Whether this broker holds the shard's state.
enum ShardState<M: StateMachine> {
    /// This broker does not lead the partition.
    Inactive,
    /// The state is loading. The queued actions run once it is loaded.
    Loading(Vec<DeferredAction<M>>),
    /// The state is loaded and serves requests.
    Active(Box<M>),
}

type DeferredAction<M> = Box<dyn FnOnce(&mut M, OperationContext<'_, <M as StateMachine>::Config>) + Send>;

impl<M: StateMachine> fmt::Debug for Shard<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Shard").field("index", &self.index).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Shard<M> {
    pub(super) fn new(index: i32, config: Arc<M::Config>, limits: Limits, clock: Clock) -> Self {
        let (began, state) = (Instant::now(), Mutex::new(ShardState::Inactive));
        Self { index, limits, config, clock, began, state, wakes: Notify::new() }
    }

    pub(super) fn at(&self) -> OperationContext<'_, M::Config> {
        let mono_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        OperationContext { now: CurrentTime { mono_ms, wall_ms: self.clock.wall_ms() }, config: &self.config }
    }

    /// Runs a closure on the state, on the caller's task.
    ///
    /// # Errors
    /// Fails if the state is loading or this broker is not the coordinator.
    pub fn with<R>(&self, act: impl FnOnce(&mut M, OperationContext<'_, M::Config>) -> R) -> Result<R, M::Error> {
        let mut state = self.state.lock();
        match &mut *state {
            ShardState::Inactive => Err(CoordinatorError::NotCoordinator.into()),
            ShardState::Loading { .. } => Err(CoordinatorError::LoadInProgress.into()),
            ShardState::Active(active) => {
                let due_before = active.due_ms();
                let result = act(active, self.at());
                if active.due_ms() < due_before {
                    self.wakes.notify_one();
                }
                Ok(result)
            }
        }
    }

    /// Waits for a pending write, up to the commit timeout.
    ///
    /// # Errors
    /// Fails on a timeout or if the leadership is lost. The write may still be committed.
    pub async fn committed<T>(&self, done: oneshot::Receiver<T>) -> Result<T, M::Error> {
        let within = Duration::from_millis(self.limits.commit_timeout_ms);
        match tokio::time::timeout(within, done).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(_)) => Err(CoordinatorError::NotCoordinator.into()),
            Err(_) => Err(CoordinatorError::NotAvailable.into()),
        }
    }

    /// Runs a closure on the state as soon as it is loaded. Does nothing if this broker is not the coordinator.
    pub fn when_active(&self, act: impl FnOnce(&mut M, OperationContext<'_, M::Config>) + Send + 'static) {
        if let ShardState::Loading(later) = &mut *self.state.lock() {
            later.push(Box::new(act));
            return;
        }
        // If another broker is the coordinator, it performs the action itself.
        let _ = self.with(act);
    }

    /// Marks the shard as loading.
    pub(super) fn begin_loading(&self) {
        *self.state.lock() = ShardState::Loading(Vec::new());
    }

    /// Activates the loaded state.
    pub(super) fn begin(&self, mut active: M) {
        let mut state = self.state.lock();
        if let ShardState::Loading(later) = &mut *state {
            later.drain(..).for_each(|act| act(&mut active, self.at()));
        }
        *state = ShardState::Active(Box::new(active));
    }

    /// Drops the state, which fails all waiting requests.
    pub(super) fn resign(&self) {
        let before = std::mem::replace(&mut *self.state.lock(), ShardState::Inactive);
        drop(before);
    }

    /// Wakes the shard's task after a metadata change, which may have moved the partition.
    pub(super) fn wake(&self) {
        self.wakes.notify_one();
    }
}
