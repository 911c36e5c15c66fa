//! Samples the metrics that no event updates, whenever the page is requested.

use std::sync::Arc;

use tidemark_system::memory as pools;

use super::node::Node;
use crate::{
    api::BrokerServices,
    liveness::Route,
    metadata::{Restore, TopicSettings},
    metrics::{Gauge, Registry},
    os::{descriptors, memory},
    raft::CompactionTotals,
};

impl Node {
    /// Returns a function that updates the sampled metrics and renders all metrics as Prometheus text.
    pub fn metrics_page(&self) -> impl Fn() -> String + Send + Sync + 'static {
        let (registry, partitions, storage) = (self.registry.clone(), self.partitions.clone(), self.storage.clone());
        let gauge = |name, help| -> Gauge { registry.gauge(name, help, &[]) };
        let count = gauge("tidemark_partitions", "partitions on this broker");
        let bytes = gauge("tidemark_log_bytes", "bytes of all segments");
        let usable = gauge("tidemark_disk_usable_bytes", "free bytes on the disk of the data directory");
        let set_aside = gauge("tidemark_set_aside_bytes", "bytes of deleted records that can be restored");
        let syncs = registry.counter("tidemark_journal_syncs_total", "syncs of the journal", &[]);
        let scrubbed = registry.counter(
            "tidemark_scrubbed_bytes_total",
            "bytes of sealed segments that were checked for corruption",
            &[],
        );
        let compacted = |name, help| registry.counter(name, help, &[]);
        let compacted = [
            compacted("tidemark_compaction_read_bytes_total", "bytes of segments read by compaction"),
            compacted("tidemark_compaction_written_bytes_total", "bytes of segments written by compaction"),
            compacted("tidemark_compaction_milliseconds_total", "time that compactions took, their pauses included"),
            compacted("tidemark_compactions_total", "completed log compactions"),
        ];
        let damaged = gauge("tidemark_log_damages", "offset ranges and whole logs that are damaged and refused");
        let down = gauge(
            "tidemark_replicas_down",
            "replicas that are offline because their Raft group stopped or their log is damaged",
        );
        let loaded = gauge("tidemark_raft_members_loaded", "replicas that have their Raft state in memory");
        let behind = gauge("tidemark_clock_behind", "1 while the machine's clock is known to be behind");
        let expired = registry.counter(
            "tidemark_records_expired_on_arrival_total",
            "records that were older than their topic's retention when they arrived",
            &[],
        );
        let (failing, broker) = (
            gauge("tidemark_routes_failing", "routes that have stopped or are retrying"),
            Arc::downgrade(&self.broker),
        );
        registry.adopt(
            "tidemark_journal_sync_seconds",
            "time that a sync of the journal took",
            storage.journal_sync_times(),
        );
        let total = gauge("tidemark_disk_total_bytes", "size of the disk of the data directory");
        let pending = gauge("tidemark_disk_pending_milliseconds", "time that the oldest unfinished sync has taken");
        let full_in = gauge("tidemark_disk_full_in_hours", "time until the disk is full, or -1 if it does not fill up");
        let early = "records that were deleted before their retention had ended, because the disk was nearly full";
        let early = registry.counter("tidemark_records_deleted_early_total", early, &[]);
        move || {
            full_in.set(partitions.disk_full_in().map_or(-1, |left| (left.as_secs() / 3600) as i64));
            early.raise_to(partitions.deleted_early());
            pending.set(storage.disk_watch().pending().as_millis() as i64);
            failing.set(broker.upgrade().map_or(0, |broker| broker.failing_routes() as i64));
            broker.upgrade().inspect(|broker| sample(broker, &registry));
            behind.set(partitions.is_clock_behind().into());
            expired.raise_to(partitions.expired_arrivals());
            let dir = partitions.log_dir();
            let sizes = dir.partitions.iter().map(|partition| partition.size_bytes).sum::<u64>();
            count.set(dir.partitions.len() as i64);
            down.set(dir.partitions.iter().filter(|partition| partition.is_down).count() as i64);
            bytes.set(i64::try_from(sizes).unwrap_or(i64::MAX));
            loaded.set(partitions.loaded_members() as i64);
            total.set(dir.total_bytes);
            usable.set(dir.usable_bytes);
            set_aside.set(partitions.set_aside.bytes() as i64);
            syncs.raise_to(storage.journal_syncs());
            scrubbed.raise_to(storage.scrubbed_bytes());
            let CompactionTotals { bytes_read, bytes_written, micros, logs } = storage.compaction_totals();
            for (counter, total) in compacted.iter().zip([bytes_read, bytes_written, micros / 1000, logs]) {
                counter.raise_to(total);
            }
            damaged.set(i64::try_from(storage.damage_count()).unwrap_or(i64::MAX));
            registry.render()
        }
    }
}

