//! An edge, a core, and the mirror between them.

use std::{io::Write, process::Stdio};

use harness::{Broker, BrokerOptions, Process, eventually, wait::TIMEOUT};
use serde_json::Value;
use tidemark_client::{Client, ClientConfig};

use crate::brokers::{BINARY, CommandOutput, command};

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
        let output = CommandOutput::of(command(&["mirror", "status", topic, "--to", &to, "--json"]).output().unwrap());
        serde_json::from_str(&output.success()).unwrap()
    }
}

/// Starts a command whose line is split at spaces.
pub fn start(line: &str) -> Process {
    Process::start(command(&line.split(' ').collect::<Vec<_>>()))
}

pub async fn connect(broker: &Broker) -> Client {
    Client::connect(ClientConfig::new([broker.kafka().to_string()])).await.unwrap()
}

pub fn mirror(from: &str, to: &str, topics: &str) -> Process {
    let arguments = ["mirror", "run", "--from", from, "--to", to, "--topics", topics, "--prefix", "copy."];
    let process = Process::start(command(&arguments));
    process.await_line(TIMEOUT, |line| line.contains("mirror has begun").then_some(())).unwrap();
    process
}

pub fn verify(from: &str, to: &str, topics: &str) -> CommandOutput {
    let arguments = ["mirror", "verify", "--from", from, "--to", to, "--topics", topics, "--prefix", "copy.", "--json"];
    CommandOutput::of(command(&arguments).output().unwrap())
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

/// A client command against one broker.
pub fn run(broker: &Broker, arguments: &[&str]) -> CommandOutput {
    CommandOutput::of(command(arguments).env("TIDEMARK_BOOTSTRAP", broker.kafka().to_string()).output().unwrap())
}

/// Like [`run`], for a command line that is split at spaces.
pub fn cli(broker: &Broker, line: &str) -> CommandOutput {
    run(broker, &line.split_whitespace().collect::<Vec<_>>())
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
    let mut command = command(&[&["produce"], arguments].concat());
    command.env("TIDEMARK_BOOTSTRAP", broker.kafka().to_string()).stdin(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut pipe = child.stdin.take().unwrap();
    for line in lines {
        // A producer that fails closes its pipe.
        if writeln!(pipe, "{line}").is_err() {
            break;
        }
    }
    drop(pipe);
    CommandOutput::of(child.wait_with_output().unwrap())
}

pub fn numbers(range: std::ops::Range<usize>) -> impl Iterator<Item = String> {
    range.map(|number| number.to_string())
}
