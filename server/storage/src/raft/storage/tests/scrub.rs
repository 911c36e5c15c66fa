//! Corruption in sealed segments is found at run time, quarantined, and remembered after a restart.

use super::*;
use crate::{log::Log, raft::storage::scrub::Scrubber};

/// The epoch of the first startup, which wrote all data.
const EPOCH: i32 = 0;

/// Runs one complete pass.
pub(super) fn scrub(storage: &Storage) {
    let mut scrubber = Scrubber::new(std::time::Duration::ZERO);
    scrubber.step(storage);
    while !scrubber.is_through() {
        scrubber.step(storage);
    }
}

fn quarantined(replica: &Replica) -> Vec<(i64, i64)> {
    replica.with_log(|log| log.quarantined().to_vec()).unwrap()
}

/// The offsets at which a read returns the original batch. Reads at other offsets must fail.
pub(super) fn served(replica: &Replica, max_bytes: usize, end: i64) -> Vec<i64> {
    let read_at = |log: &Log, offset: i64| {
        let read = match log.read(offset, max_bytes, true, i64::MAX) {
            Ok(read) => read,
            Err(ReadError::Damaged { from, to }) => {
                assert!(from <= offset && offset < to);
                return None;
            }
            Err(error) => panic!("{error}"),
        };
        let bytes = read.to_vec().unwrap();
        // The following batches in the same read must be intact too.
        let (mut rest, mut next) = (bytes.as_slice(), offset / 3 * 3);
        while !rest.is_empty() {
            let header = batch::verify(&rest[..BatchHeader::parse(rest).unwrap().size_in_bytes()]).unwrap();
            assert_eq!((header.base_offset, header.base_timestamp), (next, next / 3 * 10), "read from {offset}");
            assert_eq!(header.partition_leader_epoch, EPOCH);
            next = header.next_offset();
            rest = &rest[header.size_in_bytes()..];
        }
        Some(offset)
    };
    replica.with_log(|log| (0..end).filter_map(|offset| read_at(log, offset)).collect()).unwrap()
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn any_corrupt_byte_of_a_sealed_segment_is_found_and_served_around() {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let config = LogConfig { index_interval_bytes: 600, ..log_config() };
    let replica = storage.create_replica(KEY, "t-0", config, ReplicaKind::Solo).unwrap();
    (0..40).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.checkpoint().unwrap();
    scrub(&storage);
    assert_eq!((quarantined(&replica), storage.damage_count()), (vec![], 0));
    let sealed = replica.with_log(|log| log.sealed_segments().collect::<Vec<_>>()).unwrap();
    assert!(sealed.len() > 2);
    assert_eq!(storage.scrubbed_bytes(), sealed.iter().map(|(_, size)| u64::from(*size)).sum::<u64>());
    drop((replica, storage));
    let (base, size) = sealed[1];
    let path = Path::new(DIR).join(format!("t-0/{base:020}.log"));
    for place in 0..size as usize {
        let corrupted = disk.process_killed();
        let storage = open(&corrupted).unwrap();
        let replica = only_replica(&storage);
        corrupted.corrupt(&path, place, 0x10);
        scrub(&storage);
        let found = quarantined(&replica);
        let [(from, to)] = found[..] else { panic!("byte {place}: {found:?}") };
        assert!(from >= base && to <= sealed[2].0 && to - from < 15, "byte {place}: {found:?}");
        assert_eq!(served(&replica, usize::MAX, 120), (0..from).chain(to..120).collect::<Vec<_>>(), "byte {place}");
        assert_eq!(storage.damage_count(), 1);
        scrub(&storage);
        assert_eq!(quarantined(&replica), found, "found twice, told once");
        if place % 50 == 0 {
            storage.checkpoint().unwrap();
            let again = open(&corrupted.power_cut(1)).unwrap();
            assert_eq!(quarantined(&only_replica(&again)), found, "the damage is remembered after a restart");
        }
    }
}

#[test]
fn a_segment_that_changed_under_the_scrub_is_not_taken_for_corruption() {
    let (disk, _storage, replica) = one_replica();
    (0..40).for_each(|round| assert!(append(&replica, round).is_ok()));
    let (base, _) = replica.with_log(|log| log.sealed_segments().nth(1)).unwrap().unwrap();
    let path = Path::new(DIR).join(format!("t-0/{base:020}.log"));
    disk.corrupt(&path, 300, 1);
    let mark = crate::log::ScrubMark::start(base);
    let scrub = replica.with_log(|log| log.scrub(mark)).unwrap().unwrap().unwrap();
    let found = scrub.read_on(u64::MAX).unwrap();
    assert!(found.bad.len() == 1 && found.rest.is_none());
    // Undo the corruption before the second check, as if the segment had been rewritten.
    disk.corrupt(&path, 300, 1);
    assert!(!replica.set_aside(&found.bad[0]));
    assert_eq!(quarantined(&replica), []);
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn a_read_detects_corruption_outside_the_batch_checksum() {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let replica = storage
        .create_replica(KEY, "t-0", LogConfig { index_interval_bytes: 600, ..log_config() }, ReplicaKind::Solo)
        .unwrap();
    (0..21).for_each(|round| assert!(append(&replica, round).is_ok()));
    assert_eq!(replica.with_log(|log| log.segment_count()).unwrap(), 3);
    let whole = (0..63).collect::<Vec<_>>();
    assert_eq!(served(&replica, 1, 63), whole);
    let mut corrupted_bytes = 0;
    for base in crate::log::segments_in(&disk, &Path::new(DIR).join("t-0")).unwrap() {
        let path = Path::new(DIR).join(format!("t-0/{base:020}.log"));
        let mut scan = crate::log::FrameScan::open(&disk, &path).unwrap();
        while let Some(crate::log::ScanItem::Frame { position, header, .. }) = scan.next_scanned().unwrap() {
            for (byte, bit) in (0..16).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
                disk.corrupt(&path, position as usize + byte, 1 << bit);
                let found = served(&replica, 1, 63);
                let about = format!("segment {base} at {position}, bit {bit} of byte {byte}");
                if !header.is_internal() {
                    assert!(!found.contains(&header.base_offset), "{about}");
                }
                let behind = header.next_offset() + 15;
                assert!(
                    found.iter().filter(|offset| **offset >= behind).eq(whole.iter().filter(|o| **o >= behind)),
                    "{about}"
                );
                disk.corrupt(&path, position as usize + byte, 1 << bit);
                corrupted_bytes += 1;
            }
        }
    }
    assert!(corrupted_bytes > 2000);
    assert_eq!(served(&replica, 1, 63), whole);
}
