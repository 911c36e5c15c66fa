//! An edge, a core, and the mirror between them.

use harness::{Broker, BrokerOptions, Process, eventually, wait::TIMEOUT};
use serde_json::Value;

use crate::program::{BINARY, CommandOutput, command, tidemark_with, without_broker};

pub use crate::program::{cli, start, tidemark as run};

/// Two single-broker clusters.
pub struct Pair {
    pub edge: Broker,
    pub core: Broker,
}

impl Pair {
    pub fn start() -> Self {
        // Some test records have timestamps that are years old.
        let start = || BrokerOptions::new(BINARY).set("log.retention.ms", "-1").start();
        Self { edge: start(), core: start() }
    }

    /// Mirrors topics under `copy.`, and waits until it has begun.
    pub fn mirror(&self, topics: &str) -> Process {
        let (from, to) = (self.edge.kafka().to_string(), self.core.kafka().to_string());
        mirror(&from, &to, topics)
    }

    /// Writes numbers to the topic `a`, and returns a mirror that has copied them.
    pub fn copy(&self, range: std::ops::Range<usize>) -> Process {
        write(&self.edge, &["a"], numbers(range)).success();
        let mirror = self.mirror("a");
        self.await_equal("a");
        mirror
    }

    /// Waits until everything is copied and equal, and returns the output of `tidemark mirror verify`.
    pub fn await_equal(&self, topics: &str) -> Value {
        let (from, to) = (self.edge.kafka().to_string(), self.core.kafka().to_string());
        await_equal(&from, &to, topics)
    }

    /// Returns the options for a command from the edge to the core.
    pub fn forward(&self) -> String {
        format!("--from {} --to {}", self.edge.kafka(), self.core.kafka())
    }

    /// Returns the options for a command from the core to the edge.
    pub fn backward(&self) -> String {
        format!("--from {} --to {}", self.core.kafka(), self.edge.kafka())
    }

    pub fn status(&self, topic: &str) -> Value {
        let to = self.core.kafka().to_string();
        serde_json::from_str(&without_broker(&["mirror", "status", topic, "--to", &to, "--json"]).success()).unwrap()
    }
}

pub fn mirror(from: &str, to: &str, topics: &str) -> Process {
    let arguments = ["mirror", "run", "--from", from, "--to", to, "--topics", topics, "--prefix", "copy."];
    let process = Process::start(command(&arguments));
    process.await_text("mirror has begun");
    process
}

pub fn verify(from: &str, to: &str, topics: &str) -> CommandOutput {
    let arguments = ["mirror", "verify", "--from", from, "--to", to, "--topics", topics, "--prefix", "copy.", "--json"];
    without_broker(&arguments)
}

pub fn await_equal(from: &str, to: &str, topics: &str) -> Value {
    let mut last = None;
    eventually("the copies have all records", TIMEOUT, || {
        let output = verify(from, to, topics);
        // A topic may have no copy yet.
        let found: Value = serde_json::from_str(&output.out).ok()?;
        let done = found["equal"] == true && found["to_come"] == 0 && found["offsets"].as_i64() > Some(0);
        last = Some(found);
        done.then(|| last.take()).flatten()
    })
}

/// Runs a command with `--json` and parses its output.
pub fn json(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&cli(broker, &format!("{line} --json")).success()).unwrap()
}

/// Returns all values of a topic, which must be numbers.
pub fn values(broker: &Broker, topic: &str) -> Vec<usize> {
    run(broker, &["consume", topic]).success().lines().map(|line| line.parse().expect(line)).collect()
}

/// Returns the value of a mirror metric for partition 0 of a copy.
pub fn metric(page: &str, name: &str, copy: &str) -> Option<f64> {
    let (start, end) = (format!("tidemark_mirror_{name}{{source="), format!(",topic=\"{copy}\",partition=\"0\"}} "));
    page.lines().find_map(|line| line.strip_prefix(&start)?.split_once(&end)?.1.parse().ok())
}

/// Writes lines; a line `key=value` has a key with `--key-separator =`.
pub fn write(broker: &Broker, arguments: &[&str], lines: impl IntoIterator<Item = String>) -> CommandOutput {
    let input: String = lines.into_iter().map(|line| line + "\n").collect();
    tidemark_with(broker, &[&["produce"], arguments].concat(), &input)
}

pub fn numbers(range: std::ops::Range<usize>) -> impl Iterator<Item = String> {
    range.map(|number| number.to_string())
}
