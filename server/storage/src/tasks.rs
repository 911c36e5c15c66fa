//! The list of task kinds, and the only function that spawns a task. The kind decides whether a panic ends the process.

use std::{
    future::Future,
    panic::{AssertUnwindSafe, resume_unwind},
};

use futures_util::FutureExt;
use tokio::task::JoinHandle;

use crate::os::thread::exit_after_panic;

/// The purpose of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::manual_non_exhaustive, reason = "the hidden variant is used by other crates")]
pub enum TaskKind {
    /// Accepts connections of one listener; ends at shutdown.
    Listener,
    /// Serves one client connection until it closes.
    Connection,
    /// Runs either end of a connection between brokers until it closes.
    Peer,
    /// Completes one metadata change or one broker message to the controller, even if the caller has disconnected.
    Decision,
    /// Sends one controller command to a partition's leader and waits for the response.
    LeaderRequest,
    /// Transfers the leadership of a partition that cannot be read here.
    Handover,
    /// Applies retention every `log.retention.check.interval.ms`.
    Retention,
    /// Schedules compaction every `log.cleaner.backoff.ms`.
    Compaction,
    /// Follows the metadata's log and its leader.
    Metadata,
    /// Registers this broker with the controller and keeps its session alive.
    Membership,
    /// Starts and stops Raft groups.
    RaftGroups,
    /// Changes the membership of the Raft groups that this broker leads.
    Reconcile,
    /// Runs elections after a leader's broker has failed, or the first election of a new Raft group.
    Failover,
    /// Purges one Raft group's entries below its log start offset.
    Purge,
    /// Restarts a Raft member that has stopped on this broker.
    MemberRestart,
    /// Loads one Raft member's instance, or runs its timers.
    RaftMember,
    /// Sends the heartbeats of a session with another broker, or ends that broker's session.
    RaftSession,
    /// Installs a snapshot from another broker.
    Install,
    /// Forwards one Raft group's queued proposals once its leader has a lease.
    Lease,
    /// Confirms the log of a Raft member that may have lost its tail.
    Confirm,
    /// Runs the group and transaction coordinators.
    Coordinator,
    /// Runs one partition of a share group, or tells new leaders about such partitions.
    Queue,
    /// Reloads the certificates of one port or the keys of one identity provider.
    KeyReload,
    /// Loads a partition's table of idempotency keys, or updates it after one append.
    Dedup,
    /// Indexes the keys or the times of one partition's new records.
    KeyIndex,
    /// Schedules the work on the store, or does that of one partition.
    Tiering,
    /// Downloads a part of a slice.
    Download,
    /// Mirrors this broker's topics to another cluster.
    Mirror,
    /// Runs the edge link of a core or of an edge.
    Link,
    /// Does the work that the connections of MQTT and of devices share.
    Gateway,
    /// Runs one route, or writes one Iceberg table.
    Route,
    /// Waits for SIGTERM and Ctrl-C.
    Signals,
    /// Pings the other brokers, or tells a supervisor that this one runs.
    #[doc(hidden)]
    Liveness,
}

impl TaskKind {
    /// Whether a panic must end the process, because the broker would otherwise only appear to work. A panic in a
    /// connection, the mirror or a route ends just that task, and the broker keeps accepting records.
    fn is_vital(self) -> bool {
        !matches!(self, Self::Connection | Self::Peer | Self::Mirror | Self::Route)
    }
}

/// Starts a task of the given kind.
#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub fn spawn<F>(kind: TaskKind, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // Catch the panic itself. A drop guard would also fire for healthy tasks when a failing test drops its runtime.
    tokio::spawn(AssertUnwindSafe(future).catch_unwind().map(move |ended| match ended {
        Ok(output) => output,
        Err(panic) if !kind.is_vital() || is_shutting_down() => resume_unwind(panic),
        Err(panic) => exit_after_panic(&format!("task {kind:?}"), &*panic),
    }))
}

/// Whether the runtime is being dropped. A task that waited for the disk at that moment runs on, and its next timer panics.
#[allow(clippy::disallowed_methods, reason = "tokio tells it only by cancelling a new task at once")]
fn is_shutting_down() -> bool {
    tokio::spawn(async {}).now_or_never().is_some_and(|ended| ended.is_err())
}

#[cfg(test)]
mod tests {
    use std::{future::pending, sync::mpsc, time::Duration};

    use super::*;
    use crate::os::{blocking::off_runtime, thread};

    #[test]
    #[should_panic(expected = "not a task's")]
    fn a_panic_outside_a_vital_task_does_not_exit_the_process() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async { drop(spawn(TaskKind::Listener, pending::<()>())) });
        // The runtime and its tasks are dropped while this thread unwinds.
        panic!("not a task's");
    }

    #[test]
    fn a_runtime_that_is_dropped_while_a_task_waits_for_the_disk_does_not_exit_the_process() {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_time().build().unwrap();
        let (waits, is_waiting) = mpsc::channel();
        let task = {
            let _entered = runtime.enter();
            spawn(TaskKind::Metadata, async move {
                off_runtime(|| waits.send(()).map(|()| thread::sleep(Duration::from_millis(300)))).unwrap();
                tokio::time::sleep(Duration::from_secs(60)).await;
            })
        };
        is_waiting.recv().unwrap();
        drop(runtime);
        assert!(task.now_or_never().unwrap().is_err());
    }
}