/// Samples the process, and the whole cluster as this broker's metadata shows it.
fn sample(broker: &BrokerServices, registry: &Registry) {
    broker.queues.sample();
    for (name, totals) in broker.jobs.totals() {
        let labels = &[("name", name)];
        registry.gauge("tidemark_jobs_running", "background jobs that this broker owns", labels).set(totals.running);
        registry.counter("tidemark_job_steps_total", "steps of background jobs", labels).raise_to(totals.steps);
        registry.counter("tidemark_job_failures_total", "steps that have failed", labels).raise_to(totals.failures);
    }
    broker.tiering.iter().for_each(|tiering| tiering.sample(registry));
    let (controller, image) = (&broker.controller, broker.controller.image());
    let [mut offline, mut lacking, mut unwritable, mut moving, mut led] = [0; 5];
    for topic in image.topics() {
        let min_in_sync = || {
            TopicSettings::resolve(&topic.configs, image.broker_configs(-1), controller.broker_defaults())
                .min_insync_replicas
        };
        for info in &topic.partitions {
            let (replicas, leader) = (info.broker_ids().len() - info.adding().len(), image.leader_of(info));
            let in_sync = info.isr.iter().filter(|id| image.is_available(**id)).count();
            offline += usize::from(leader.is_none());
            lacking += usize::from(in_sync < replicas);
            unwritable +=
                usize::from(in_sync < replicas && (in_sync * 2 <= replicas || in_sync < min_in_sync() as usize));
            moving += usize::from(info.is_reassigning());
            led += usize::from(leader == Some(broker.node_id));
        }
    }
    let is_controller = controller.active_controller() == Some(broker.node_id) && has_majority(broker);
    let view = controller.liveness().view();
    let silent = view.peers_that(|peer| peer.route == Route::Silent).count();
    let detoured = view.peers_that(|peer| peer.route.detour().is_some()).count();
    for (name, help, value) in [
        ("tidemark_brokers_silent", "other brokers that do not answer", silent),
        ("tidemark_links_cut", "other brokers that this one reaches only through a third", detoured),
        ("tidemark_out_of_service", "1 while the broker sends its clients away", view.own.is_out_of_service.into()),
        ("tidemark_controller_active", "1 on the controller", is_controller.into()),
        ("tidemark_brokers", "registered brokers", image.brokers().len()),
        ("tidemark_brokers_fenced", "brokers that are down", image.brokers().filter(|one| one.fenced).count()),
        ("tidemark_partitions_offline", "partitions of the cluster without a leader", offline),
        (
            "tidemark_partitions_under_replicated",
            "partitions of the cluster with a replica that is not in sync",
            lacking,
        ),
        (
            "tidemark_partitions_under_min_isr",
            "partitions of the cluster with too few replicas for a write",
            unwritable,
        ),
        ("tidemark_partitions_moving", "partitions of the cluster that are being moved", moving),
        ("tidemark_partitions_led", "partitions that this broker leads", led),
        ("tidemark_retention_paused", "1 until a restore is confirmed", (image.restore() != Restore::None).into()),
        ("tidemark_time_seconds", "the broker's time since 1970", (broker.clock.wall_ms() / 1000) as usize),
        ("tidemark_open_files", "open files and sockets", descriptors::open().unwrap_or(0)),
        ("tidemark_open_files_max", "the limit of open files", descriptors::limit() as usize),
        ("tidemark_resident_memory_bytes", "resident memory", memory::resident_bytes().unwrap_or(0) as usize),
        ("tidemark_memory_used_bytes", "the memory that counts against the limit", pools::used_bytes() as usize),
        ("tidemark_memory_limit_bytes", "tidemark.memory.bytes", pools::Limit::of_process().0 as usize),
    ] {
        registry.gauge(name, help, &[]).set(value.try_into().unwrap_or(i64::MAX));
    }
    registry
        .counter(
            "tidemark_stalled_clients_total",
            "clients that did not read while memory was scarce, and were disconnected",
            &[],
        )
        .raise_to(pools::stalled_clients());
    let [records, bytes] = broker.partitions.intake();
    registry
        .counter("tidemark_records_in_total", "records that this broker has taken in as a leader", &[])
        .raise_to(records);
    registry.counter("tidemark_bytes_in_total", "bytes that this broker has taken in as a leader", &[]).raise_to(bytes);
}

/// Below level 3, a leader that has lost the other voters keeps its role, but cannot change anything.
fn has_majority(broker: &BrokerServices) -> bool {
    const SILENCE_MS_MAX: u64 = 10_000;
    let log = broker.partitions.metadata_log();
    let ((voters, _), mut heard) = (log.members(), log.member_progress());
    heard.retain(|one| voters.contains(&one.node) && one.contact_ms.is_some_and(|ms| ms < SILENCE_MS_MAX));
    voters.is_empty() || heard.len() * 2 > voters.len()
}
