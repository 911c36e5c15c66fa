//! Lets a test make the steps of any job fail. Only builds for tests have this.
#![allow(clippy::disallowed_methods, reason = "the file belongs to a test")]

use std::{ffi::OsString, sync::LazyLock, time::Duration};

use tokio::time::sleep;

/// The path of a file with the names of the failing jobs, one in each line.
static LIST: LazyLock<Option<OsString>> = LazyLock::new(|| std::env::var_os("TIDEMARK_TEST_FAILING_JOBS"));

/// Cancels work as soon as the file names its job.
pub(crate) async fn unless_listed<T>(name: &str, work: impl Future<Output = T>) -> Option<T> {
    let Some(path) = &*LIST else { return Some(work.await) };
    let listed = async {
        while !std::fs::read_to_string(path).is_ok_and(|list| list.lines().any(|line| line == name)) {
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        biased;
        () = listed => None,
        done = work => Some(done),
    }
}
