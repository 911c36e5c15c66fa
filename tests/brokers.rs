//! Three brokers on free ports over temporary directories, and the command line against them.

use std::{fs::File, os::unix::fs::MetadataExt, path::PathBuf};

use harness::{
    Broker, BrokerOptions, StartingBroker, eventually, free_address, rig::Fleet, until, voters, wait::TIMEOUT,
};
use tempfile::TempDir;

use crate::program::{BINARY, CommandOutput, against, tidemark, tidemark_with};

/// Brokers 1, 2 and 3.
pub struct ThreeBrokers {
    fleet: Fleet,
    /// The options without the cluster settings.
    plain: Vec<BrokerOptions>,
    pub voters: String,
    pub home: TempDir,
}

impl ThreeBrokers {
    pub fn start() -> Self {
        Self::start_with(|_, options| options)
    }

    /// Starts the brokers with options that depend on their ids.
    pub fn start_with(with: impl Fn(u16, BrokerOptions) -> BrokerOptions) -> Self {
        let mut three = Self::of_none();
        for id in 1..=3 {
            three.fleet.set_options(id - 1, with(id as u16, three.plain[id - 1].clone().member(id, &three.voters)));
        }
        three.start_again(&[1, 2, 3]);
        three
    }

    /// Prepares three brokers without starting them. Use [`Self::start_as`] for each.
    pub fn of_none() -> Self {
        let home = tempfile::tempdir().unwrap();
        let data = (1..=3).map(|id: u16| home.path().join(id.to_string())).collect();
        let fleet = Fleet::plan(vec![BrokerOptions::new(BINARY); 3], data);
        let plain = (0..3).map(|node| fleet.options(node).clone()).collect();
        Self { fleet, plain, voters: voters([(); 3].map(|()| free_address())), home }
    }

    /// Returns a broker's entry in the list of voters.
    pub fn voter(&self, id: usize) -> &str {
        self.voters.split(',').nth(id - 1).expect("the id is 1, 2 or 3")
    }

    /// Starts a broker with these arguments. If there are any, it also gets its Raft port.
    pub fn start_as(&mut self, id: usize, arguments: &[&str]) {
        self.start_all_as(&[id], arguments);
    }

    /// Starts these with the same arguments; they wait for each other.
    pub fn start_all_as(&mut self, ids: &[usize], arguments: &[&str]) {
        for id in ids {
            self.fleet.set_options(id - 1, self.options_as(*id, arguments));
        }
        self.start_again(ids);
    }

    /// Changes the options with which a broker starts next.
    pub fn change(&mut self, id: usize, change: impl FnOnce(BrokerOptions) -> BrokerOptions) {
        self.fleet.set_options(id - 1, change(self.fleet.options(id - 1).clone()));
    }

    /// Starts one broker with these arguments without waiting for it.
    pub fn begin_as(&self, id: usize, arguments: &[&str]) -> StartingBroker {
        self.options_as(id, arguments).begin()
    }

    fn options_as(&self, id: usize, arguments: &[&str]) -> BrokerOptions {
        let raft = self.voter(id).split_once('@').expect("ID@HOST:PORT").1.to_owned();
        let id_text = id.to_string();
        let mut all = vec!["--node-id", &id_text];
        if !arguments.is_empty() {
            all.extend(["--raft", &raft]);
        }
        all.extend(arguments);
        let options = self.plain[id - 1].clone();
        all.into_iter().fold(options, BrokerOptions::argument)
    }

    /// Kills a broker, restarts it without its cluster settings, and returns the expected error output.
    pub fn refused_alone(&mut self, id: usize) -> String {
        self.kill(id);
        let options = self.plain[id - 1].clone().argument("--node-id").argument(&id.to_string());
        options.try_start().expect_err("it is not alone")
    }

    /// Starts these; they wait for each other.
    pub fn start_again(&mut self, ids: &[usize]) {
        self.fleet.start_all_again(&ids.iter().map(|id| id - 1).collect::<Vec<_>>());
        until("all running brokers are found", || {
            let status = self.run(&["cluster", "status"]).success();
            let up = status.lines().filter(|line| line.contains("  up ")).count();
            up == self.all_running().count()
        });
    }

