//! What the unit tests of several modules use.
#![allow(clippy::unwrap_used, reason = "only tests call this")]

use std::{path::Path, time::Duration};

use bytes::Bytes;
use tidemark_record::{BatchBuilder, BatchHeader, HEADER_LEN, Record, builder};
use tidemark_wire::payload::{ClockId, PayloadClock};
use tokio::time::{Instant, sleep};

use crate::{
    metadata::topic_config::BrokerDefaults,
    os::disk::{Disk, sim::SimDisk},
    partition::{CleanerConfig, PartitionsConfig},
};

/// Returns a disk on which the directory `/data` is durable.
pub fn fresh() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/data")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk
}

/// The clock of every topic with settings for its payloads: the first byte of a value is its time.
#[derive(Debug)]
pub struct FirstByte;

impl PayloadClock for FirstByte {
    fn id(&self) -> ClockId {
        ClockId(1)
    }

    fn read(&self, _: &Bytes, record: &Record<'_>, timestamp_ms: i64, times: &mut Vec<i64>) -> bool {
        times.push(record.value.and_then(<[u8]>::first).map_or(timestamp_ms, |byte| (*byte).into()));
        true
    }
}

pub fn partitions_config(node_id: i32, retention_check_interval_ms: u64) -> PartitionsConfig {
    PartitionsConfig {
        open_clock: |_| Ok(Some(std::sync::Arc::new(FirstByte))),
        node_id,
        retention_check_interval_ms,
        producer_id_expiration_ms: 1000,
        metadata_segment_bytes: 1 << 20,
        replica_lag_ms_max: 30_000,
        broker_defaults: BrokerDefaults::default(),
        cleaner: CleanerConfig::default(),
    }
}

/// Builds a batch of three records, whose timestamps tell its round.
pub fn bytes_of(round: i64) -> Bytes {
    let mut builder = BatchBuilder::new();
    (0..3).for_each(|i| builder.append_plain(round * 10 + i, Some(b"k"), Some(&[round as u8; 50])));
    builder.build().unwrap()
}

/// Edits the header of a batch, and corrects its length and checksum.
pub fn edited(batch: &Bytes, edit: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = BatchHeader::parse(batch).unwrap();
    edit(&mut header);
    builder::sealed(header, &batch[HEADER_LEN..])
}

/// Waits until a condition holds, long enough even for a busy machine.
pub async fn until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "this did not happen in time: {what}");
        sleep(Duration::from_millis(5)).await;
    }
}
