//! Measures how long the disk takes, including the calls that have not returned. A histogram shows only those that have.
#![allow(clippy::disallowed_methods, reason = "threads and tasks must read the same clock, and tokio's may be paused")]

use std::time::{Duration, Instant};

use tidemark_system::Mutex;

/// The calls on which acknowledgements wait.
#[derive(Debug, Default)]
pub struct DiskWatch(Mutex<Calls>);

#[derive(Debug, Default)]
struct Calls {
    /// When each running call began, and whether it is an append. The oldest is first.
    running: Vec<(Instant, bool)>,
    /// The end and the duration of the last sync.
    last_sync: Option<(Instant, Duration)>,
}

impl DiskWatch {
    /// Runs a call that counts while it lasts.
    pub(crate) fn watch<T>(&self, call: impl FnOnce() -> T) -> T {
        self.watch_as(false, call)
    }

    /// Like [`Self::watch`], for a call that has the lock of a log.
    pub(crate) fn watch_append<T>(&self, append: impl FnOnce() -> T) -> T {
        self.watch_as(true, append)
    }

    fn watch_as<T>(&self, is_append: bool, call: impl FnOnce() -> T) -> T {
        let began = (Instant::now(), is_append);
        self.0.lock().running.push(began);
        let result = call();
        let running = &mut self.0.lock().running;
        if let Some(place) = running.iter().position(|one| *one == began) {
            running.remove(place);
        }
        result
    }

    /// Runs a sync, which also counts until the next one has ended.
    pub(crate) fn watch_sync<T>(&self, sync: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        self.watch(|| {
            let result = sync();
            let now = Instant::now();
            self.0.lock().last_sync = Some((now, now - began));
            result
        })
    }

    /// How long the oldest running call has taken so far.
    pub fn pending(&self) -> Duration {
        self.0.lock().running.first().map_or(Duration::ZERO, |(began, _)| began.elapsed())
    }

    /// Like [`Self::pending`], for appends only.
    pub(crate) fn pending_append(&self) -> Duration {
        let calls = self.0.lock();
        calls.running.iter().find(|(_, is_append)| *is_append).map_or(Duration::ZERO, |(began, _)| began.elapsed())
    }

    /// Like [`Self::pending`], or the duration of the last sync if that is longer.
    pub fn delay(&self) -> Duration {
        let last = self.0.lock().last_sync;
        self.pending().max(last.map_or(Duration::ZERO, |(_, took)| took))
    }

    /// The time since the last sync, or zero while a call runs.
    pub fn rest(&self) -> Duration {
        let calls = self.0.lock();
        let rest = calls.last_sync.map_or(Duration::MAX, |(ended, _)| ended.elapsed());
        if calls.running.is_empty() { rest } else { Duration::ZERO }
    }
}
