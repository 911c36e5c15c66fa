//! Starts, checks and stops the broker processes of a local cluster. `local` lists the brokers.

use std::{
    fs::OpenOptions,
    os::unix::process::CommandExt,
    process::{Command, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tidemark_client::{Client, ClientConfig};
use tidemark_server::os::platform::{has_argument, is_exiting};
use tokio::time::Instant;

use super::local::{LocalCluster, LocalNode};
use crate::failure::Failure;

/// How long a broker may take to answer its first client.
const START_MAX: Duration = Duration::from_secs(30);
/// How long a broker may take to stop cleanly.
const STOP_MAX: Duration = Duration::from_secs(30);
/// The timeout of one readiness check.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a new process may take to show its own command line.
const EXEC_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl LocalCluster {
    /// Waits until all brokers appear in the metadata.
    pub async fn wait_for_all(&self) -> Result<(), Failure> {
        let all: Vec<i32> = self.nodes.iter().map(|node| node.id).collect();
        self.wait_for_brokers(&all).await
    }

    /// Waits until this broker appears in the metadata.
    pub async fn wait_for_broker(&self, id: i32) -> Result<(), Failure> {
        self.wait_for_brokers(&[id]).await
    }

    /// Returns the number of running voters and the size of a majority. Broker `id` counts as running, because it may
    /// have started too recently to be detected.
    pub fn voter_counts(&self, id: i32) -> (usize, usize) {
        let voters = self.nodes.iter().filter(|node| node.voter);
        (voters.clone().filter(|node| node.id == id || node.is_running(self)).count(), voters.count() / 2 + 1)
    }

    /// Returns an error if too few voters are running for the cluster to respond.
    pub fn missing_majority(&self) -> Option<Failure> {
        let voters = self.nodes.iter().filter(|node| node.voter);
        let (running, all) = (voters.clone().filter(|node| node.is_running(self)).count(), voters.count());
        let needed = all / 2 + 1;
        let message = match running {
            0 => format!("the cluster in {} is stopped", self.dir.display()),
            _ => format!(
                "the cluster in {} does not answer: it needs {needed} running voters, and has {running}",
                self.dir.display()
            ),
        };
        let next =
            format!("`tidemark cluster up --dir {}` starts all its brokers, with their data", self.dir.display());
        (running < needed).then(|| Failure::new(message).next(next))
    }

    async fn wait_for_brokers(&self, ids: &[i32]) -> Result<(), Failure> {
        let started = Instant::now();
        let client = Client::connect(self.client_config()?).await?;
        loop {
            let brokers = client.admin().describe_cluster().await?.brokers;
            let missing = ids.iter().filter(|id| brokers.iter().all(|broker| broker.id != **id));
            let missing: Vec<String> = missing.map(i32::to_string).collect();
            if missing.is_empty() {
                return Ok(());
            }
            if started.elapsed() > START_MAX {
                return Err(Failure::new(format!("broker {} has not joined the cluster", missing.join(", ")))
                    .next(format!("see the logs in {}", self.dir.display())));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl LocalNode {
    /// Returns whether the broker's process is running. A process id that another program has reused does not count.
    pub fn is_running(&self, cluster: &LocalCluster) -> bool {
        let Some(pid) = Pid::from_raw(self.pid).filter(|_| self.pid > 0) else { return false };
        has_argument(self.pid, &cluster.data(self.id)) && test_kill_process(pid).is_ok()
    }

    /// Starts the broker in the background, in its own process group.
    pub fn start(&mut self, cluster: &LocalCluster) -> Result<(), Failure> {
        self.start_with(cluster, None)
    }

    /// Like [`Self::start`]. The token goes into the environment, which other users cannot read.
    pub fn start_with(&mut self, cluster: &LocalCluster, token: Option<&str>) -> Result<(), Failure> {
        let program =
            std::env::current_exe().map_err(|cause| Failure::new(format!("cannot find this program: {cause}")))?;
        let path = cluster.log(self.id);
        #[allow(clippy::disallowed_methods, reason = "this is the broker's output, not its data")]
        let log = OpenOptions::new().create(true).append(true).open(&path);
        let open = |cause: std::io::Error| Failure::new(format!("{}: {cause}", path.display()));
        let log = log.map_err(open)?;
        let (out, address) = (log.try_clone().map_err(open)?, |port: u16| format!("127.0.0.1:{port}"));
        let mut command = Command::new(program);
        command.args(["server", "--node-id", &self.id.to_string(), "--voters", &cluster.voters()]);
        match cluster.server_file(self) {
            Some(file) => command.arg("--config").arg(file),
            None => command.args(["--listen", &address(self.kafka), "--http", &address(self.http)]),
        };
        command.args(["--raft", &address(self.raft)]);
        command.args(self.edges.map(|port| format!("--edge-listen={}", address(port))));
        command.env("TIDEMARK_JOIN", token.unwrap_or_default());
        if self.is_edge {
            command.args([
                "--join-proxy=none",
                "--expose=kafka=write",
                &format!("--expose=http={}", address(self.http)),
            ]);
        }
        command.arg("--data").arg(cluster.data(self.id));
        command.stdin(Stdio::null()).stdout(out).stderr(log).process_group(0);
        let child =
            command.spawn().map_err(|cause| Failure::new(format!("cannot start broker {}: {cause}", self.id)))?;
        self.pid = i32::try_from(child.id()).unwrap_or(0);
        Ok(())
    }

    /// Waits until the broker responds to a client.
    pub async fn ready(&self, cluster: &LocalCluster) -> Result<(), Failure> {
        let started = Instant::now();
        let address = format!("127.0.0.1:{}", self.kafka);
        let failed = |how: &str| {
            Failure::new(format!("broker {} {how}", self.id))
                .next(format!("see its log, {}", cluster.log(self.id).display()))
        };
        loop {
            let config = ClientConfig { bootstrap: vec![address.clone()], ..cluster.client_config()? };
            if matches!(tokio::time::timeout(PROBE_TIMEOUT, Client::connect(config)).await, Ok(Ok(_))) {
                return Ok(());
            }
            if started.elapsed() > START_MAX {
                return Err(failed("does not answer"));
            }
            // A new process may not show its command line yet.
            if started.elapsed() > EXEC_TIMEOUT && !self.is_running(cluster) {
                return Err(failed("exited"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends a signal, and returns whether the broker was running.
    pub fn signal(&self, cluster: &LocalCluster, signal: Signal) -> Result<bool, Failure> {
        if !self.is_running(cluster) {
            return Ok(false);
        }
        let Some(pid) = Pid::from_raw(self.pid) else { return Ok(false) };
        kill_process(pid, signal).map_err(|cause| Failure::new(format!("broker {}: {cause}", self.id)))?;
        Ok(true)
    }

    /// Waits until the process has exited.
    pub async fn wait_for_exit(&self, cluster: &LocalCluster) -> Result<(), Failure> {
        let deadline = Instant::now() + STOP_MAX;
        while self.is_running(cluster) || is_exiting(self.pid) {
            if Instant::now() > deadline {
                return Err(Failure::new(format!("broker {} (process {}) does not stop", self.id, self.pid))
                    .next(format!("`tidemark cluster kill {}` ends it at once", self.id)));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
