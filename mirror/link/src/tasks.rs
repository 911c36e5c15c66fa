//! The only place of this crate that starts a task.

use tokio::task::JoinHandle;

/// Starts a task on the caller's runtime. A panic ends only that task.
#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub(crate) fn spawn(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(future)
}
