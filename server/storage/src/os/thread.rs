//! Starts named threads. The broker has only a few: the journal's sync thread, the checkpoint thread and those of `jobs`.

use std::{
    any::Any,
    io::{self, Write},
    panic::{AssertUnwindSafe, catch_unwind},
    process, thread,
};

/// The exit code after a panic in a vital thread or task.
const EXIT_PANIC: i32 = 70;

/// Starts a named thread.
///
/// # Errors
/// Fails if the operating system cannot create another thread.
pub fn spawn<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> io::Result<thread::JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(run)
}

/// Starts a named thread without which the broker would only appear to work. A panic in it ends the process.
///
/// # Errors
/// As [`spawn`].
pub fn spawn_vital(name: &'static str, run: impl FnOnce() + Send + 'static) -> io::Result<thread::JoinHandle<()>> {
    spawn(name, move || {
        let run = || {
            #[cfg(feature = "test-hooks")]
            super::test_hooks::panic_in(name);
            run();
        };
        if let Err(panic) = catch_unwind(AssertUnwindSafe(run)) {
            exit_after_panic(&format!("thread {name}"), &*panic);
        }
    })
}

/// Ends the process, because the vital thread or task `name` has panicked.
pub(crate) fn exit_after_panic(name: &str, panic: &(dyn Any + Send)) -> ! {
    let cause = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    // A test harness would swallow the output of `eprintln!`, which also panics if standard error is closed.
    let _ = writeln!(
        io::stderr(),
        "tidemark: {name} panicked; exiting so that a supervisor can restart it (exit code {EXIT_PANIC}): {}",
        cause.unwrap_or("the cause is unknown")
    );
    process::exit(EXIT_PANIC)
}

/// Lowers the priority of the calling thread permanently.
pub fn lower_priority() {
    super::platform::calls().lower_thread_priority();
}

/// Blocks the calling thread, which must not be a worker of the runtime.
#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub(crate) fn sleep(duration: std::time::Duration) {
    thread::sleep(duration);
}
