//! The commands that start Tidemark, the floor and Apache Kafka. `server` manages the processes.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use super::{Failure, server::Node};

/// The server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The baseline that acknowledges from the page cache.
    Floor,
    /// The baseline that syncs before each acknowledgement.
    SyncedFloor,
    /// The baseline that syncs the records, and then a small journal that names them.
    TwoSyncsFloor,
    /// The baseline that syncs on two of three nodes before each acknowledgement.
    ReplicatedFloor,
    /// Tidemark.
    Tidemark,
    /// Apache Kafka.
    Kafka,
}

impl Kind {
    /// The name in result tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Floor => "floor",
            Self::SyncedFloor => "floor, synced",
            Self::TwoSyncsFloor => "floor, two syncs",
            Self::ReplicatedFloor => "floor, replicated",
            Self::Tidemark => "tidemark",
            Self::Kafka => "Apache Kafka",
        }
    }

    /// Whether this server is a baseline.
    pub fn is_floor(self) -> bool {
        matches!(self, Self::Floor | Self::SyncedFloor | Self::TwoSyncsFloor | Self::ReplicatedFloor)
    }
}

/// Builds the command that starts the node at the given index.
pub(super) fn command(kind: Kind, program: &Path, nodes: &[Node], place: usize) -> Result<Command, Failure> {
    let node = &nodes[place];
    let mut command = if kind.is_floor() { Command::new(std::env::current_exe()?) } else { Command::new(program) };
    command.stdin(Stdio::null());
    if !kind.is_floor() {
        command.args(["server", "--no-http", "--listen", &listeners(node)]);
        command.args(node.keystore.iter().map(|path| format!("--set=ssl.keystore.location={}", path.display())));
        // Match the setting in `kafka.sh`.
        command.arg("--data").arg(&node.dir).args(["--set", "group.initial.rebalance.delay.ms=0"]);
        // A deleted topic must leave the page cache, as the floor's does. Otherwise each round would need new pages.
        command.args(["--set", "tidemark.undo.ms=0"]);
        if nodes.len() > 1 {
            let voters = harness::voters(nodes.iter().map(|node| ([127, 0, 0, 1], node.peer_port).into()));
            command.args(["--node-id", &(place + 1).to_string(), "--voters", &voters]);
        }
        return Ok(command);
    }
    command.args(["floor", &node.port.to_string()]).arg(&node.dir);
    match (kind, place) {
        (Kind::SyncedFloor, _) => {
            command.arg("--sync");
        }
        (Kind::TwoSyncsFloor, _) => {
            command.args(["--sync", "--journal"]);
        }
        (Kind::ReplicatedFloor, 0) => {
            let followers: Vec<_> = nodes[1..].iter().map(|node| node.port.to_string()).collect();
            command.args(["--sync", "--followers", &followers.join(",")]);
        }
        (Kind::ReplicatedFloor, _) => {
            command.arg("--follow");
        }
        _ => {}
    }
    Ok(command)
}

fn listeners(node: &Node) -> String {
    let tls = node.keystore.as_ref().map(|_| format!(",SSL://127.0.0.1:{}", node.peer_port));
    format!("PLAINTEXT://127.0.0.1:{}{}", node.port, tls.unwrap_or_default())
}

fn kafka_settings(nodes: &[Node]) -> String {
    let mut settings = "log.segment.delete.delay.ms=100\nlog.retention.check.interval.ms=5000\n".to_owned();
    if let [node @ Node { keystore: Some(keystore), .. }] = nodes {
        let (listeners, controller_port, keystore) = (listeners(node), node.port + 100, keystore.display());
        settings += &format!(
            "listeners={listeners},CONTROLLER://127.0.0.1:{controller_port}
             advertised.listeners={listeners}
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL
             ssl.keystore.type=PEM
             ssl.keystore.location={keystore}"
        );
    }
    settings
}

fn kafka_sh(dir: &Path, nodes: &[Node], args: &[&str]) -> Result<(), Failure> {
    let status = Command::new("bash")
        .arg(harness::apache::script(Path::new(env!("CARGO_MANIFEST_DIR"))))
        .args(args)
        .env("KAFKA_HOME", dir)
        .env("KAFKA_PORT", nodes.first().map_or(0, |node| node.port).to_string())
        .env("KAFKA_SERVER_CONF", kafka_settings(nodes))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()?;
    if status.success() { Ok(()) } else { Err(format!("kafka.sh {args:?} failed").into()) }
}

/// Its jars are the installed ones; its data is the bench's. Returns each process's id and command line.
pub(super) fn start_kafka(dir: &Path, nodes: &[Node]) -> Result<Vec<(u32, Vec<String>)>, Failure> {
    let installed = std::env::var("HOME").map(|home| PathBuf::from(home).join(".cache/apache-kafka"))?;
    for entry in fs::read_dir(&installed)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let link = dir.join(&name);
        if name.contains('.') && name.starts_with(char::is_numeric) && !link.exists() {
            std::os::unix::fs::symlink(entry.path(), link)?;
        }
    }
    kafka_sh(dir, nodes, &["up", &nodes.len().to_string()])?;
    let started = |node| {
        let pid = fs::read_to_string(dir.join(format!("run/{node}.pid")))?.trim().parse()?;
        let words = fs::read(format!("/proc/{pid}/cmdline"))?;
        let words = words.split(|byte| *byte == 0).filter(|word| !word.is_empty());
        Ok((pid, words.map(|word| String::from_utf8_lossy(word).into_owned()).collect()))
    };
    (1..=nodes.len()).map(started).collect()
}

pub(super) fn stop_kafka(dir: &Path, nodes: &[Node]) -> Result<(), Failure> {
    kafka_sh(dir, nodes, &["down"])
}
