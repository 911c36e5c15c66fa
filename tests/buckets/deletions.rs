//! Backups of both formats delete only what they can account for, and say which records go.

use std::{fs, path::Path};

use harness::{Broker, bucket::Bucket, files::files, topics};
use serde_json::json;
use tidemark_record::Compression;

use super::watched::*;
use crate::program::{broker, cli};

/// Runs a test with a new directory for each format. The text names the directory in a command.
pub fn in_both_formats(test: impl Fn(&Bucket, &str) + Sync) {
    std::thread::scope(|scope| {
        for scheme in ["", "file://"] {
            let test = &test;
            scope.spawn(move || {
                let bucket = Bucket::file();
                test(&bucket, &format!("{scheme}{}", bucket.path().unwrap().display()));
            });
        }
    });
}

/// Makes three backups, of which only the first two have the first records. Returns the records of each.
fn three_backups(bucket: &Bucket, old: &Broker, place: &str) -> Vec<Vec<String>> {
    let mut all = Vec::new();
    for number in 1..=3 {
        add(old, 2, "more");
        if number == 3 {
            (0..2).for_each(|index| topics::delete_below(old, "t", index, 3));
        }
        run(bucket, old, &format!("create {place}")).success();
        all.push(records(old));
    }
    all
}

fn move_manifests(numbers: &[u32], from: &Path, to: &Path) {
    for name in numbers.iter().map(|number| format!("{number:06}.manifest")) {
        fs::rename(from.join(&name), to.join(&name)).unwrap();
    }
}

#[test]
fn a_backup_harms_none_whose_manifest_is_still_being_copied() {
    for late in [&[1, 2, 3][..], &[1, 2], &[2, 3]] {
        in_both_formats(|bucket, place| {
            let old = filled(2);
            let expected = three_backups(bucket, &old, place);
            let elsewhere = tempfile::tempdir().unwrap();
            move_manifests(late, bucket.path().unwrap(), elsewhere.path());
            add(&old, 2, "new");
            let created = run(bucket, &old, &format!("create {place}"));
            move_manifests(late, elsewhere.path(), bucket.path().unwrap());
            run(bucket, &old, &format!("create {place}")).success();
            assert!(run(bucket, &old, &format!("verify {place}")).success().lines().count() > 3);
            assert_eq!(restored(bucket, &format!("{place} --backup 2")), expected[1]);
            assert!(!late.contains(&3) || created.err.contains("tidemark backup clean"), "{created:?}");
        });
    }
}

#[test]
fn only_a_person_removes_unknown_data() {
    in_both_formats(|bucket, place| {
        let old = filled(2);
        let expected = three_backups(bucket, &old, place);
        files(bucket.path().unwrap(), ".manifest")[1..].iter().for_each(|path| fs::remove_file(path).unwrap());
        run(bucket, &old, &format!("create {place}")).success();
        let before = bucket.objects();
        assert!(run(bucket, &old, &format!("clean {place}")).err.contains("add --yes"));
        assert_eq!(bucket.objects(), before);
        run(bucket, &old, &format!("clean {place} --yes --force")).success();
        assert_eq!(run(bucket, &old, &format!("create {place}")).err, "");
        assert_eq!(restored(bucket, &format!("{place} --backup 1")), expected[0]);
        assert_eq!(restored(bucket, place), expected[2]);
    });
}

#[test]
fn keep_says_which_records_lose_their_last_backup() {
    const MARCH_2020_MS: i64 = 1_584_273_600_000;
    in_both_formats(|bucket, place| {
        let old = broker().set("log.retention.ms", "-1").start();
        topics::create(&old, 1);
        for day in 0..4 {
            topics::append(
                &old,
                [(0, topics::batch(Compression::None, vec![(MARCH_2020_MS + day * DAY_MS, "x"); 10]))],
            );
        }
        cli(&old, "produce gone x").success();
        for start in [0, 10, 20] {
            topics::delete_below(&old, "t", 0, start);
            run(bucket, &old, &format!("create {place}")).success();
        }
        cli(&old, "topic delete gone").success();
        let before = bucket.objects();
        let plan = run(bucket, &old, &format!("create {place} --keep 2 --dry-run --json")).json();
        assert_eq!(plan["deletes"], json!([1, 2]));
        let lost =
            json!({"topic": "t", "records": 20, "oldest_ms": MARCH_2020_MS, "newest_ms": MARCH_2020_MS + DAY_MS});
        assert_eq!(plan["topics"], json!([lost]));
        assert_eq!(bucket.objects(), before);
        let said = run(bucket, &old, &format!("create {place} --keep 1")).err;
        for part in ["deletes backups 1 to 3", "up to 20 of topic t, from between 2020-03-1", "up to 1 of topic gone"] {
            assert!(said.contains(part), "{said}");
        }
    });
}
