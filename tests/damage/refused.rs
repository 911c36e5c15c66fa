//! Failed startups. The message must name the file, the cause and the next step, and the data directory must stay
//! unchanged.

use std::{fs, path::Path};

use harness::{copy_dir, files::files, flip};

use super::{
    broker,
    records::{check_all, write},
};

const RECORDS: i64 = 20;

/// The damage, the expected message and the repair.
struct Case {
    name: &'static str,
    corrupt: fn(&Path),
    output: &'static [&'static str],
}

const CASES: &[Case] = &[
    Case {
        name: "both checkpoints are damaged",
        corrupt: |data| {
            ["checkpoint-a", "checkpoint-b"]
                .map(|name| data.join("journal").join(name))
                .iter()
                .filter(|path| path.exists())
                .for_each(|path| flip(path, 40))
        },
        output: &["checkpoint", "journal", "tidemark log verify"],
    },
    Case {
        name: "the journal is gone",
        corrupt: |data| files(&data.join("journal"), ".journal").iter().for_each(|path| fs::remove_file(path).unwrap()),
        output: &["journal", "lacks", "restore"],
    },
    Case {
        name: "meta.properties is cut short",
        corrupt: |data| fs::write(data.join("meta.properties"), "version=1\n").unwrap(),
        output: &["meta.properties", "damaged", "restore"],
    },
    Case {
        name: "the directory is of a newer version",
        corrupt: |data| {
            let path = data.join("meta.properties");
            let text = fs::read_to_string(&path).unwrap();
            fs::write(path, text.replace("tidemark.format=3", "tidemark.format=7")).unwrap();
        },
        output: &["meta.properties", "format 7", "start the version that wrote it"],
    },
    Case {
        name: "the directory is of a version before the first release",
        corrupt: |data| {
            let path = data.join("meta.properties");
            let text = fs::read_to_string(&path).unwrap();
            fs::write(path, text.replace("tidemark.format=3", "tidemark.format=1")).unwrap();
        },
        output: &["meta.properties", "format 1", "unreleased", "move the directory away"],
    },
    Case {
        name: "the directory is of another node",
        corrupt: |data| {
            let path = data.join("meta.properties");
            let text = fs::read_to_string(&path).unwrap();
            fs::write(path, text.replace("node.id=1", "node.id=9")).unwrap();
        },
        output: &["node 9", "node 1", "--node-id"],
    },
    Case {
        name: "the metadata log is damaged",
        corrupt: |data| {
            let segment = files(&data.join("__cluster_metadata-0"), ".log").remove(0);
            let len = fs::metadata(&segment).unwrap().len() as usize;
            flip(&segment, len - 10);
        },
        output: &["metadata log"],
    },
];

#[test]
fn each_failed_start_names_the_cause_and_changes_nothing() {
    for case in CASES {
        let mut first = broker().start();
        write(&first, 0, RECORDS);
        assert!(first.terminate().success());
        let copy = tempfile::tempdir().unwrap();
        copy_dir(first.data(), copy.path());
        (case.corrupt)(first.data());
        let before = listing(first.data());
        let output = broker().data(first.data()).try_start().expect_err(case.name);
        for words in case.output {
            assert!(output.contains(words), "{}: {words:?} is not in:\n{output}", case.name);
        }
        assert!(!output.contains("panicked"), "{}:\n{output}", case.name);
        assert_eq!(listing(first.data()), before, "{}: files changed", case.name);
        let repaired = broker().data(copy.path()).start();
        check_all(&repaired, RECORDS);
    }
}

/// The names and sizes of all files except `boot.properties`.
fn listing(dir: &Path) -> Vec<(String, u64)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_dir() {
            found.extend(listing(&entry.path()));
        } else if entry.file_name() != "boot.properties" {
            found.push((entry.path().display().to_string(), entry.metadata().unwrap().len()));
        }
    }
    found.sort();
    found
}

#[test]
fn a_directory_in_use_and_ones_that_cannot_be_written() {
    let running = broker().start();
    write(&running, 0, 3);
    let output = broker().data(running.data()).try_start().expect_err("in use");
    assert!(output.contains("in use") && output.contains("--data"), "{output}");
    let file = tempfile::NamedTempFile::new().unwrap();
    let output = broker().data(file.path().join("data")).try_start().expect_err("below a file");
    assert!(output.contains("data directory") && output.contains("check that"), "{output}");
    let output = broker().data("/proc/tidemark").try_start().expect_err("in /proc");
    assert!(output.contains("/proc/tidemark"), "{output}");
    check_all(&running, 3);
}
