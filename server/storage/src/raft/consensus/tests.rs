//! Tests with openraft's storage suite, and with in-process members on a network that can drop and delay messages.

use std::{path::Path, sync::Arc};

use uuid::Uuid;

use crate::{
    fixtures::fresh,
    journal::JournalConfig,
    log::LogConfig,
    os::{
        disk::{Disk, SharedDisk, sim::SimDisk},
        random::Random,
    },
    raft::{NodeId, Replica, ReplicaKey, ReplicaKind, Storage, StorageConfig},
};

mod backpressure;
mod cluster;
mod confirm;
mod crash;
mod descriptors;
mod gated_disk;
mod hostile;
mod idle;
mod last_voter;
mod members;
mod partial_write;
mod planted;
mod restarts;
mod snapshot;
mod speed;
mod stalled_disk;
mod story;
mod suite;
mod transfer;
mod traps;

const KEY: ReplicaKey = (Uuid::from_u128(7), 0);

fn open_storage(disk: SharedDisk, broker: i32) -> Arc<Storage> {
    let journal = JournalConfig { initial_file_bytes: 16 << 10, file_bytes_max: 64 << 10, inline_sync: false };
    let config = StorageConfig { journal, reserve_bytes: 0, ..StorageConfig::new("/data/broker".into(), broker) };
    Storage::open(disk, &config, &Random::os()).unwrap()
}

fn log_config() -> LogConfig {
    LogConfig { segment_bytes: 4000, index_interval_bytes: 400, ..LogConfig::default() }
}

fn make(storage: &Storage, kind: ReplicaKind<'_>) -> Arc<Replica> {
    storage.create_replica(KEY, "t-0", log_config(), kind).unwrap()
}

fn node(broker: i32) -> NodeId {
    NodeId::new(broker, 1)
}
