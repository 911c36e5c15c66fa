//! A source, a target and a properties file. All names carry a tag, so that several tests can share two clusters.

use harness::{Broker, BrokerOptions, Process, wait::TIMEOUT};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::cluster::{Cluster, until};
use crate::program::command;

pub use crate::program::{BINARY, CommandOutput, without_broker as tidemark};

/// Short intervals, and only the test's own topics and groups. `{a}`, `{b}` and `{t}` stand for aliases and topic.
const FILE: &str = "clusters = {a}, {b}
{a}->{b}.enabled = true
topics = {t}.*
groups = {t}.*
emit.heartbeats.enabled = false
heartbeats.replication.enabled = false
refresh.topics.interval.seconds = 1
sync.topic.configs.interval.seconds = 1
emit.checkpoints.interval.seconds = 1
";

pub fn broker_options() -> BrokerOptions {
    BrokerOptions::new(BINARY)
        .set("group.initial.rebalance.delay.ms", "0")
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1")
}

pub fn start(arguments: &[&str]) -> Process {
    Process::start(command(arguments))
}

/// Stops a mirror as an operator does.
pub fn stop(mut mirror: Process) {
    mirror.signal(Signal::TERM);
    assert!(mirror.wait(TIMEOUT).success());
}

pub struct Setup {
    pub source: Cluster,
    pub target: Cluster,
    /// The test's main topic, which is also its tag, and the name of the copy under the default policy.
    pub topic: String,
    pub copy: String,
    pub dir: TempDir,
    pub brokers: Vec<Broker>,
}

impl Setup {
    pub fn between(source: &Cluster, target: &Cluster, tag: &str) -> Self {
        let (topic, copy, dir) = (tag.to_owned(), format!("a-{tag}.{tag}"), tempfile::tempdir().unwrap());
        Self { source: source.clone(), target: target.clone(), topic, copy, dir, brokers: Vec::new() }
    }

    /// Starts two Tidemark brokers. The topic is `t`, and the aliases are `a-t` and `b-t`.
    pub fn start() -> Self {
        let brokers = vec![broker_options().start(), broker_options().start()];
        let setup = Self::between(&Cluster::at(brokers[0].kafka()), &Cluster::at(brokers[1].kafka()), "t");
        Self { brokers, ..setup }
    }

    /// Replaces `{a}`, `{b}` and `{t}`.
    pub fn name(&self, template: &str) -> String {
        template.replace("{a}", "a-{t}").replace("{b}", "b-{t}").replace("{t}", &self.topic)
    }

    /// Writes the properties file with further lines, and returns its path.
    pub fn file(&self, lines: &str) -> String {
        let (path, source, target) =
            (self.dir.path().join("mm2.properties"), &self.source.address, &self.target.address);
        let text = format!("{FILE}{{a}}.bootstrap.servers = {source}\n{{b}}.bootstrap.servers = {target}\n{lines}\n");
        std::fs::write(&path, self.name(&text)).unwrap();
        path.to_str().unwrap().to_owned()
    }

    pub fn mirror(&self, lines: &str) -> Process {
        let mirror = start(&["mirror", "run", &self.file(lines)]);
        mirror.await_text("the flow is running");
        mirror
    }

    /// Runs a mirror command with `--from` and `--to`.
    pub fn on_both(&self, arguments: &[&str]) -> CommandOutput {
        tidemark(&[&["mirror"], arguments, &["--from", &self.source.address, "--to", &self.target.address]].concat())
    }

    pub fn status(&self, copy: &str) -> Value {
        tidemark(&["mirror", "status", copy, "--to", &self.target.address, "--json"]).json()
    }

    pub fn verify(&self) -> CommandOutput {
        self.on_both(&["verify", "--topics", &self.topic, "--prefix", &self.name("{a}."), "--json"])
    }

    /// Waits until the mirror has caught up, and checks that `verify` finds no difference.
    pub fn await_equal(&self) -> Value {
        until("the mirror has caught up", || {
            let result = self.verify().json();
            result["to_come"] == 0 && result["partitions"] == self.source.partitions(&self.topic)
        });
        serde_json::from_str(&self.verify().success()).unwrap()
    }
}
