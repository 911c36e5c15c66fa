//! Samples the metrics that no event updates, whenever the page is requested.

use std::sync::Arc;

use super::node::Node;
use crate::{metrics::Gauge, raft::CompactionTotals};

impl Node {
    /// Returns a function that updates the sampled metrics and renders all metrics as Prometheus text.
    pub fn metrics_page(&self) -> impl Fn() -> String + Send + Sync + 'static {
        let (registry, partitions, storage) = (self.registry.clone(), self.partitions.clone(), self.storage.clone());
        let gauge = |name, help| -> Gauge { registry.gauge(name, help, &[]) };
        let count = gauge("tidemark_partitions", "partitions on this broker");
        let bytes = gauge("tidemark_log_bytes", "bytes of all segments");
        let usable = gauge("tidemark_disk_usable_bytes", "free bytes on the disk of the data directory");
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
        move || {
            failing.set(broker.upgrade().map_or(0, |broker| broker.failing_routes() as i64));
            broker.upgrade().inspect(|broker| broker.queues.sample());
            behind.set(partitions.is_clock_behind().into());
            expired.raise_to(partitions.expired_arrivals());
            let dir = partitions.log_dir();
            let sizes = dir.partitions.iter().map(|partition| partition.size_bytes).sum::<u64>();
            count.set(dir.partitions.len() as i64);
            down.set(dir.partitions.iter().filter(|partition| partition.is_down).count() as i64);
            bytes.set(i64::try_from(sizes).unwrap_or(i64::MAX));
            loaded.set(partitions.loaded_members() as i64);
            usable.set(dir.usable_bytes);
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