    /// Starts a broker without waiting for it to listen.
    pub fn begin(&self, id: usize) -> StartingBroker {
        self.fleet.options(id - 1).clone().begin()
    }

    pub fn kill(&mut self, id: usize) {
        self.fleet.take(id - 1).expect("it runs").kill();
    }

    /// Stops a broker with SIGTERM and returns its output.
    pub fn stop(&mut self, id: usize) -> String {
        let mut broker = self.fleet.take(id - 1).expect("it runs");
        let ended = broker.terminate();
        assert!(ended.success(), "{ended}");
        broker.printed()
    }

    pub fn broker(&self, id: usize) -> &Broker {
        self.running(id).expect("it runs")
    }

    pub fn running(&self, id: usize) -> Option<&Broker> {
        self.fleet.broker(id - 1)
    }

    /// The running brokers.
    pub fn all_running(&self) -> impl Iterator<Item = &Broker> {
        (1..=3).filter_map(|id| self.running(id))
    }

    pub fn data(&self, id: usize) -> PathBuf {
        self.home.path().join(id.to_string())
    }

    /// The addresses of the running brokers.
    pub fn bootstrap(&self) -> String {
        self.all_running().map(|broker| broker.kafka().to_string()).collect::<Vec<_>>().join(",")
    }

    /// Runs a client command with all running brokers as bootstrap servers.
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        CommandOutput::of(against(self.bootstrap(), arguments).output().expect("the binary"))
    }

    /// Produces lines with one broker as the bootstrap server.
    pub fn write(&self, by: usize, topic: &str, lines: std::ops::Range<usize>) {
        let lines: String = lines.map(|line| format!("{line}\n")).collect();
        tidemark_with(self.broker(by), &["produce", topic], &lines).success();
    }

    /// Consumes a topic with one broker as the bootstrap server, and sorts the lines.
    pub fn read(&self, by: usize, topic: &str) -> Vec<usize> {
        let output = tidemark(self.broker(by), &["consume", topic]);
        let mut lines: Vec<usize> = output.success().lines().map(|line| line.parse().unwrap()).collect();
        lines.sort_unstable();
        lines
    }

    /// Waits until a running broker leads the topic's first partition, and returns it.
    pub fn leader(&self, topic: &str) -> usize {
        eventually("somebody leads", TIMEOUT, || {
            let leader = self.partitions(topic).first()?["leader"].as_u64()? as usize;
            self.running(leader).map(|_| leader)
        })
    }

    /// Waits until another broker has logged that it has fenced this one. All three must have been started.
    pub fn await_fence(&self, id: usize) {
        let line = format!("it is fenced broker_id={id}");
        until(&line, || (1..=3).any(|other| other != id && self.broker(other).printed().contains(&line)));
    }

    /// Returns the broker that leads the metadata's log.
    pub fn controller(&self) -> usize {
        let status = self.run(&["cluster", "status"]).success();
        let row = status.lines().find(|line| line.contains("controller")).expect("a controller");
        row.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// Every partition of a topic, as `cluster status` tells it.
    pub fn partitions(&self, topic: &str) -> Vec<serde_json::Value> {
        let status = self.run(&["cluster", "status", "--all", "--json"]).success();
        let lines = status.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        lines.filter(|line| line["topic"] == topic).collect()
    }
}

/// An open log directory. Holding it keeps its inode number from being reused.
pub struct Place(PathBuf, File);

impl Place {
    pub fn of(path: PathBuf) -> Self {
        let held = File::open(&path).unwrap();
        Self(path, held)
    }

    pub fn is_as_it_was(&self) -> bool {
        self.0.metadata().is_ok_and(|now| now.ino() == self.1.metadata().unwrap().ino())
    }

    /// Waits until the directory has been replaced and `replicas` replicas are in sync.
    pub fn await_refilled(&self, three: &ThreeBrokers, topic: &str, replicas: usize) {
        until("the untrusted log is replaced", || self.0.exists() && !self.is_as_it_was());
        until("it is a member", || {
            let row = &three.partitions(topic)[0];
            let none = |key: &str| row[key].as_array().unwrap().is_empty();
            none("damaged") && none("offline") && row["isr"].as_array().unwrap().len() == replicas
        });
    }
}
