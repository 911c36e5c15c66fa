//! Tests the journal on a disk that loses writes, is full, or fails reads.

use super::*;

/// After a failed sync, later processes still see data in the page cache that is not on disk.
#[test]
fn records_recovered_after_a_failed_sync_survive_a_power_cut() {
    let mut failures = 0;
    let faults = (1..60).flat_map(|nth| [(nth, Fault::Sync(nth)), (nth, Fault::SyncDir(nth))]);
    for (nth, fault) in faults {
        let disk = fresh();
        disk.fail(fault.clone());
        let (_, _, appended) = run(&disk, 12);
        failures += usize::from(appended < 36);
        // One start fails in the same way, another is killed at once.
        let disk = disk.process_killed();
        disk.fail(Fault::Sync(nth % 4 + 1));
        drop(open(&disk).map(|recovery| recovery.start(2, SALT)));
        let disk = disk.process_killed();
        let found = replayed(&open(&disk).unwrap());
        drop(open(&disk).unwrap().start(3, SALT).unwrap());
        for seed in 0..4 {
            let recovery = open(&disk.power_cut(seed)).unwrap_or_else(|error| panic!("{fault:?} seed {seed}: {error}"));
            assert_eq!(
                (replayed(&recovery), recovery.damage()),
                (found.clone(), [].as_slice()),
                "{fault:?} seed {seed}"
            );
        }
    }
    assert!(failures > 20, "{failures} runs hit their fault");
}

#[test]
fn records_written_before_the_disk_filled_do_not_block_a_checkpoint() {
    let disk = fresh();
    let shared: SharedDisk = Arc::new(disk.clone());
    let config = JournalConfig { inline_sync: false, ..config() };
    let journal = recover(&shared, Path::new(DIR), config).unwrap().start(1, SALT).unwrap();
    append_entry(&journal, 0).unwrap();
    journal.sync_blocking(journal.written()).unwrap();
    let before = journal.written();
    disk.limit_free_space(Some(0));
    // Write more than fits into the file.
    let records = vec![Record::BootEpoch { epoch: 2, torn: None, nonce: 0 }; 100];
    assert!(matches!(journal.append_all(&records, None), Err(JournalError::Full { .. })));
    assert!(journal.written() > before, "the first ones are in the stream");
    disk.limit_free_space(None);
    let (sender, ended) = std::sync::mpsc::channel();
    let end = move || {
        let written = journal.checkpoint(&Checkpoint { replay_from: journal.mark(), ..Checkpoint::default() });
        sender.send((written.is_ok(), journal.close().is_ok())).unwrap();
    };
    drop(crate::os::thread::spawn("end", end).unwrap());
    assert_eq!(ended.recv_timeout(std::time::Duration::from_secs(30)), Ok((true, true)));
}

/// An unreadable sector is repaired only by overwriting all of it.
#[test]
fn a_sector_that_cannot_be_read_is_damage_and_not_the_end() {
    let config = |files: u64| JournalConfig { initial_file_bytes: files, file_bytes_max: 2 * files, inline_sync: true };
    for (file_bytes, checkpointed) in [(1 << 14, false), (1 << 14, true), (1 << 17, false), (1 << 17, true)] {
        let (disk, config) = (fresh(), config(file_bytes));
        let shared = |disk: &SimDisk| -> SharedDisk { Arc::new(disk.clone()) };
        let open = |disk: &SimDisk| recover(&shared(disk), Path::new(DIR), config);
        let journal = open(&disk).unwrap().start(1, SALT).unwrap();
        for index in 0..180 {
            append_entry(&journal, index).unwrap();
            journal.sync_blocking(journal.written()).unwrap();
            if checkpointed && index == 30 {
                let replay_from = journal.mark();
                journal.checkpoint(&Checkpoint { replay_from, next_replica_id: 31, ..Checkpoint::default() }).unwrap();
            }
        }
        let whole = replayed(&open(&disk).unwrap());
        for file in journal_files(&disk) {
            let len = disk.open(&file, OpenMode::Read).unwrap().size().unwrap();
            for place in (0..len).step_by(4096).chain([len - 1]) {
                let about = format!("byte {place} of {}, checkpointed {checkpointed}", file.display());
                let bad = disk.process_killed();
                bad.fail(Fault::Block(file.clone(), place));
                let recovery = open(&bad).unwrap_or_else(|error| panic!("{about}: {error}"));
                let found = replayed(&recovery);
                // A record of the journal takes up to 536 bytes.
                assert!(whole.len() - found.len() <= 4096 / 136 + 2, "{about}: {} of {}", found.len(), whole.len());
                let reported = !recovery.damage().is_empty() || recovery.torn().is_some();
                assert!(found == whole || reported, "{about}: data was lost silently");
                let journal = recovery.start(2, SALT).unwrap_or_else(|error| panic!("{about}: {error}"));
                for index in 180..400 {
                    append_entry(&journal, index).unwrap_or_else(|error| panic!("{about}: {error}"));
                }
                journal.sync_blocking(journal.written()).unwrap();
                let again = replayed(&open(&bad.power_cut(place)).unwrap());
                let expected: Vec<u64> = found.into_iter().chain(180..400).collect();
                assert_eq!(again, expected, "{about}");
            }
        }
    }
}

#[test]
fn a_checkpoint_that_cannot_be_read_falls_back_and_missing_rights_are_no_damage() {
    let disk = fresh();
    let (_, _, appended) = run(&disk, 13);
    for name in ["checkpoint-a", "checkpoint-b"] {
        let bad = disk.process_killed();
        bad.fail(Fault::Read(Path::new(DIR).join(name), 40));
        let recovery = open(&bad).unwrap();
        assert_eq!(recovery.bad_checkpoint(), Some(Path::new(DIR).join(name).as_path()));
        assert_eq!(replayed(&recovery).last().copied(), Some(appended - 1));
        for (end, error) in [(name, 13), (name, 24), (".journal", 13), (".journal", 24)] {
            let refusing = disk.process_killed();
            refusing.fail(Fault::Open(end, error));
            assert!(
                matches!(open(&refusing), Err(JournalError::Io { cause, .. }) if cause.raw_os_error() == Some(error))
            );
        }
    }
}
