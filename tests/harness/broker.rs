//! Runs the real binary as a process, on free ports and a temporary directory.
//!
//! The addresses are read from the banner line `listening kafka=HOST:PORT http=HOST:PORT`.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    sync::Arc,
};

use rustix::process::Signal;
use tempfile::TempDir;
use tidemark_client::{Client, ClientConfig};

use crate::{connection::Connection, free_address, process::Process, wait::TIMEOUT};

/// Returns the list of voters in which brokers 1, 2 and so on have these addresses.
pub fn voters(addresses: impl IntoIterator<Item = SocketAddr>) -> String {
    (1..).zip(addresses).map(|(id, address): (i32, _)| format!("{id}@{address}")).collect::<Vec<_>>().join(",")
}

/// How to start a broker.
#[derive(Debug, Clone)]
pub struct BrokerOptions {
    binary: PathBuf,
    /// Without an address, each start takes a new port.
    listen: Option<SocketAddr>,
    http: bool,
    data: Option<PathBuf>,
    arguments: Vec<String>,
    environment: Vec<(String, PathBuf)>,
}

impl BrokerOptions {
    /// `binary` is `env!("CARGO_BIN_EXE_tidemark")`, which exists only in the root package's tests.
    pub fn new(binary: impl Into<PathBuf>) -> Self {
        let (arguments, environment) = (Vec::new(), Vec::new());
        Self { binary: binary.into(), listen: None, http: false, data: None, arguments, environment }
    }

    /// Runs another program, such as that of a release.
    #[must_use]
    pub fn program(self, binary: impl Into<PathBuf>) -> Self {
        Self { binary: binary.into(), ..self }
    }

    /// Opens HTTP too.
    #[must_use]
    pub fn http(mut self) -> Self {
        self.http = true;
        self
    }

    /// Listens for Kafka clients on this address.
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Uses the caller's data directory. By default, a temporary directory is deleted with the broker.
    #[must_use]
    pub fn data(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data = Some(dir.into());
        self
    }

    /// Sets a broker config.
    #[must_use]
    pub fn set(self, key: &str, value: &str) -> Self {
        self.argument("--set").argument(&format!("{key}={value}"))
    }

    /// Appends an argument to `tidemark server …`.
    #[must_use]
    pub fn argument(mut self, argument: &str) -> Self {
        self.arguments.push(argument.to_owned());
        self
    }

    /// Makes the broker a member of the cluster with these [`voters`].
    #[must_use]
    pub fn member(self, id: usize, voters: &str) -> Self {
        ["--node-id", &id.to_string(), "--voters", voters].into_iter().fold(self, Self::argument)
    }

    /// Sets a variable of its environment.
    #[must_use]
    pub fn environment(mut self, variable: &str, value: impl Into<PathBuf>) -> Self {
        self.environment.push((variable.to_owned(), value.into()));
        self
    }

    /// Makes the broker register as a release that supports only level 0 of `tidemark.version`. A new data directory
    /// then has that level, like those of release 0.1.0.
    #[must_use]
    pub fn at_level_0(self) -> Self {
        self.environment("TIDEMARK_TEST_LEVEL", "0")
    }

    /// The binary, for its other commands.
    pub fn binary(&self) -> &Path {
        &self.binary
    }

    /// Starts the broker and waits until it listens.
    ///
    /// # Panics
    /// If the broker exits or does not listen within [`TIMEOUT`]; the message includes its output.
    pub fn start(self) -> Broker {
        self.try_start().unwrap_or_else(|output| panic!("the broker did not start; it printed:\n{output}"))
    }

    /// Starts the broker.
    ///
    /// # Errors
    /// Returns its output if it exits before listening.
    pub fn try_start(self) -> Result<Broker, String> {
        let temporary = self.data.is_none().then(|| Arc::new(tempfile::tempdir().expect("a temporary directory")));
        let data =
            self.data.clone().or_else(|| temporary.as_ref().map(|dir| dir.path().join("data"))).expect("one of both");
        self.launch(data, temporary)
    }

    /// Starts the broker without waiting, because a cluster member listens only once a majority is running.
    ///
    /// # Panics
    /// Panics if no data directory was given.
    pub fn begin(self) -> StartingBroker {
        let data = self.data.clone().expect("a directory");
        self.begin_over(data, None)
    }

    fn launch(self, data: PathBuf, temporary: Option<Arc<TempDir>>) -> Result<Broker, String> {
        self.begin_over(data, temporary).listening()
    }

    fn begin_over(self, data: PathBuf, temporary: Option<Arc<TempDir>>) -> StartingBroker {
        let mut command = Command::new(&self.binary);
        command
            .arg("server")
            .arg("--data")
            .arg(&data)
            .arg("--listen")
            .arg(self.listen.unwrap_or_else(free_address).to_string());
        if self.http {
            command.args(["--http", "127.0.0.1:0"]);
        } else {
            command.arg("--no-http");
        }
        command.args(&self.arguments).envs(self.environment.iter().map(|(variable, value)| (variable, value)));
        StartingBroker { process: Process::start(command), data, options: self, temporary }
    }
}

