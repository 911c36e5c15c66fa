//! A server under test, made of one process or three replicating ones. `program` builds their commands.

use std::{
    fs,
    net::{Ipv4Addr, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use super::{
    Failure, Options, machine,
    program::{self, Kind},
};

/// How long a server may take to open its port.
const TIMEOUT: Duration = Duration::from_secs(120);

/// One process of a server.
#[derive(Debug)]
pub(super) struct Node {
    /// The port on loopback.
    pub port: u16,
    /// The port for other nodes of the cluster.
    pub peer_port: u16,
    pub dir: PathBuf,
    /// The key and certificate of a TLS listener. Only a single node can have one; it uses `peer_port`.
    pub keystore: Option<PathBuf>,
    /// The command line with which `kafka.sh` started Apache Kafka.
    command: Vec<String>,
    /// The process id, or 0 if the node is not running.
    pid: u32,
    child: Option<Child>,
}

/// A running server; it is killed and its data removed when this is dropped.
#[derive(Debug)]
pub struct Server {
    /// The kind of server.
    pub kind: Kind,
    /// The time from the start of the processes until their ports were open.
    pub started_in: Duration,
    nodes: Vec<Node>,
    dir: PathBuf,
    program: PathBuf,
    /// Further settings of Tidemark, as `KEY=VALUE`.
    settings: Vec<String>,
}

impl Server {
    /// Starts a server without data and waits until its port is open.
    pub fn start(kind: Kind, options: &Options) -> Result<Self, Failure> {
        Self::start_nodes(kind, 1, options)
    }

    /// Starts an empty cluster of `nodes` nodes and waits until their ports are open.
    pub fn start_nodes(kind: Kind, nodes: usize, options: &Options) -> Result<Self, Failure> {
        Self::create(kind, nodes, None, Vec::new(), options)
    }

    /// Starts a cluster of Tidemark with further settings, each as `KEY=VALUE`.
    pub fn start_with_settings(nodes: usize, settings: Vec<String>, options: &Options) -> Result<Self, Failure> {
        Self::create(Kind::Tidemark, nodes, None, settings, options)
    }

    /// Starts a single node that also has a TLS listener.
    pub fn start_with_tls(kind: Kind, keystore: &Path, options: &Options) -> Result<Self, Failure> {
        Self::create(kind, 1, Some(keystore), Vec::new(), options)
    }

    /// Returns the `host:port` of the TLS listener.
    pub fn tls_address(&self) -> String {
        format!("127.0.0.1:{}", self.nodes[0].peer_port)
    }

    fn create(
        kind: Kind,
        nodes: usize,
        keystore: Option<&Path>,
        settings: Vec<String>,
        options: &Options,
    ) -> Result<Self, Failure> {
        let dir = machine::data_dir().join(super::fresh_name(&kind.name().replace([' ', ','], "-")));
        fs::remove_dir_all(&dir).or_else(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        })?;
        // `kafka.sh` gives its nodes consecutive ports, and their controllers those 100 above.
        let ports = harness::free_ports(100 + nodes as u16);
        let node = |place: usize| {
            let dir = dir.join((place + 1).to_string());
            fs::create_dir_all(&dir)?;
            let keystore = keystore.map(Path::to_path_buf);
            Ok(Node {
                port: ports[place],
                peer_port: ports[nodes + place],
                dir,
                keystore,
                command: Vec::new(),
                pid: 0,
                child: None,
            })
        };
        let nodes = (0..nodes).map(node).collect::<Result<Vec<_>, Failure>>()?;
        let program = options.program.clone();
        let mut server = Self { kind, started_in: Duration::ZERO, nodes, dir, program, settings };
        server.launch()?;
        Ok(server)
    }

    /// Restarts the server with its data, after [`Self::stop`] or [`Self::kill`].
    pub fn launch(&mut self) -> Result<(), Failure> {
        let since = Instant::now();
        self.spawn()?;
        (0..self.nodes.len()).try_for_each(|place| self.await_port(place))?;
        self.started_in = since.elapsed();
        Ok(())
    }

    fn await_port(&mut self, place: usize) -> Result<(), Failure> {
        let since = Instant::now();
        while TcpStream::connect((Ipv4Addr::LOCALHOST, self.nodes[place].port)).is_err() {
            if since.elapsed() > TIMEOUT || self.has_ended()? {
                return Err(format!("{} did not open its port; see its messages above", self.kind.name()).into());
            }
            std::thread::sleep(Duration::from_micros(200));
        }
        Ok(())
    }

    /// Starts the processes only.
    pub fn spawn(&mut self) -> Result<(), Failure> {
        if self.kind == Kind::Kafka {
            let started = program::start_kafka(&self.dir, &self.nodes)?;
            for (node, (pid, command)) in self.nodes.iter_mut().zip(started) {
                (node.pid, node.command) = (pid, command);
            }
            return Ok(());
        }
        // The last one first: the first one of a floor connects to the others.
        (0..self.nodes.len()).rev().try_for_each(|place| self.spawn_node(place))
    }

    /// Starts a node again that was killed, over its data, and waits until its port is open.
    pub fn launch_node(&mut self, place: usize) -> Result<(), Failure> {
        self.spawn_node(place)?;
        self.await_port(place)
    }

    fn spawn_node(&mut self, place: usize) -> Result<(), Failure> {
        let mut command = match self.nodes[place].command.split_first() {
            Some((program, arguments)) => {
                let mut command = Command::new(program);
                command.args(arguments).stdin(Stdio::null());
                command
            }
            None => program::command(self.kind, &self.program, &self.nodes, place)?,
        };
        let node = &mut self.nodes[place];
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting]));
        let log = fs::File::create(log_of(node))?;
        let child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
        (node.pid, node.child) = (child.id(), Some(child));
        Ok(())
    }

    fn has_ended(&mut self) -> Result<bool, Failure> {
        let mut ended = false;
        for node in &mut self.nodes {
            let Some(child) = &mut node.child else { continue };
            if child.try_wait()?.is_some() {
                ended = true;
                eprintln!("{}", fs::read_to_string(log_of(node))?);
            }
        }
        Ok(ended)
    }

    /// The process ids of all its nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.pid).collect()
    }

    /// The port of its first node.
    pub fn port(&self) -> u16 {
        self.nodes.first().map_or(0, |node| node.port)
    }

    /// The port of the node with this index.
    pub fn port_of(&self, place: usize) -> u16 {
        self.nodes[place].port
    }

    /// Removes a topic's segments from the page cache.
    pub fn evict_segments(&self, topic: &str) -> Result<(), Failure> {
        let is_of_topic = |name: &str| name.rsplit_once('-').is_some_and(|(name, _)| name == topic);
        for node in &self.nodes {
            let folders = fs::read_dir(&node.dir)?.flatten();
            let folders = folders.filter(|folder| is_of_topic(&folder.file_name().to_string_lossy()));
            let folders = folders.filter_map(|folder| fs::read_dir(folder.path()).ok());
            for path in folders
                .flatten()
                .flatten()
                .map(|file| file.path())
                .filter(|path| path.extension().is_some_and(|end| end == "log"))
            {
                rustix::fs::fadvise(fs::File::open(path)?, 0, None, rustix::fs::Advice::DontNeed)?;
            }
        }
        Ok(())
    }

    /// The data directory of the first node.
    pub fn data(&self) -> &Path {
        &self.nodes[0].dir
    }

    /// How many replicas a topic can have.
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// `host:port` of all nodes that clients may connect to.
    pub fn address(&self) -> String {
        let open = if self.kind.is_floor() { 1 } else { self.nodes.len() };
        let addresses: Vec<_> = self.nodes[..open].iter().map(|node| format!("127.0.0.1:{}", node.port)).collect();
        addresses.join(",")
    }

    /// Stops the server gracefully and waits for it.
    pub fn stop(&mut self) -> Result<(), Failure> {
        if self.kind == Kind::Kafka {
            self.nodes.iter_mut().for_each(|node| node.pid = 0);
            return program::stop_kafka(&self.dir, &self.nodes);
        }
        for node in &mut self.nodes {
            let Some(mut child) = node.child.take() else { continue };
            kill_process(Pid::from_child(&child), Signal::TERM)?;
            node.pid = 0;
            let status = child.wait()?;
            if !status.success() && self.kind == Kind::Tidemark {
                return Err(format!("{} ended with {status}", self.kind.name()).into());
            }
        }
        Ok(())
    }

    /// Sends SIGKILL to all nodes.
    pub fn kill(&mut self) -> Result<(), Failure> {
        (0..self.nodes.len()).try_for_each(|place| self.kill_node(place))
    }

    /// Sends SIGKILL to one node, if it is running.
    pub fn kill_node(&mut self, place: usize) -> Result<(), Failure> {
        let node = &mut self.nodes[place];
        let (pid, child) = (std::mem::take(&mut node.pid), node.child.take());
        let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) else { return Ok(()) };
        kill_process(pid, Signal::KILL)?;
        if let Some(mut child) = child {
            child.wait()?;
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Print the output of a server that has exited unexpectedly.
        if let Err(error) = self.has_ended() {
            eprintln!("bench: {}: {error}", self.kind.name());
        }
        if let Err(error) = self.kill().and_then(|()| Ok(fs::remove_dir_all(&self.dir)?)) {
            eprintln!("bench: {}: {error}", self.kind.name());
        }
    }
}

fn log_of(node: &Node) -> PathBuf {
    machine::data_dir().join(format!("{}.log", node.port))
}
