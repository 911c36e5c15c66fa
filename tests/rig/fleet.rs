//! A set of broker processes that can be killed, paused and restarted with their original arguments.

use std::{
    fs::OpenOptions,
    io::Write,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

use rustix::process::Signal;

use crate::{Broker, BrokerOptions, StartingBroker, free_address, voters};

struct Node {
    /// The options, including the data directory and, after the first start, the port.
    options: BrokerOptions,
    data: PathBuf,
    address: SocketAddr,
    /// The address for clients, which differs from `address` if there is a proxy.
    reached_at: SocketAddr,
    broker: Option<Broker>,
}

/// Broker processes, by their place from 0. On drop, all are killed.
pub struct Fleet {
    nodes: Vec<Node>,
    /// The path prefix for saving the brokers' output, if it is saved.
    output: Option<PathBuf>,
    /// The parent of all data directories, if the fleet owns it.
    home: Option<tempfile::TempDir>,
}

impl Fleet {
    /// Starts brokers over temporary directories, all at once: those of a cluster wait for each other.
    ///
    /// # Panics
    /// If one does not start; the message includes its output.
    pub fn start(options: Vec<BrokerOptions>) -> Self {
        let home = tempfile::tempdir().expect("a temporary directory");
        let data = (0..options.len()).map(|place| home.path().join(place.to_string())).collect();
        let mut fleet = Self::start_over(options, data);
        fleet.home = Some(home);
        fleet
    }

    /// Starts brokers over these directories.
    ///
    /// # Panics
    /// As [`Self::start`].
    pub fn start_over(options: Vec<BrokerOptions>, data: Vec<PathBuf>) -> Self {
        let mut fleet = Self::plan(options, data);
        fleet.start_all_again(&Vec::from_iter(0..fleet.len()));
        fleet
    }

    /// Starts a cluster of voters with the same options.
    pub fn start_cluster(count: usize, options: &BrokerOptions) -> Self {
        let voters = voters((0..count).map(|_| free_address()));
        Self::start((1..=count).map(|id| options.clone().member(id, &voters)).collect())
    }

    /// Gives each broker its directory and an address that stays, and starts none.
    pub fn plan(options: Vec<BrokerOptions>, data: Vec<PathBuf>) -> Self {
        let node = |(options, data): (BrokerOptions, PathBuf)| {
            let address = free_address();
            Node { options: options.data(&data).listen(address), data, address, reached_at: address, broker: None }
        };
        Self { nodes: options.into_iter().zip(data).map(node).collect(), output: None, home: None }
    }

    /// Returns a broker that has a process.
    pub fn broker(&self, node: usize) -> Option<&Broker> {
        self.nodes[node].broker.as_ref()
    }

    /// Takes the process of a broker out of the fleet, which then counts it as dead.
    pub fn take(&mut self, node: usize) -> Option<Broker> {
        self.nodes[node].broker.take()
    }

    /// Replaces the options with which a broker starts next.
    pub fn set_options(&mut self, node: usize, options: BrokerOptions) {
        self.nodes[node].options = options;
    }

    /// The number of brokers, including dead ones.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether the fleet has no brokers.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The `host:port` addresses for clients.
    pub fn bootstrap(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.reached_at.to_string()).collect()
    }

    /// Sets the address at which clients reach a broker. The broker must advertise it.
    pub fn reach_at(&mut self, node: usize, address: SocketAddr) {
        self.nodes[node].reached_at = address;
    }

    /// The address on which a broker listens.
    pub fn address(&self, node: usize) -> SocketAddr {
        self.nodes[node].address
    }

    /// A broker's data directory.
    pub fn data(&self, node: usize) -> &PathBuf {
        &self.nodes[node].data
    }

    /// Returns the process id of a running broker.
    pub fn process_id(&self, node: usize) -> Option<u32> {
        self.nodes[node].broker.as_ref().map(Broker::id)
    }

    /// The brokers that have a process, which may be paused.
    pub fn alive(&self) -> Vec<usize> {
        (0..self.len()).filter(|node| self.nodes[*node].broker.is_some()).collect()
    }

    /// Appends each process's output to `<stem>-<index>.log` when it exits.
    pub fn keep_output(&mut self, stem: &Path) {
        self.output = Some(stem.to_path_buf());
    }

    /// Deletes the saved output and stops saving more.
    pub fn forget_output(&mut self) {
        let Some(stem) = self.output.take() else { return };
        for node in 0..self.len() {
            let _ = std::fs::remove_file(log_of(&stem, node));
        }
    }

    fn keep(&self, node: usize, broker: &Broker) {
        let Some(stem) = &self.output else { return };
        let file = OpenOptions::new().create(true).append(true).open(log_of(stem, node));
        let _ = file.and_then(|mut file| writeln!(file, "--- process {}\n{}", broker.id(), broker.printed()));
    }

    /// Kills a broker with `kill -9`, unless it is already dead.
    ///
    /// # Panics
    /// Panics with the broker's output if it had exited by itself, which no fault may cause.
    pub fn kill(&mut self, node: usize) {
        self.expect_running(node);
        self.end_process(node, Broker::kill);
    }

    /// Stops a broker with `end`.
    fn end_process(&mut self, node: usize, end: impl FnOnce(&mut Broker) -> ExitStatus) {
        if let Some(mut broker) = self.nodes[node].broker.take() {
            end(&mut broker);
            self.keep(node, &broker);
        }
    }

    /// # Panics
    /// If a process that nobody ended is gone; the message includes its output.
    pub fn expect_running(&mut self, node: usize) {
        if let Some(broker) = &mut self.nodes[node].broker
            && !broker.is_running()
        {
            let (status, id) = (broker.wait(), broker.id());
            panic!("broker {node} (process {id}) ended unexpectedly with {status}; it printed:\n{}", broker.printed());
        }
    }

    /// Sends SIGKILL to all brokers at once.
    pub fn kill_all(&mut self) {
        (0..self.len()).for_each(|node| self.expect_running(node));
        for node in &self.nodes {
            node.broker.iter().for_each(|broker| broker.signal(Signal::KILL));
        }
        (0..self.len()).for_each(|node| self.end_process(node, Broker::kill));
    }

    /// SIGTERM, and waits for the end.
    pub fn terminate(&mut self, node: usize) {
        self.go_on(node);
        self.expect_running(node);
        self.end_process(node, Broker::terminate);
    }

    /// Sends SIGTERM to all brokers at once and waits for them to exit.
    pub fn terminate_all(&mut self) {
        for node in 0..self.len() {
            self.go_on(node);
            self.expect_running(node);
        }
        for node in &self.nodes {
            node.broker.iter().for_each(|broker| broker.signal(Signal::TERM));
        }
        (0..self.len()).for_each(|node| self.end_process(node, Broker::wait));
    }

    /// SIGSTOP.
    pub fn stop(&mut self, node: usize) {
        self.nodes[node].broker.iter().for_each(|broker| broker.signal(Signal::STOP));
    }

    /// SIGCONT.
    pub fn go_on(&mut self, node: usize) {
        self.nodes[node].broker.iter().for_each(|broker| broker.signal(Signal::CONT));
    }

    /// Restarts a broker with its arguments, data and port, unless it is running.
    ///
    /// # Panics
    /// If it does not start, or had ended by itself; the message includes its output.
    pub fn start_again(&mut self, node: usize) {
        self.start_all_again(&[node]);
    }

    /// Restarts several brokers in this order without waiting in between, because each listens only once a majority is
    /// running.
    ///
    /// # Panics
    /// See [`Self::start_again`].
    pub fn start_all_again(&mut self, order: &[usize]) {
        order.iter().for_each(|node| self.expect_running(*node));
        let dead = order.iter().filter(|node| self.nodes[**node].broker.is_none());
        let starting = dead.map(|node| (*node, self.nodes[*node].options.clone().begin())).collect();
        self.await_start(starting);
    }

    /// Starts the first, and a while later the second; when both listen, all others. All must be dead.
    ///
    /// # Panics
    /// As [`Self::start_again`].
    pub fn start_one_by_one(&mut self, order: &[usize], pause: Duration) {
        let (early, late) = order.split_at(order.len().min(2));
        let mut starting = Vec::new();
        for node in early {
            starting.push((*node, self.nodes[*node].options.clone().begin()));
            std::thread::sleep(pause);
        }
        self.await_start(starting);
        self.start_all_again(late);
    }

    fn await_start(&mut self, starting: Vec<(usize, StartingBroker)>) {
        for (node, begun) in starting {
            let broker = begun.listening();
            self.nodes[node].broker =
                Some(broker.unwrap_or_else(|output| panic!("broker {node} did not start; it printed:\n{output}")));
        }
    }

    /// Starts another broker and waits until it listens.
    ///
    /// # Panics
    /// If it does not; the message includes its output.
    pub fn add(&mut self, options: BrokerOptions, data: PathBuf) {
        let mut added = Self::start_over(vec![options], vec![data]);
        self.nodes.append(&mut added.nodes);
    }

    /// Stops the last broker with SIGTERM and deletes its data.
    ///
    /// # Panics
    /// If it had ended by itself, or its data cannot be removed.
    pub fn remove_last(&mut self) {
        let last = self.len() - 1;
        self.terminate(last);
        let node = self.nodes.pop().expect("one at least");
        std::fs::remove_dir_all(&node.data).expect("a data directory");
    }

    /// The options with which a broker was started.
    pub fn options(&self, node: usize) -> &BrokerOptions {
        &self.nodes[node].options
    }

    /// Kills a broker and removes all of its data.
    ///
    /// # Panics
    /// If the directory cannot be removed.
    pub fn wipe(&mut self, node: usize) {
        self.kill(node);
        std::fs::remove_dir_all(&self.nodes[node].data).expect("a data directory");
    }
}

fn log_of(stem: &Path, node: usize) -> String {
    format!("{}-{node}.log", stem.display())
}

impl Drop for Fleet {
    fn drop(&mut self) {
        (0..self.len()).for_each(|node| self.end_process(node, Broker::kill));
    }
}

impl std::fmt::Debug for Fleet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fleet").field("addresses", &self.bootstrap()).finish_non_exhaustive()
    }
}
