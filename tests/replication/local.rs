//! A cluster that `tidemark cluster` itself makes and ends, on this machine.

use std::path::{Path, PathBuf};

use crate::program::{CommandOutput, command};

/// A cluster from `cluster up` that is stopped on drop.
pub struct LocalCluster(tempfile::TempDir, u16);

impl LocalCluster {
    /// None of its brokers runs yet.
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap(), harness::free_ports(56)[0])
    }

    pub fn dir(&self) -> &Path {
        self.0.path()
    }

    /// Returns the default directory of `tidemark cluster` below `dir`.
    pub fn place(&self) -> PathBuf {
        self.dir().join("tidemark-cluster")
    }

    /// Runs `tidemark cluster …` on this cluster.
    pub fn cluster(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = command(&["cluster"]);
        command.env("TIDEMARK_TEST_PORTS", self.1.to_string());
        CommandOutput::of(command.args(arguments).arg("--dir").arg(self.place()).output().expect("the binary"))
    }

    pub fn nodes(&self) -> Vec<serde_json::Value> {
        let text = std::fs::read(self.place().join("cluster.json")).unwrap_or_default();
        let value: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
        value["nodes"].as_array().cloned().unwrap_or_default()
    }

    /// Runs a client command against this cluster.
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        let addresses: Vec<_> = self.nodes().iter().map(|node| format!("127.0.0.1:{}", node["kafka"])).collect();
        CommandOutput::of(
            command(arguments).env("TIDEMARK_BOOTSTRAP", addresses.join(",")).output().expect("the binary"),
        )
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for node in self.nodes() {
            let id = node["id"].to_string();
            let _ = command(&["cluster", "kill", &id, "--dir"]).arg(self.place()).output();
        }
        // This also stops the edges.
        self.cluster(&["down"]);
    }
}
