//! Lets rare operations wait for the disk in a task, and checks that no other code does so.

use std::cell::Cell;

use tokio::runtime::{Handle, RuntimeFlavor};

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
    let has_workers =
        || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    let hands_over = !may_wait() && has_workers();
    let _restore = Restore(OFF_RUNTIME.replace(true));
    if hands_over { tokio::task::block_in_place(work) } else { work() }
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
