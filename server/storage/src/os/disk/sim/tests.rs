//! Checks the behaviour of the simulated disk that other tests rely on.

use super::*;

fn put(disk: &SimDisk, name: &str, bytes: &[u8], sync: bool) -> SharedFile {
    let file = disk.open(Path::new(name), OpenMode::Create).unwrap();
    file.write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
    if sync {
        file.sync_data().unwrap();
        disk.sync_dir(Path::new(name).parent().unwrap()).unwrap();
    }
    file
}

fn bytes_of(disk: &SimDisk, name: &str) -> Option<Vec<u8>> {
    let file = disk.open(Path::new(name), OpenMode::Read).ok()?;
    let mut bytes = vec![0; file.size().unwrap() as usize];
    file.read_exact_at(&mut bytes, 0).unwrap();
    Some(bytes)
}

#[test]
fn synced_bytes_survive_and_unsynced_ones_may_not() {
    let mut lost = 0;
    for seed in 0..40 {
        let disk = SimDisk::new();
        let file = put(&disk, "/a", b"kept", true);
        file.write_all_at(&[IoSlice::new(b"more")], 4).unwrap();
        let after = bytes_of(&disk.power_cut(seed), "/a").unwrap();
        assert_eq!(&after[..4], b"kept");
        lost += usize::from(after.len() == 4);
        assert_eq!(bytes_of(&disk.process_killed(), "/a").unwrap(), b"keptmore");
    }
    assert!(lost > 0 && lost < 40);
}

#[test]
fn power_fails_at_the_chosen_step_and_stays_off() {
    let disk = SimDisk::new();
    let file = put(&disk, "/a", b"1", true);
    disk.crash_at(disk.steps() + 1);
    assert!(file.write_all_at(&[IoSlice::new(b"2")], 1).is_err());
    assert!(file.sync_data().is_err() && file.size().is_err());
    assert_eq!(bytes_of(&disk.power_cut(1), "/a").unwrap()[0], b'1');
}

#[test]
fn a_failed_sync_loses_the_pages_though_reads_still_show_them() {
    let disk = SimDisk::new();
    let file = put(&disk, "/a", b"1", true);
    disk.fail(Fault::Sync(1));
    file.write_all_at(&[IoSlice::new(b"2")], 0).unwrap();
    assert!(file.sync_data().is_err());
    assert_eq!(bytes_of(&disk, "/a").unwrap(), b"2");
    assert_eq!(bytes_of(&disk.power_cut(3), "/a").unwrap(), b"1");
}

/// The next process sees the page cache as it is, and its syncs find nothing to write.
#[test]
fn data_lost_by_a_failed_sync_stays_lost_until_rewritten() {
    let disk = SimDisk::new();
    let file = put(&disk, "/a", b"abcd", true);
    file.write_all_at(&[IoSlice::new(b"BCDEFG")], 1).unwrap();
    disk.fail(Fault::Sync(1));
    assert!(file.sync_data().is_err());
    let disk = disk.process_killed();
    let file = disk.open(Path::new("/a"), OpenMode::ReadWrite).unwrap();
    let left = |disk: &SimDisk| {
        file.sync_data().unwrap();
        (bytes_of(disk, "/a").unwrap(), bytes_of(&disk.power_cut(1), "/a").unwrap())
    };
    assert_eq!(left(&disk), (b"aBCDEFG".to_vec(), b"abcd".to_vec()));
    file.write_all_at(&[IoSlice::new(b"F")], 5).unwrap();
    assert_eq!(left(&disk), (b"aBCDEFG".to_vec(), b"abcd\0F".to_vec()));
    disk.fail(Fault::Sync(1));
    assert!(disk.file_system(Path::new("/")).unwrap().sync().is_err());
    file.write_all_at(&[IoSlice::new(b"BCDEFG")], 1).unwrap();
    assert_eq!(left(&disk), (b"aBCDEFG".to_vec(), b"aBCDEFG".to_vec()));
    file.set_len(2).unwrap();
    file.set_len(4).unwrap();
    assert_eq!(left(&disk), (b"aB\0\0".to_vec(), b"aB\0\0".to_vec()));
}

#[test]
fn a_name_whose_sync_failed_waits_for_the_next_one() {
    let disk = SimDisk::new();
    put(&disk, "/a", b"1", false).sync_data().unwrap();
    disk.fail(Fault::SyncDir(1));
    assert!(disk.sync_dir(Path::new("/")).is_err());
    assert!((0..20).any(|seed| bytes_of(&disk.power_cut(seed), "/a").is_none()));
    disk.sync_dir(Path::new("/")).unwrap();
    assert!((0..20).all(|seed| bytes_of(&disk.power_cut(seed), "/a").is_some()));
    let long = "x".repeat(256);
    let refused = disk.rename(Path::new("/a"), &Path::new("/").join(long)).unwrap_err();
    assert_eq!(refused.raw_os_error(), Some(36));
}

#[test]
fn planned_errors_come_when_planned() {
    let disk = SimDisk::new();
    let file = put(&disk, "/a", b"1", true);
    disk.fail(Fault::Write(2, 28));
    file.write_all_at(&[IoSlice::new(b"2")], 1).unwrap();
    assert_eq!(file.write_all_at(&[IoSlice::new(b"3")], 2).unwrap_err().raw_os_error(), Some(28));
    disk.limit_free_space(Some(1));
    file.write_all_at(&[IoSlice::new(b"3")], 2).unwrap();
    assert!(file.write_all_at(&[IoSlice::new(b"4")], 3).is_err());
    disk.limit_free_space(Some(1));
    assert!(file.write_all_at(&[IoSlice::new(b"45")], 3).is_err());
    assert_eq!(file.size().unwrap(), 4, "a full disk keeps what fits");
    disk.fail(Fault::Read("/a".into(), 1));
    assert!(file.read_at(&mut [0; 4], 0).is_err());
    assert_eq!(file.read_at(&mut [0; 1], 0).unwrap(), 1);
}

#[test]
fn a_lost_block_is_repaired_by_a_write_of_all_of_it() {
    let disk = SimDisk::new();
    put(&disk, "/a", &[1; 10_000], true);
    disk.fail(Fault::Block("/a".into(), 5_000));
    let disk = disk.process_killed();
    let file = disk.open(Path::new("/a"), OpenMode::ReadWrite).unwrap();
    assert!(file.read_at(&mut [0; 100], 4_000).is_err() && file.read_at(&mut [0; 96], 4_000).is_ok());
    assert!(file.write_all_at(&[IoSlice::new(&[2; 100])], 4_000).is_err());
    file.write_all_at(&[IoSlice::new(&[2; 4_096])], 4_096).unwrap();
    assert_eq!(file.read_at(&mut [0; 10_000], 0).unwrap(), 10_000);
}

#[test]
fn a_directory_that_takes_the_name_of_another_does_not_get_its_files() {
    let (disk, path) = (SimDisk::new(), Path::new);
    for (dir, file) in [("/log", "/log/old"), ("/staged", "/staged/new")] {
        disk.create_dir_all(path(dir)).unwrap();
        put(&disk, file, b"bytes", true);
    }
    disk.sync_dir(path("/")).unwrap();
    disk.rename(path("/log"), path("/replaced")).unwrap();
    disk.rename(path("/staged"), path("/log")).unwrap();
    for seed in 0..20 {
        assert_eq!(disk.power_cut(seed).read_dir(path("/log")).unwrap().len(), 1, "seed {seed}");
    }
}
