//! The threads on which requests run, so that they take no time from the caller's runtime.
//!
//! They start with the first request and belong to the process. Opening a store again therefore adds none, and nothing
//! waits for them at the exit.

use tidemark_system::Mutex;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
};

use crate::StoreError;

/// How many threads may wait for a file system.
pub(crate) const FILE_THREADS_MAX: usize = 16;
/// How many more may compute digests and resolve host names.
const OTHER_THREADS_MAX: usize = 8;

static RUNTIME: Mutex<Option<Runtime>> = Mutex::new(None);

fn handle() -> Result<Handle, StoreError> {
    let mut slot = RUNTIME.lock();
    if let Some(runtime) = &*slot {
        return Ok(runtime.handle().clone());
    }
    let runtime = Builder::new_multi_thread()
        .thread_name("store")
        .worker_threads(2)
        .max_blocking_threads(FILE_THREADS_MAX + OTHER_THREADS_MAX)
        .enable_all()
        .build()
        .map_err(|cause| StoreError::unavailable(format!("the threads for its requests did not start ({cause})")))?;
    Ok(slot.insert(runtime).handle().clone())
}

/// Runs a request. Dropping the future cancels it.
pub(crate) async fn run<T: Send + 'static>(
    request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
) -> Result<T, StoreError> {
    let mut task = JoinSet::new();
    task.spawn_on(request, &handle()?);
    task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(panicked()))
}

pub(crate) fn panicked() -> StoreError {
    StoreError::unavailable("the request has ended with a panic; please report this")
}
