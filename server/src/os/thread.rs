//! Starts named threads. The broker has only a few, chiefly the journal's sync thread.

use std::{io, thread};

/// The `nice` value of background threads.
const BACK: i32 = 10;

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

/// Lowers the priority of the calling thread permanently.
pub fn lower_priority() {
    // On Linux this affects only the calling thread. If it is not permitted, the priority stays unchanged.
    let _ = rustix::process::setpriority_process(None, BACK);
}
