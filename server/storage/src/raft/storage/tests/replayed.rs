//! Replay must recreate the same segments with the same bytes, regardless of the topic's settings.

use super::*;
use crate::log::Log;

/// Every segment of the only replica with its bytes.
fn segments(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    let dir = Path::new(DIR).join("t-0");
    let mut found = Vec::new();
    for entry in disk.read_dir(&dir).unwrap() {
        if entry.name.ends_with(".log") {
            let file = disk.open(&dir.join(&entry.name), OpenMode::Read).unwrap();
            let mut bytes = vec![0; entry.len as usize];
            file.read_exact_at(&mut bytes, 0).unwrap();
            found.push((entry.name, bytes));
        }
    }
    found
}

#[test]
fn a_topic_with_small_segments_has_the_same_ones_after_a_crash() {
    let (disk, storage, replica) = one_replica();
    for round in 0..100 {
        append(&replica, round).unwrap();
        match round {
            15 => storage.checkpoint().unwrap(),
            // Settings may change between two starts, and back.
            20 => replica.configure(LogConfig { segment_bytes: 400, ..log_config() }, i64::MAX, i64::MAX),
            35 => replica.configure(log_config(), i64::MAX, i64::MAX),
            // Delete all records, so that the next one opens a segment although the last was not full.
            45 => {
                replica.move_log_start(i64::MAX).unwrap();
                storage.sync().unwrap();
                replica.delete_old_segments().unwrap();
            }
            _ => {}
        }
    }
    storage.sync().unwrap();
    let before = segments(&disk);
    assert!(before.len() > 2);
    for after in [disk.process_killed(), disk.power_cut(0), disk.power_cut(7)] {
        let storage = open(&after).unwrap();
        assert_eq!(rounds(&only_replica(&storage)), (46..100).collect::<Vec<i64>>());
        let mut found = segments(&after);
        only_replica(&storage).delete_old_segments().unwrap();
        found.retain(|(name, _)| *name >= before[0].0);
        let names = |segments: &[(String, Vec<u8>)]| segments.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>();
        assert_eq!(names(&found), names(&before));
        assert!(found == before, "the same names with other bytes");
    }
}

#[test]
fn stale_bytes_after_a_sealed_segment_are_truncated() {
    let (disk, storage, replica) = one_replica();
    (0..30).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.close().unwrap();
    let before = segments(&disk);
    let path = |place: usize, suffix: &str| {
        let name: &str = &before[place].0;
        Path::new(DIR).join("t-0").join(name.replace("log", suffix))
    };
    for index_too in [true, false] {
        let corrupted = disk.process_killed();
        // Plant a valid batch from a lost history at the offset where the next segment begins.
        let (header, batch) = before[2].1.split_at(104);
        assert_eq!(batch::verify(header).unwrap().size_in_bytes(), 104);
        let len = BatchHeader::parse(batch).unwrap().size_in_bytes();
        let file = corrupted.open(&path(1, "log"), OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[std::io::IoSlice::new(&batch[..len])], before[1].1.len() as u64).unwrap();
        if !index_too {
            corrupted.remove_file(&path(1, "index")).unwrap();
        }
        for _ in 0..2 {
            let storage = open(&corrupted).unwrap();
            let replica = only_replica(&storage);
            assert_eq!(scrub::served(&replica, usize::MAX, 90), (0..90).collect::<Vec<_>>());
            assert_eq!(replica.with_log(|log| log.quarantined().to_vec()).unwrap(), []);
            assert!(segments(&corrupted) == before, "index {index_too}");
        }
    }
}

