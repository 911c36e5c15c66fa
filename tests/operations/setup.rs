//! A directory for backups, and topics with some weight.

use std::path::PathBuf;

use harness::Broker;
use tempfile::TempDir;

use crate::program::{CommandOutput, tidemark_with};
pub use crate::program::{broker, cli, parsed};

pub struct Backups(TempDir);

impl Backups {
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub fn of(broker: &Broker) -> Self {
        let backups = Self::new();
        backups.run(broker, "create").success();
        backups
    }

    pub fn path(&self) -> PathBuf {
        self.0.path().join("backups")
    }

    pub fn run(&self, broker: &Broker, verb: &str) -> CommandOutput {
        cli(broker, &format!("backup {verb} {}", self.path().display()))
    }

    /// Returns a broker that has had a power cut right after its restore.
    pub fn restored(&self, flags: &str) -> Broker {
        let new = crate::mqtt::setup::options().start();
        self.run(&new, &format!("restore {flags}")).success();
        crate::mqtt::setup::power_cut(new)
    }
}

/// Writes records of 10 kB with distinct keys.
pub fn fill(broker: &Broker, topic: &str, count: usize) {
    let lines: String = (0..count).map(|key| format!("{key}:{}\n", "x".repeat(10_000))).collect();
    tidemark_with(broker, &["produce", topic, "--key-separator", ":"], &lines).success();
}

#[track_caller]
pub fn assert_same(one: &Broker, other: &Broker, line: &str) {
    let [one, other] = [one, other].map(|broker| cli(broker, line).success());
    assert!(!one.is_empty() && one == other, "`{line}` prints {one:.500} and {other:.500}");
}

/// Kills a broker, and restores a new one with its cluster id.
pub fn replaced(options: harness::BrokerOptions, backups: &Backups, mut old: Broker) -> Broker {
    let id = backups.run(&old, "list --json").json()["cluster_id"].take();
    old.kill();
    let new = options.set("cluster.id", id.as_str().unwrap()).start();
    // This waits until a core has set itself up, which the restore undoes.
    cli(&new, "edge list");
    backups.run(&new, "restore").success();
    new
}
