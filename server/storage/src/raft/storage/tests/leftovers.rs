//! Directories are deleted regardless of the topic's name and of their state.

use super::*;

const EACCES: i32 = 13;

fn names(disk: &SimDisk) -> Vec<String> {
    disk.read_dir(Path::new(DIR)).unwrap().into_iter().filter(|entry| entry.is_dir).map(|entry| entry.name).collect()
}

/// Creates, fills, deletes, recreates and abandons a replica, stopping at the first disk error.
fn live(disk: &SimDisk, topic: &str) -> Result<(), String> {
    let text = |error: StorageError| error.to_string();
    let storage = open(disk).map_err(text)?;
    for round in 0..2 {
        let replicas = [0, 1, 12_345].map(|partition| {
            let key = (Uuid::from_u128(7 + round as u128), partition);
            storage.create_replica(key, &format!("{topic}-{partition}"), log_config(), ReplicaKind::Solo)
        });
        for replica in replicas {
            let replica = replica.map_err(text)?;
            append(&replica, round).map_err(|error| error.to_string())?;
            storage.sync().map_err(text)?;
            match round {
                0 => storage.delete_replica(&replica).map_err(text)?,
                _ => storage.abandon_replica(&replica).map_err(text)?,
            }
        }
    }
    storage.sync().map_err(text)
}

#[test]
fn a_topic_of_any_length_can_be_deleted_and_recreated_after_a_crash_at_any_call() {
    for len in [1, 200, 214, 249] {
        let topic = "x".repeat(len);
        let whole = fresh();
        live(&whole, &topic).unwrap();
        assert_eq!(names(&whole).len(), 1 + 3, "the journal, and three that were abandoned: {:?}", names(&whole));
        assert!(names(&whole).iter().filter(|name| name.ends_with("-stray")).count() == 3);
        for step in (fresh().steps() + 1..=whole.steps()).step_by(3) {
            let disk = fresh();
            disk.crash_at(step);
            drop(live(&disk, &topic));
            for left in [disk.process_killed(), disk.power_cut(step)] {
                let storage = open(&left).unwrap_or_else(|error| panic!("{len} letters, step {step}: {error}"));
                for (_, replica) in storage.replicas() {
                    storage.delete_replica(&replica).unwrap();
                }
                storage.clear_leftovers(&|_| true).unwrap();
                let names = names(&left);
                let others = names.iter().filter(|name| *name != "journal" && !name.ends_with("-stray"));
                assert_eq!(others.count(), 0, "{len} letters, step {step}: {names:?}");
            }
        }
    }
}

/// Releases up to 0.1.0 put the topic id or the replica id into the new name.
#[test]
fn directories_that_an_older_release_renamed_go_too() {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    for name in ["t-0.00000000000000000000000000000007-delete", "t-1.5-delete", "t-2.4294967296-install"] {
        disk.create_dir_all(&Path::new(DIR).join(name)).unwrap();
    }
    disk.create_dir_all(&Path::new(DIR).join("t-3.8-stray")).unwrap();
    storage.clear_leftovers(&|_| false).unwrap();
    assert_eq!(names(&disk), ["journal", "t-3.8-stray"]);
}

#[test]
fn an_undeletable_directory_does_not_stop_the_broker() {
    let (disk, storage, replica) = one_replica();
    append(&replica, 0).unwrap();
    disk.fail(Fault::Open("-delete", EACCES));
    storage.delete_replica(&replica).unwrap();
    assert_eq!(names(&disk).len(), 2);
    let again = storage.create_replica((Uuid::from_u128(8), 0), "t-0", log_config(), ReplicaKind::Solo).unwrap();
    append(&again, 1).unwrap();
    storage.clear_leftovers(&|_| false).unwrap();
    storage.delete_replica(&again).unwrap();
    drop((replica, again, storage));
    let disk = disk.process_killed();
    let storage = open(&disk).unwrap();
    storage.clear_leftovers(&|_| false).unwrap();
    assert_eq!(names(&disk), ["journal"]);
}

/// A snapshot replaces a log whose name is too long for a suffix.
#[test]
fn a_received_log_takes_its_place_whatever_its_name() {
    let (disk, name) = (fresh(), format!("{}-0", "x".repeat(249)));
    let storage = open(&disk).unwrap();
    let place = Path::new(DIR).join(&name);
    let from = Path::new(DIR).join(crate::os::disk::with_ending(&name, ".4294967296-install"));
    (0..3).for_each(|_| {
        disk.create_dir_all(&place).unwrap();
        disk.create_dir_all(&from).unwrap();
        let to_delete = consensus::replace_dir(&disk, &from, &place).unwrap().unwrap();
        assert!(to_delete.to_str().unwrap().ends_with(".4294967296-installed-delete"), "{}", to_delete.display());
    });
    assert_eq!(names(&disk).len(), 3);
    storage.clear_leftovers(&|_| true).unwrap();
    assert!(names(&disk).iter().all(|name| name == "journal" || name.ends_with(".0-stray")), "{:?}", names(&disk));
}
