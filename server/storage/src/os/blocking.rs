//! Lets rare operations wait for the disk in a task, and checks that no other code does so.

use std::{
    cell::Cell,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use tokio::runtime::{Handle, RuntimeFlavor};

static EXPECTS_STALLS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static OFF_RUNTIME: Cell<bool> = const { Cell::new(false) };
}

/// Runs blocking work after another thread has taken over the worker's other tasks. The calling task waits, so this is
/// for changes of the metadata and the like. Frequent work belongs in a pool of jobs.
#[doc(hidden)]
pub fn off_runtime<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            OFF_RUNTIME.set(self.0);
        }
    }
    let hands_over = !may_wait() && has_workers();
    let _restore = Restore(OFF_RUNTIME.replace(true));
    if hands_over { tokio::task::block_in_place(work) } else { work() }
}

fn has_workers() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Keeps the other tasks of this process running while the kernel blocks a write to the page cache, as it does when a device
/// hangs. From now on, a task gives its worker away for each write, and for each long wait for a lock that a writer may have.
#[doc(hidden)]
pub fn expect_stalls() {
    if has_workers() {
        tidemark_system::wrap_long_waits(|wait| off_runtime(wait));
        EXPECTS_STALLS.store(true, Relaxed);
    }
}

pub(crate) fn expects_stalls() -> bool {
    EXPECTS_STALLS.load(Relaxed)
}

/// Runs a call that changes only the kernel's caches.
pub(crate) fn changing<T>(call: impl FnOnce() -> T) -> T {
    if expects_stalls() { off_runtime(call) } else { call() }
}

/// Returns whether the calling thread can wait for the disk without delaying other tasks.
pub fn may_wait() -> bool {
    OFF_RUNTIME.get() || tokio::task::try_id().is_none()
}

/// Panics in a debug build if a task is about to wait for the disk.
#[track_caller]
pub(crate) fn debug_assert_may_wait() {
    debug_assert!(may_wait(), "a task waits for the disk; move the call into a job, or into `off_runtime`");
}
