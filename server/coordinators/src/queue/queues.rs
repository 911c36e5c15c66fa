//! The share partitions that this broker leads, and their metrics. One stays loaded until its leader changes, so that
//! its locks expire and its losses are counted while no worker runs.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, OnceLock},
};

use tidemark_system::{Mutex, Random};
use tidemark_wire::queue::{QueueCounts, QueueStatus};
use tokio::sync::watch;

use super::{PendingStore, QueueError, QueueServices, SharePartition, sessions::Sessions, survey::Receivers};
use crate::{
    group::{GroupCoordinator, PartitionId},
    metrics::{Counter, Gauge, Registry},
    os::clock::Clock,
    partition::{OffsetSpec, Partition, Partitions},
    tasks::{self, TaskKind},
};

/// Each share partition has a task and takes a few kB.
const LOADED_MAX: usize = 100_000;

/// The entry point of the module.
pub struct Queues {
    pub(super) partitions: Arc<Partitions>,
    pub(super) groups: Arc<GroupCoordinator>,
    pub(super) clock: Clock,
    pub(super) random: Random,
    pub(super) sessions: Mutex<Sessions>,
    pub(super) receivers: Mutex<Receivers>,
    running: OnceLock<(Box<dyn QueueServices>, watch::Receiver<bool>)>,
    /// The partitions of each group, sorted by id.
    loaded: Mutex<HashMap<String, Vec<Arc<SharePartition>>>>,
    finished: [Counter; 7],
    unfinished: [Gauge; 4],
}

impl fmt::Debug for Queues {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Queues").finish_non_exhaustive()
    }
}

fn place_of(queues: &[Arc<SharePartition>], id: PartitionId) -> Result<usize, usize> {
    queues.binary_search_by_key(&id, |queue| queue.id())
}

impl Queues {
    /// Wakes the fetches for which records have become available without a change of their log.
    pub fn wake_fetches(&self) {
        self.statuses().for_each(drop);
    }
    pub fn new(
        partitions: Arc<Partitions>,
        groups: Arc<GroupCoordinator>,
        clock: Clock,
        random: Random,
        registry: &Registry,
    ) -> Arc<Self> {
        let finished = QueueCounts::NAMES.map(|outcome| {
            registry.counter(
                "tidemark_queue_records_total",
                "records of share groups by their outcome",
                &[("outcome", outcome)],
            )
        });
        let unfinished = ["waiting", "in_progress", "delayed", "unwritten_dead_letter"].map(|state| {
            registry.gauge(
                "tidemark_queue_unfinished_records",
                "records of share groups in the partitions that this broker leads",
                &[("state", state)],
            )
        });
        let (sessions, receivers, running, loaded) = Default::default();
        Arc::new(Self { partitions, groups, clock, random, sessions, receivers, running, loaded, finished, unfinished })
    }

    /// Serves share partitions until `stop` is set. No task starts before the first is opened.
    pub fn start(&self, services: Box<dyn QueueServices>, stop: watch::Receiver<bool>) {
        let _first_wins = self.running.set((services, stop));
    }

    pub(super) fn services(&self) -> Result<&dyn QueueServices, QueueError> {
        self.running.get().map(|(services, _)| &**services).ok_or(QueueError::NotLeader)
    }

    /// Returns a share partition, and its load to wait for. A missing state is created if there is a `start`.
    pub fn open(
        self: &Arc<Self>,
        group_id: &str,
        topic: &str,
        partition: Arc<Partition>,
        start: Option<OffsetSpec>,
    ) -> Result<(Arc<SharePartition>, PendingStore), QueueError> {
        let (_, stop) = self.running.get().filter(|_| partition.role().leads()).ok_or(QueueError::NotLeader)?;
        let id = (partition.topic_id(), partition.partition_index());
        let mut loaded = self.loaded.lock();
        let known = loaded.get(group_id).and_then(|queues| queues.get(place_of(queues, id).ok()?));
        if let Some(queue) = known.filter(|queue| queue.check_current().is_ok()) {
            return Ok((queue.clone(), queue.pending(0, 0)));
        }
        if loaded.values().map(Vec::len).sum::<usize>() >= LOADED_MAX {
            return Err(QueueError::TooMany);
        }
        let queue = Arc::new(SharePartition::new(self.clone(), group_id, topic, partition));
        let queues = loaded.entry(group_id.to_owned()).or_default();
        match place_of(queues, id) {
            Ok(place) => queues[place] = queue.clone(),
            Err(place) => queues.insert(place, queue.clone()),
        }
        drop(loaded);
        let (listed, mut stop) = (Listed(queue.clone()), stop.clone());
        tasks::spawn(TaskKind::Queue, async move {
            let Listed(queue) = &listed;
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                Err(error) = queue.run(start) => {
                    // A state that a mere look has not found may still have to be created.
                    if error == QueueError::NotFound && start.is_some() {
                        queue.partition.note_queue_need(&queue.group_id, queue.leader_epoch, None);
                    }
                    queue.end(error);
                }
            }
        });
        Ok((queue.clone(), queue.pending(0, 0)))
    }

    pub(super) fn of_group(&self, group_id: &str) -> Vec<Arc<SharePartition>> {
        self.loaded.lock().get(group_id).cloned().unwrap_or_default()
    }

    pub(super) fn count(&self, before: &QueueCounts, after: &QueueCounts) {
        for ((counter, before), after) in self.finished.iter().zip(before.values()).zip(after.values()) {
            counter.add((after - before) as u64);
        }
    }

    pub(super) fn all(&self) -> Vec<Arc<SharePartition>> {
        self.loaded.lock().values().flatten().cloned().collect()
    }

    /// Loads the stored queues that no worker has asked for, and creates their missing states. Returns whether there is any.
    pub fn load_stored(self: &Arc<Self>) -> bool {
        let Some(unloaded) = self.partitions.unloaded_queues() else { return false };
        for (group, topic, partition) in unloaded {
            let start = self.groups.share_settings(&group).start_or_earliest(self.clock.wall_ms());
            // Until a load succeeds, the queue holds all records.
            if let Ok((queue, _)) = self.open(&group, &topic, partition, Some(start)) {
                queue.tell_need();
            }
        }
        true
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = (Arc<SharePartition>, QueueStatus)> {
        self.all().into_iter().filter_map(|queue| queue.status().ok().map(|status| (queue, status)))
    }

    /// Updates the gauges.
    pub fn sample(&self) {
        let mut sums = [0; 4];
        for (_, status) in self.statuses() {
            let counts = [status.waiting, status.in_progress, status.delayed, status.unwritten_letters];
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        self.unfinished.iter().zip(sums).for_each(|(gauge, sum)| gauge.set(sum));
    }
}

/// Removes a share partition from the table when its task ends or is dropped.
struct Listed(Arc<SharePartition>);

impl Drop for Listed {
    fn drop(&mut self) {
        let Self(queue) = self;
        queue.end(QueueError::NotLeader);
        let mut loaded = queue.queues.loaded.lock();
        if let Some(queues) = loaded.get_mut(&queue.group_id) {
            queues.retain(|other| !Arc::ptr_eq(other, queue));
            if queues.is_empty() {
                loaded.remove(&queue.group_id);
            }
        }
    }
}