#[test]
fn truncated_frames_stay_gone_after_write_caching_is_enabled() {
    let mut came_near = 0;
    for seed in 0..64 {
        let (disk, storage, replica) = one_replica();
        append(&replica, 0).unwrap();
        storage.checkpoint().unwrap();
        append(&replica, 1).unwrap();
        drop((replica, storage));
        let disk = disk.power_cut(seed);
        let len = |disk: &SimDisk| segments(disk)[0].1.len();
        let found = len(&disk);
        let kept = rounds(&only_replica(&open(&disk).unwrap()));
        came_near += usize::from(len(&disk) < found);
        // The process is killed before the truncation is synced, so the next one sees nothing to truncate.
        let disk = disk.process_killed();
        let storage = open(&disk).unwrap();
        storage.set_write_caching(&[only_replica(&storage)], true).unwrap();
        let disk = disk.power_cut(seed);
        assert_eq!(rounds(&only_replica(&open(&disk).unwrap())), kept, "seed {seed}");
    }
    assert!(came_near > 0, "no power cut kept segment data that the journal lost");
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn truncated_frames_stay_gone_under_write_caching() {
    let files = |disk: &SimDisk| segments(disk).iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
    let mut came_near = 0;
    for seed in 0..300 {
        let (disk, storage, replica) = one_replica();
        replica.configure(log_config(), i64::MAX, i64::MAX);
        append(&replica, 0).unwrap();
        let replicas = [replica];
        // The checkpoint records write caching, but later entries go through the journal.
        storage.set_write_caching(&replicas, true).unwrap();
        storage.set_write_caching(&replicas, false).unwrap();
        for round in 1..11 {
            append(&replicas[0], round).unwrap();
        }
        storage.sync().unwrap();
        for round in 11..14 {
            append(&replicas[0], round).unwrap();
        }
        drop((replicas, storage));
        // The power cut can leave intact data after a torn write.
        let disk = disk.power_cut(seed);
        let found = files(&disk);
        let kept = rounds(&only_replica(&open(&disk).unwrap()));
        came_near += usize::from(files(&disk) < found);
        let disk = disk.process_killed();
        let storage = open(&disk).unwrap();
        append(&only_replica(&storage), 70).unwrap();
        let left = rounds(&only_replica(&open(&disk.power_cut(seed * 31)).unwrap()));
        assert!(left == kept || left == [&kept[..], &[70]].concat(), "seed {seed}: {left:?}, {kept:?} were found");
    }
    assert!(came_near > 0, "no power cut kept segment data that the journal lost");
}

/// One record of an idempotent producer.
fn produce(replica: &Arc<Replica>, sequence: i32) {
    let mut builder = BatchBuilder::new().producer(7, 0, sequence);
    builder.append_plain(0, None, Some(&[b'v'; 200]));
    let bytes = builder.build().unwrap();
    replica.append(&bytes, &batch::verify(&bytes).unwrap(), 0).unwrap();
}

#[test]
fn unjournaled_producer_state_survives_a_log_start_change() {
    for switched_off in [false, true] {
        let disk = fresh();
        let storage = open(&disk).unwrap();
        let replicas = [storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap()];
        let replica = &replicas[0];
        replica.configure(log_config(), i64::MAX, i64::MAX);
        produce(replica, 0);
        storage.set_write_caching(&replicas, true).unwrap();
        (1..20).for_each(|sequence| produce(replica, sequence));
        if switched_off {
            storage.set_write_caching(&replicas, false).unwrap();
        }
        (20..40).for_each(|round| drop(append(replica, round)));
        replica.move_log_start(30).unwrap();
        storage.sync().unwrap();
        replica.delete_old_segments().unwrap();
        let kept = segments(&disk).len();
        let ended = [Some(disk.process_killed()), switched_off.then(|| disk.power_cut(3))];
        for after in ended.into_iter().flatten() {
            let known = only_replica(&open(&after).unwrap()).with_log(Log::producers).unwrap();
            let last: Vec<_> = known.iter().map(|info| (info.producer_id, info.last_sequence)).collect();
            assert_eq!(last, [(7, 19)], "switched off {switched_off}");
        }
        storage.checkpoint().unwrap();
        replica.delete_old_segments().unwrap();
        assert!(segments(&disk).len() < kept, "data that a checkpoint covers is removed");
    }
}

#[test]
fn a_deleted_log_that_comes_back_leaves_the_next_one_of_its_name_alone() {
    let mut came_near = 0;
    for seed in 0..200 {
        let disk = fresh();
        let storage = open(&disk).unwrap();
        let old = storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap();
        (0..30).for_each(|round| assert!(append(&old, round).is_ok()));
        // This checkpoint ends in a segment whose name the next log does not use. Later entries bypass the journal.
        storage.set_write_caching(std::slice::from_ref(&old), true).unwrap();
        append(&old, 30).unwrap();
        old.move_log_start(i64::MAX).unwrap();
        append(&old, 31).unwrap();
        storage.set_write_caching(std::slice::from_ref(&old), false).unwrap();
        append(&old, 32).unwrap();
        storage.sync().unwrap();
        // Unlike a deletion, this does not wait for the journal.
        storage.abandon_replica(&old).unwrap();
        let next = storage.create_replica((Uuid::from_u128(8), 0), "t-0", log_config(), ReplicaKind::Solo).unwrap();
        append(&next, 0).unwrap();
        drop((old, next, storage));
        let disk = disk.power_cut(seed);
        let before = if disk.exists(&Path::new(DIR).join("t-0")) { segments(&disk) } else { Vec::new() };
        let is_next = |frame: &[u8]| {
            batch::verify(frame).is_ok() && frame.windows(16).any(|id| id == Uuid::from_u128(8).as_bytes())
        };
        let lies_there = before.iter().any(|(_, bytes)| bytes.get(..104).is_some_and(is_next));
        let storage = open(&disk).unwrap();
        // The power cut lost the deletion record.
        if lies_there && storage.replicas().iter().any(|(key, _)| *key == KEY) {
            came_near += 1;
            assert!(only_replica(&storage).has_failed(), "seed {seed}");
            assert!(segments(&disk) == before, "seed {seed}");
        }
    }
    assert!(came_near > 0, "no deleted log reappeared in the place of another");
}

#[test]
fn a_power_cut_at_any_step_of_a_start_spares_a_log_whose_checkpointed_segments_have_expired() {
    let (disk, storage, replica) = one_replica();
    (0..5).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.checkpoint().unwrap();
    replica.move_log_start(i64::MAX).unwrap();
    storage.sync().unwrap();
    assert!(replica.delete_old_segments().unwrap() > 0);
    (5..8).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.sync().unwrap();
    for step in 1.. {
        let starting = disk.process_killed();
        starting.crash_at(starting.steps() + step);
        let has_started = open(&starting).is_ok_and(|storage| storage.checkpoint().is_ok());
        for seed in 0..20 {
            let replica = only_replica(&open(&starting.power_cut(seed)).unwrap());
            assert!(!replica.has_failed() && rounds(&replica) == [5, 6, 7], "step {step}, seed {seed}");
        }
        if has_started {
            break;
        }
    }
}
