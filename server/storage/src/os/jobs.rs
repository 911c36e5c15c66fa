//! A bounded pool of threads for work that waits for the disk.
//!
//! The runtime's workers also run Raft's timers, so a worker that waits for half a second can start elections. Threads
//! start on demand and end when they are idle, so an unused pool costs nothing.

use std::{collections::VecDeque, fmt, sync::Arc, time::Duration};

use tidemark_system::{Condvar, Mutex};
use tokio::{sync::oneshot, time::Instant};

use super::{blocking, thread};

/// A thread ends after this long without a job.
const IDLE_MAX: Duration = Duration::from_secs(10);

type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs in the order of their arrival. Clones share the threads. A panic in a job ends the process.
#[derive(Clone)]
pub struct Jobs(Arc<Pool>);

struct Pool {
    name: &'static str,
    threads_max: usize,
    state: Mutex<State>,
    arrived: Condvar,
    finished: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Job>,
    threads: usize,
    running: usize,
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Jobs").field(&self.0.name).finish()
    }
}

impl Jobs {
    /// Creates a pool. With no threads, each job runs on its caller's thread, which makes a test repeatable.
    pub fn new(name: &'static str, threads_max: usize) -> Self {
        let (arrived, finished) = Default::default();
        Self(Arc::new(Pool { name, threads_max, state: Mutex::default(), arrived, finished }))
    }

    /// Whether jobs run on their caller's thread.
    pub fn is_inline(&self) -> bool {
        self.0.threads_max == 0
    }

    /// Queues a job. The caller must hold no lock that the job takes, because it runs the job itself if the pool has no
    /// thread and cannot start one.
    pub fn spawn(&self, job: impl FnOnce() + Send + 'static) {
        self.0.spawn(Box::new(job));
    }

    /// Queues a job at once, and returns its result. Dropping the future does not cancel the job.
    pub fn run<T, F>(&self, job: F) -> impl Future<Output = T> + Send + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.spawn(move || drop(sender.send(job())));
        async {
            // Only a panic drops the sender, and that ends the process.
            let Ok(result) = result.await else { return std::future::pending().await };
            result
        }
    }

    /// Blocks until no job is queued or running.
    pub fn finish(&self) {
        let mut state = self.0.state.lock();
        while state.running > 0 || !state.queue.is_empty() {
            state = self.0.finished.wait(state);
        }
    }
}

impl Pool {
    fn spawn(self: &Arc<Self>, job: Job) {
        let mut state = self.state.lock();
        if state.running + state.queue.len() >= state.threads && state.threads < self.threads_max {
            let pool = Arc::clone(self);
            state.threads += usize::from(thread::spawn_vital(self.name, move || pool.work()).is_ok());
        }
        if state.threads == 0 {
            drop(state);
            return blocking::off_runtime(job);
        }
        state.queue.push_back(job);
        drop(state);
        self.arrived.notify_one();
    }

    fn work(&self) {
        let (mut state, mut idle_since) = (self.state.lock(), None);
        loop {
            if let Some(job) = state.queue.pop_front() {
                state.running += 1;
                drop(state);
                job();
                (state, idle_since) = (self.state.lock(), None);
                state.running -= 1;
                continue;
            }
            if idle_since.is_none() && state.running == 0 {
                self.finished.notify_all();
            }
            let idle = idle_since.get_or_insert_with(Instant::now).elapsed();
            if idle >= IDLE_MAX {
                state.threads -= 1;
                return;
            }
            state = self.arrived.wait_timeout(state, IDLE_MAX - idle);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn no_more_jobs_run_than_the_pool_has_threads_and_the_others_follow() {
        let (jobs, (started, starts), gate) = (Jobs::new("test", 2), mpsc::channel(), Arc::new(Mutex::new(())));
        let closed = gate.lock();
        for number in 0..5 {
            let (started, gate) = (started.clone(), gate.clone());
            jobs.spawn(move || {
                started.send(number).unwrap();
                drop(gate.lock());
            });
        }
        assert_eq!(starts.iter().take(2).sum::<i32>(), 1, "the first two jobs run");
        assert_eq!(jobs.0.state.lock().queue.len(), 3);
        drop(closed);
        jobs.finish();
        assert_eq!(starts.try_iter().count(), 3);
    }
}
