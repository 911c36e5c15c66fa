//! The standard library's locks, without poisoning. A panic in a vital task or thread ends the process. Any other
//! belongs to one connection, and must not make every later user of a lock fail too.
#![allow(clippy::disallowed_types, reason = "this module wraps the locks that the rest of the code must not use")]

pub use std::sync::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};
use std::{
    sync::{self, LockResult, OnceLock, PoisonError, TryLockError, TryLockResult},
    time::Duration,
};

/// How often a thread tries to take a lock before it expects a long wait.
const ATTEMPTS: usize = 100;

static LONG_WAIT: OnceLock<fn(&mut dyn FnMut())> = OnceLock::new();

/// Passes every long wait for a lock to a function, which can first give the thread's other work away. This lasts as long as the
/// process.
#[doc(hidden)]
pub fn wrap_long_waits(wrap: fn(&mut dyn FnMut())) {
    LONG_WAIT.get_or_init(|| wrap);
}

fn taken<G>(attempt: impl Fn() -> TryLockResult<G>, wait: impl Fn() -> LockResult<G>) -> G {
    let mut guard = None;
    if let Some(wrap) = LONG_WAIT.get() {
        take_through(*wrap, &mut |waits| {
            guard = if waits { Some(recovered(wait())) } else { if_free(attempt()) };
            guard.is_some()
        });
    }
    guard.unwrap_or_else(|| recovered(wait()))
}

fn take_through(wrap: fn(&mut dyn FnMut()), take: &mut dyn FnMut(bool) -> bool) {
    for _ in 0..ATTEMPTS {
        if take(false) {
            return;
        }
        std::thread::yield_now();
    }
    wrap(&mut || _ = take(true));
}

fn if_free<T>(result: TryLockResult<T>) -> Option<T> {
    match result {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

fn recovered<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}

/// A value that one thread uses at a time.
#[derive(Debug, Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    /// Blocks until no other thread has the value.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        taken(|| self.0.try_lock(), || self.0.lock())
    }

    /// Takes the value unless another thread has it.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        if_free(self.0.try_lock())
    }

    /// Returns whether a thread has the value at this moment.
    pub fn is_locked(&self) -> bool {
        self.try_lock().is_none()
    }

    /// Returns the value.
    pub fn into_inner(self) -> T {
        recovered(self.0.into_inner())
    }
}

/// A value that many threads read, or one writes.
#[derive(Debug, Default)]
pub struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(sync::RwLock::new(value))
    }

    /// Blocks until no thread writes.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        taken(|| self.0.try_read(), || self.0.read())
    }

    /// Blocks until no other thread reads or writes.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        taken(|| self.0.try_write(), || self.0.write())
    }
}

/// Lets threads wait for a change of a [`Mutex`]'s value. A wait can also end without a notification.
#[derive(Debug, Default)]
pub struct Condvar(sync::Condvar);

impl Condvar {
    /// Releases the lock until a notification.
    pub fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        recovered(self.0.wait(guard))
    }

    /// Like [`Self::wait`], for at most `timeout`.
    pub fn wait_timeout<'a, T>(&self, guard: MutexGuard<'a, T>, timeout: Duration) -> MutexGuard<'a, T> {
        recovered(self.0.wait_timeout(guard, timeout)).0
    }

    /// Wakes one waiting thread.
    pub fn notify_one(&self) {
        self.0.notify_one();
    }

    /// Wakes all waiting threads.
    pub fn notify_all(&self) {
        self.0.notify_all();
    }
}