/// A broker that may not listen yet. On drop, it is killed.
#[derive(Debug)]
pub struct StartingBroker {
    process: Process,
    data: PathBuf,
    options: BrokerOptions,
    temporary: Option<Arc<TempDir>>,
}

impl StartingBroker {
    /// The process id.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Waits until it has printed these words.
    ///
    /// # Panics
    /// If it does not within [`TIMEOUT`].
    pub fn await_output(&self, words: &str) {
        let output = self.process.await_line(TIMEOUT, |line| line.contains(words).then_some(()));
        output.unwrap_or_else(|output| panic!("the broker did not print `{words}`; it printed:\n{output}"));
    }

    /// Waits until the broker listens.
    ///
    /// # Errors
    /// Returns its output if it exits first.
    pub fn listening(self) -> Result<Broker, String> {
        let Self { process, data, options, temporary } = self;
        let (kafka, http) = process.await_line(TIMEOUT, listening)?;
        Ok(Broker { process, kafka, http, data, options, temporary })
    }
}

/// Parses the addresses from the banner, anywhere in a log line.
fn listening(line: &str) -> Option<(SocketAddr, Option<SocketAddr>)> {
    let output = line.split_once("listening")?.1;
    let address = |name: &str| output.split_whitespace().find_map(|word| word.strip_prefix(name)?.parse().ok());
    Some((address("kafka=")?, address("http=")))
}

/// A running broker. On drop, it is killed and its temporary data are removed.
#[derive(Debug)]
pub struct Broker {
    process: Process,
    kafka: SocketAddr,
    http: Option<SocketAddr>,
    data: PathBuf,
    options: BrokerOptions,
    temporary: Option<Arc<TempDir>>,
}

impl Broker {
    /// Returns the address of an optional port, such as `mqtt`.
    pub fn port(&self, name: &str) -> SocketAddr {
        self.printed()
            .split_whitespace()
            .find_map(|word| word.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
            .expect(name)
    }

    /// Where Kafka clients connect.
    pub fn kafka(&self) -> SocketAddr {
        self.kafka
    }

    /// The HTTP address, if HTTP is enabled.
    pub fn http(&self) -> Option<SocketAddr> {
        self.http
    }

    /// The raw HTTP response of the metrics page.
    ///
    /// # Panics
    /// Panics if HTTP is not enabled.
    pub fn metrics(&self) -> String {
        let mut page = String::new();
        let mut http = TcpStream::connect(self.http.expect("HTTP is open")).expect("it listens");
        http.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").expect("it reads");
        http.read_to_string(&mut page).expect("it answers");
        page
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Connects Tidemark's client.
    pub async fn client(&self) -> Client {
        Client::connect(ClientConfig::new([self.kafka().to_string()])).await.unwrap()
    }

    /// A raw Kafka connection.
    pub fn connect(&self) -> Connection {
        Connection::open(self.kafka)
    }

    /// The broker's output so far.
    pub fn printed(&self) -> String {
        self.process.printed()
    }

    /// Whether the process lives.
    pub fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Resident memory in bytes, now.
    pub fn resident_bytes(&self) -> u64 {
        self.status_bytes("VmRSS:")
    }

    /// The most memory that was resident so far, in bytes.
    pub fn resident_bytes_peak(&self) -> u64 {
        self.status_bytes("VmHWM:")
    }

    fn status_bytes(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).expect("the broker runs");
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("a known field");
        1024 * line.trim().trim_end_matches(" kB").parse::<u64>().expect("kilobytes")
    }

    /// `kill -9`.
    pub fn kill(&mut self) -> ExitStatus {
        self.process.signal(Signal::KILL);
        self.process.wait(TIMEOUT)
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub fn terminate(&mut self) -> ExitStatus {
        self.process.signal(Signal::TERM);
        self.process.wait(TIMEOUT)
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self) -> ExitStatus {
        self.process.wait(TIMEOUT)
    }

    /// Starts a new process over the same data, on a new port; a process that still runs is killed first.
    #[must_use]
    pub fn restart(self) -> Self {
        self.start_again(free_address())
    }

    /// Restarts on the same port, so that clients can reconnect.
    #[must_use]
    pub fn restart_in_place(self) -> Self {
        let listen = self.kafka;
        self.start_again(listen)
    }

    fn start_again(mut self, listen: SocketAddr) -> Self {
        if self.process.is_running() {
            self.kill();
        }
        let options = self.options.clone().listen(listen);
        let started = options.launch(self.data.clone(), self.temporary.clone());
        started.unwrap_or_else(|output| panic!("the broker did not restart; it printed:\n{output}"))
    }
}
