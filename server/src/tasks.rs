//! The census of tasks, and the only place that starts one. Each kind says what a panic in it means.

use std::{
    future::Future,
    panic::{AssertUnwindSafe, resume_unwind},
    process,
};

use futures_util::FutureExt;
use tokio::task::JoinHandle;

/// Exit code of a process that ended because a task that it cannot live without panicked.
const EXIT_PANIC: i32 = 70;

/// What a task is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskKind {
    /// Accepts connections of one listener; ends at shutdown.
    Listener,
    /// Serves one connection; ends with it.
    Connection,
    /// Carries the calls of one connection between brokers, at either end; ends with it.
    Peer,
    /// Carries one change of the metadata, or one message of a broker to the controller, to its end, even if whoever asked leaves.
    Decision,
    /// Carries one order of the controller to a partition's leader; ends with its answer.
    Order,
    /// Lets another replica lead a partition that cannot be read here.
    Handover,
    /// Lets retention act, every `log.retention.check.interval.ms`.
    Retention,
    /// Sees to it that compacted topics are compacted, every `log.cleaner.backoff.ms`.
    Compaction,
    /// Follows the metadata's log and its leader.
    Metadata,
    /// Talks to the controller.
    Membership,
    /// Starts and stops Raft groups.
    RaftGroups,
    /// Changes the members of groups that are led here.
    Reconcile,
    /// Finds new leaders for groups whose leader's broker is gone, and the first leader of one new group.
    Succession,
    /// Lets one group give up what lies below its log start.
    Purge,
    /// Brings one group's member up again that ended here.
    Revive,
    /// Puts one log that another broker sent in the place of the one here.
    Install,
    /// Hands one group's proposals on once its leader may write.
    Lease,
    /// Has one member's log confirmed that may have lost its end.
    Confirm,
    /// Coordinates consumer groups: their deadlines, their log's leaders, their writes.
    Coordinator,
    /// Reloads the certificates of one port or the keys of one identity provider.
    KeyReload,
    /// Loads a partition's table of idempotency keys, or updates it after one append.
    Dedup,
    /// Mirrors this broker's topics to another cluster.
    Mirror,
    /// Waits for SIGTERM and Ctrl-C.
    Signals,
}

impl TaskKind {
    /// Without it the broker would look alive and not be: a panic ends the process. One connection's panic ends that
    /// connection only, and the mirror's only the mirror: the edge goes on taking records.
    fn is_vital(self) -> bool {
        !matches!(self, Self::Connection | Self::Peer | Self::Mirror)
    }
}

/// Starts a task of a kind.
#[allow(clippy::disallowed_methods, reason = "this is the seam")]
pub fn spawn<F>(kind: TaskKind, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(async move {
        // caught where it happened: a test that panics while a runtime is its own drops tasks that are well
        match AssertUnwindSafe(future).catch_unwind().await {
            Ok(output) => output,
            Err(panic) if !kind.is_vital() => resume_unwind(panic),
            Err(_) => {
                eprintln!(
                    "tidemark: task {kind:?} panicked; ending, so that a supervisor can start anew (exit code {EXIT_PANIC})"
                );
                process::exit(EXIT_PANIC)
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[test]
    #[should_panic(expected = "not a task's")]
    fn a_panic_beside_a_vital_task_is_not_its_own() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async { drop(spawn(TaskKind::Listener, pending::<()>())) });
        // the runtime goes first, and its tasks with it, while this thread panics
        panic!("not a task's");
    }
}
