//! A backup that is interrupted or damaged never passes for a complete one.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use harness::{Broker, files::files, flip};

use super::setup::*;
use crate::program::BINARY;

#[test]
fn a_backup_is_private_copies_only_what_is_new_and_stays_with_its_cluster() {
    let old = broker().start();
    fill(&old, "t", 100);
    fill(&old, "gone", 1);
    let backups = Backups::of(&old);
    fill(&old, "t", 1);
    cli(&old, "topic delete gone").success();
    let second = backups.run(&old, "create --json --keep 1").json();
    assert!((10_000..20_000).contains(&second["copied_bytes"].as_u64().unwrap()), "{second}");
    assert_eq!(backups.run(&old, "list --json").json()["backup"], 2);
    let all =
        [vec![backups.path()], files(&backups.path(), ".manifest"), files(&backups.path().join("data"), "")].concat();
    assert_eq!(Vec::from_iter(all.iter().map(|path| path.metadata().unwrap().permissions().mode() & 0o077)), [0; 3]);
    let new = backups.restored("");
    assert_same(&old, &new, "consume t --json");
    backups.run(&new, "create").fails_with("its own directory");
    let replacement = broker().set("cluster.id", second["cluster_id"].as_str().unwrap()).start();
    backups.run(&replacement, "create --keep 1").fails_with("may have lost its data");
    backups.run(&old, "restore").fails_with("only into a new cluster");
    cli(&old, &format!("backup create {}", old.data().display())).fails_with("other files");
}

#[test]
fn damage_in_any_file_is_found_before_a_restore_and_the_next_backup_is_whole() {
    let (old, new) = (broker().start(), broker().start());
    fill(&old, "t", 3);
    let backups = Backups::of(&old);
    let data = files(&backups.path().join("data"), ".log").remove(0);
    for file in [&data, &backups.path().join("000001.manifest")] {
        let intact = fs::read(file).unwrap();
        // A batch's own checksum covers neither its offset, nor its length, nor its leader epoch.
        for place in [7, 9, 15, 40, intact.len() / 2, intact.len() - 2] {
            flip(file, place);
            backups.run(&new, "verify").error();
            fs::write(file, &intact[..place]).unwrap();
            backups.run(&new, "restore").error();
            fs::write(file, &intact).unwrap();
        }
        fs::remove_file(file).unwrap();
        backups.run(&new, "verify").error();
        fs::write(file, &intact).unwrap();
        backups.run(&new, "verify").success();
    }
    flip(&data, 100);
    assert!(backups.run(&old, "create").err.contains("damaged"));
    backups.run(&new, "verify").fails_with("backup 1, partition t-0");
    backups.run(&new, "restore").success();
    assert_same(&old, &new, "consume t --json");
}

fn interrupt(backups: &Backups, old: &Broker, flags: &str) {
    // The kernel ends the command in the middle of a batch.
    let line = format!(
        "ulimit -c 0; ulimit -f 1000; exec {BINARY} backup create {} -b {} {flags}",
        backups.path().display(),
        old.kafka()
    );
    assert!(!Command::new("sh").args(["-c", &line]).output().unwrap().status.success());
}

#[test]
fn an_interrupted_backup_is_reported_and_leaves_the_earlier_one_intact() {
    let old = broker().start();
    cli(&old, "produce t first").success();
    let backups = Backups::of(&old);
    fill(&old, "t", 300);
    interrupt(&backups, &old, "");
    backups.run(&old, "verify").fails_with("interrupted");
    backups.run(&old, "restore").fails_with("--backup 1");
    assert_eq!(cli(&backups.restored("--backup 1"), "consume t").success(), "first\n");
    backups.run(&old, "create").success();
    assert_same(&old, &backups.restored(""), "consume t --json");
}

#[test]
fn after_a_failure_the_next_backup_frees_space_before_it_copies() {
    let old = broker().start();
    cli(&old, "produce t first").success();
    cli(&old, "produce u first").success();
    let backups = Backups::of(&old);
    backups.run(&old, "create").success();
    fill(&old, "t", 300);
    interrupt(&backups, &old, "");
    cli(&old, "topic delete t").success();
    fill(&old, "u", 300);
    interrupt(&backups, &old, "--keep 1");
    let sizes = backups.path().join("data").read_dir().unwrap().map(|file| file.unwrap().metadata().unwrap().len());
    assert_eq!(sizes.filter(|size| *size > 100_000).count(), 1);
    assert!(!backups.path().join("000001.manifest").exists());
    assert_eq!(cli(&backups.restored("--backup 2"), "consume t").success(), "first\n");
}

#[test]
fn a_backup_continues_an_interrupted_one_but_not_in_a_copy_of_its_directory() {
    let old = broker().start();
    cli(&old, "produce small first").success();
    let backups = Backups::of(&old);
    fill(&old, "small", 20);
    // These are copied before the large topic begins.
    cli(&old, "topic create spacer --partitions 40").success();
    fill(&old, "spacer", 100);
    fill(&old, "t", 120);
    interrupt(&backups, &old, "");
    let copy = Backups::new();
    harness::files::copy_dir(&backups.path(), &copy.path());
    let begun_again = copy.run(&old, "create --json");
    assert!(begun_again.err.contains("backup clean"), "{begun_again:?}");
    let is_of_spacer = |path: &&std::path::PathBuf| (10_000..100_000).contains(&path.metadata().unwrap().len());
    flip(files(&backups.path().join("data"), ".log").iter().find(is_of_spacer).unwrap(), 5000);
    let resumed = backups.run(&old, "create --json");
    assert!(
        resumed.json()["copied_bytes"].as_u64().unwrap() < 2_000_000 && !resumed.err.contains("warning"),
        "{resumed:?}"
    );
    assert_eq!(resumed.json()["bytes"], begun_again.json()["bytes"]);
    assert_same(&old, &backups.restored(""), "consume small --json");
}
