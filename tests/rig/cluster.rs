//! Injects faults into one or more broker processes and heals them again.
//!
//! Faults that need more brokers than are available are skipped. `schedule` decides the timing, and
//! `membership` handles reassignments.

use std::{
    net::SocketAddr,
    path::PathBuf,
    process::Child,
    sync::Arc,
    time::{Duration, Instant},
};

use tidemark_client::{Client, ClientConfig, ClientError, RetryConfig};
use tokio::runtime::Runtime;

use super::{
    Random,
    client::Key,
    fleet::Fleet,
    keys::LiveKeys,
    membership::Change,
    network::{Condition, Network, OUTSIDE},
    queries::{equal, quorum, settled},
    schedule::{Fault, Faults, Step},
    slow_disk::SlowDisk,
    volume::Volume,
    wall_clock::{WallClock, jump_ms},
};
use crate::BrokerOptions;

/// The timeout for finding a leader.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long replicas may take to catch up with each other when nothing is wrong any more.
pub const WHOLE_WITHIN: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of brokers needed to refill a replica that lost its data.
const WIPE_NODES_MIN: usize = 3;

/// How long a broker is alone when brokers start in bad order.
const BAD_ORDER_PAUSE: Duration = Duration::from_millis(700);

/// How long each sync of a slow disk takes: shortest and longest.
const SYNC_MS: (u64, u64) = (20, 500);

/// The concrete action for a step.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    Kill(usize),
    KillAll,
    Stop(usize),
    Isolate(usize),
    CutOneWay(usize, usize),
    Wipe(usize),
    Fill(usize),
    /// Delays each sync by this many milliseconds.
    SlowDisk(usize, u64),
    /// Shifts the clock by this many milliseconds.
    Jump(usize, i64),
    BadOrder(usize),
    /// A reassignment, optionally with a broker to kill during it.
    Change(Change, Option<usize>),
}

/// A cluster under test.
#[derive(Debug)]
pub struct Cluster {
    /// The processes.
    pub fleet: Fleet,
    /// The proxies between the brokers, or `None` if they connect directly.
    pub network: Option<Network>,
    /// Each broker's volume, if it has one that can be filled.
    pub volumes: Vec<Option<Volume>>,
    /// Each broker's adjustable clock, if clock jumps are enabled.
    pub clocks: Vec<WallClock>,
    /// Whether `kill -9` loses a broker's unsynced data.
    pub loses_power: bool,
    /// The id, options and data directory of a broker that can be added.
    pub extra_broker: Option<(i32, BrokerOptions, PathBuf)>,
    /// The admin command that is currently running.
    pub(super) command: Option<Child>,
    slow_disk: Option<SlowDisk>,
    /// Kafka's broker ids, by place in the fleet.
    node_ids: Vec<i32>,
    /// The number of metadata voters, which are the first brokers.
    voters: usize,
    keys: Arc<LiveKeys>,
    runtime: Runtime,
    action: Option<Action>,
}

impl Cluster {
    /// Creates a cluster from a fleet, its broker ids and the keys whose leaders are targeted.
    ///
    /// # Panics
    /// Panics if the runtime cannot be created.
    pub fn new(fleet: Fleet, network: Option<Network>, node_ids: Vec<i32>, keys: Arc<LiveKeys>) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let cluster = Self {
            voters: fleet.len(),
            fleet,
            network,
            volumes: Vec::new(),
            clocks: Vec::new(),
            loses_power: false,
            extra_broker: None,
            command: None,
            slow_disk: None,
            node_ids,
            keys,
            runtime,
            action: None,
        };
        cluster.name_processes();
        cluster
    }

    /// The network knows brokers by their processes, which change with every start.
    fn name_processes(&self) {
        let Some(network) = &self.network else { return };
        for node in 0..self.fleet.len() {
            self.fleet.process_id(node).iter().for_each(|pid| network.set_process(node, *pid));
        }
    }

    /// Queries any reachable broker with a new client, so that no cached metadata is used.
    pub(super) fn ask<T>(&self, question: impl AsyncFn(Client) -> Result<T, ClientError>) -> Option<T> {
        let mut config = ClientConfig::new(self.direct());
        (config.request_timeout, config.connect_timeout) = (QUERY_TIMEOUT, QUERY_TIMEOUT);
        config.retry = RetryConfig { timeout: QUERY_TIMEOUT, ..RetryConfig::default() };
        let query = async { question(Client::connect(config).await?).await };
        self.runtime.block_on(async { tokio::time::timeout(QUERY_TIMEOUT, query).await.ok()?.ok() })
    }

    /// The brokers' own addresses, bypassing the proxies.
    pub(super) fn direct(&self) -> Vec<String> {
        (0..self.fleet.len()).map(|node| self.fleet.address(node).to_string()).collect()
    }

    pub(super) fn node_ids(&self) -> &[i32] {
        &self.node_ids
    }

    pub(super) fn keys(&self) -> &LiveKeys {
        &self.keys
    }

    /// Starts the broker that can be added.
    ///
    /// # Panics
    /// If there is none, or it does not start.
    pub(super) fn add_extra_broker(&mut self) {
        let (id, options, data) = self.extra_broker.clone().expect("a newcomer");
        self.fleet.add(options, data);
        self.node_ids.push(id);
        self.name_processes();
    }

    /// Forgets the broker that was removed from the fleet.
    pub(super) fn forget_last(&mut self) {
        self.node_ids.truncate(self.fleet.len());
    }

    fn place_of(&self, node_id: i32) -> Option<usize> {
        self.node_ids.iter().position(|known| *known == node_id)
    }

    /// The leader of a key according to the metadata.
    pub fn leader(&self, key: &Key) -> Option<usize> {
        let topic = self.ask(async |client| client.topic(&key.topic).await)?;
        let partition = topic.partitions.iter().find(|partition| partition.partition == key.partition)?;
        self.place_of(partition.leader?)
    }

    /// The controller, which is the leader of the metadata log or the only broker.
    pub fn controller(&self) -> Option<usize> {
        if self.fleet.len() == 1 {
            return Some(0);
        }
        let leader = |node| quorum(self.fleet.address(node)).and_then(|quorum| self.place_of(quorum.leader_id.0));
        self.fleet.alive().into_iter().find_map(leader)
    }

    /// Waits until every partition has a leader, no reassignment runs, and all replicas agree.
    ///
    /// # Panics
    /// If that takes longer than `limit`; the message says what was missing last.
    pub fn await_recovery(&self, limit: Duration) {
        self.await_settled(limit, equal);
    }

    /// Waits until every partition has a leader, no reassignment is running and `also` succeeds.
    pub(super) fn await_settled(&self, limit: Duration, also: impl Fn(&[SocketAddr]) -> Result<(), String>) {
        let end = Instant::now() + limit;
        while let Err(missing) = self.settled(&also) {
            if Instant::now() >= end {
                hold(&missing);
                panic!("the cluster has not recovered after {limit:?}: {missing}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the reason why the cluster has not settled, if any.
    fn settled(&self, also: impl Fn(&[SocketAddr]) -> Result<(), String>) -> Result<(), String> {
        let addresses: Vec<_> = self.fleet.alive().into_iter().map(|node| self.fleet.address(node)).collect();
        let described = self.ask(async |client| {
            let names: Vec<_> = self.keys.topics().iter().map(String::as_str).collect();
            client.admin().describe_topics(&names).await
        });
        let mut partitions = Vec::new();
        for (name, topic) in described.ok_or("no broker describes the topics")? {
            let topic = topic.map_err(|error| format!("{name}: {error}"))?;
            partitions.extend(topic.partitions.into_iter().map(|partition| (name.clone(), partition)));
        }
        let leaderless = partitions.iter().find(|(_, at)| at.leader.is_none());
        if let Some((name, at)) = leaderless {
            return Err(format!("{name}-{} has no leader", at.partition));
        }
        settled(&addresses, self.voters)?;
        also(&addresses)
    }

    /// Partitions whose in-sync replicas, as the metadata has them, are fewer than their replicas.
    pub fn out_of_sync(&self) -> Vec<String> {
        let described = self.ask(async |client| {
            let names: Vec<_> = self.keys.topics().iter().map(String::as_str).collect();
            client.admin().describe_topics(&names).await
        });
        let topics = described.into_iter().flatten().filter_map(|(name, topic)| Some((name, topic.ok()?)));
        let short = topics.flat_map(|(name, topic)| {
            let short = topic.partitions.into_iter().filter(|at| at.isr.len() < at.replicas.len());
            short
                .map(move |at| format!("{name}-{}: {:?} of {:?}", at.partition, at.isr, at.replicas))
                .collect::<Vec<_>>()
        });
        short.collect()
    }

    /// The nodes from which a broker can be isolated: the other brokers, or the clients if it is alone.
    fn others(&self, node: usize) -> Vec<usize> {
        let others: Vec<_> = (0..self.fleet.len()).filter(|other| *other != node).collect();
        if others.is_empty() { vec![OUTSIDE] } else { others }
    }

    fn volume(&self, node: usize) -> Option<&Volume> {
        self.volumes.get(node)?.as_ref()
    }

    fn decide(&self, step: &Step) -> Option<Action> {
        let alive = self.fleet.alive();
        let any = step.pick(&alive)?;
        let key =
            || step.pick(&(0..self.keys.live().len()).collect::<Vec<_>>()).map(|n| self.keys.live().swap_remove(n));
        match step.fault {
            Fault::LeaderKill => self.leader(&key()?).map(Action::Kill),
            Fault::FollowerKill => {
                let leader = self.leader(&key()?)?;
                let others: Vec<_> = alive.into_iter().filter(|node| *node != leader).collect();
                step.pick(&others).map(Action::Kill)
            }
            Fault::ControllerKill => self.controller().map(Action::Kill),
            Fault::AllKill => Some(Action::KillAll),
            Fault::Stop => Some(Action::Stop(any)),
            Fault::Wipe if alive.len() >= WIPE_NODES_MIN => {
                // Wait for all replicas first, because losing two disks could legitimately lose data.
                self.await_settled(WHOLE_WITHIN, |_| match self.out_of_sync() {
                    short if short.is_empty() => Ok(()),
                    short => Err(format!("not in sync: {}", short.join(", "))),
                });
                Some(Action::Wipe(any))
            }
            Fault::Cut if self.network.is_some() => Some(Action::Isolate(any)),
            Fault::CutOneWay if self.network.is_some() => {
                let other = step.pick(&self.others(any))?;
                // The low bit chose the broker already.
                let (from, to) = if step.pick >> 32 & 1 == 0 { (any, other) } else { (other, any) };
                Some(Action::CutOneWay(from, to))
            }
            Fault::FullDisk => {
                let with_volume: Vec<_> = alive.into_iter().filter(|node| self.volume(*node).is_some()).collect();
                step.pick(&with_volume).map(Action::Fill)
            }
            Fault::SlowDisk => {
                let sync_ms = Random::seeded(step.pick).between(SYNC_MS.0, SYNC_MS.1);
                Some(Action::SlowDisk(any, sync_ms))
            }
            Fault::ClockJump if any < self.clocks.len() => Some(Action::Jump(any, jump_ms(step.pick))),
            Fault::PowerCut if self.loses_power => self.victim(step).map(Action::Kill),
            Fault::PowerCutAll if self.loses_power => Some(Action::KillAll),
            Fault::BadOrder if self.voters > 1 => Some(Action::BadOrder(any % self.voters)),
            Fault::Move | Fault::Factor | Fault::Newcomer | Fault::Drain => {
                // Start from a settled cluster, so that a failure is not caused by the previous change.
                self.await_settled(WHOLE_WITHIN, |_| Ok(()));
                let dies = step.pick >> 33 & 1 == 0;
                Some(Action::Change(self.decide_change(step)?, self.victim(step).filter(|_| dies)))
            }
            Fault::Wipe
            | Fault::Cut
            | Fault::CutOneWay
            | Fault::ClockJump
            | Fault::PowerCut
            | Fault::PowerCutAll
            | Fault::BadOrder => None,
        }
    }

    /// Chooses the broker to kill: the leader of a key, or any broker.
    fn victim(&self, step: &Step) -> Option<usize> {
        let (random, alive) = (Random::seeded(step.pick), self.fleet.alive());
        let any = alive.get(random.below(alive.len() as u64) as usize).copied();
        let leader = if random.one_in(2) { self.leader(&self.keys.any_live(&random)) } else { None };
        leader.or(any)
    }

    /// A restart order derived from `pick`.
    fn any_order(&self, pick: u64) -> Vec<usize> {
        let random = Random::seeded(pick);
        let (mut left, mut order): (Vec<_>, Vec<_>) = ((0..self.fleet.len()).collect(), Vec::new());
        while !left.is_empty() {
            order.push(left.swap_remove(random.below(left.len() as u64) as usize));
        }
        order
    }

    /// Restarts a stale broker before the up-to-date ones.
    fn start_in_bad_order(&mut self, first: usize, pick: u64) {
        self.fleet.kill_all();
        let (mut second, mut rest): (Vec<_>, Vec<_>) =
            self.any_order(pick).into_iter().filter(|node| *node != first).partition(|node| *node < self.voters);
        rest.extend(second.drain(1..));
        let order = [vec![first], second, rest].concat();
        self.fleet.start_one_by_one(&order, BAD_ORDER_PAUSE);
    }

    /// Undoes all faults, and restarts dead brokers in an order derived from `pick`.
    pub fn heal(&mut self, pick: u64) {
        self.slow_disk = None;
        self.volumes.iter().flatten().for_each(Volume::free);
        if let Some(network) = &self.network {
            network.heal();
        }
        self.clocks.iter().for_each(|clock| clock.jump(0));
        let order = self.any_order(pick);
        order.iter().for_each(|node| self.fleet.go_on(*node));
        self.fleet.start_all_again(&order);
        self.name_processes();
    }
}

impl Faults for Cluster {
    fn describe(&mut self, step: &Step) -> Option<String> {
        self.action = self.decide(step);
        let id =
            |node: &usize| self.node_ids.get(*node).map_or_else(|| "clients".to_owned(), |id| format!("broker {id}"));
        Some(match self.action.as_ref()? {
            Action::KillAll => "all".to_owned(),
            Action::Kill(node)
            | Action::Stop(node)
            | Action::Isolate(node)
            | Action::Wipe(node)
            | Action::Fill(node) => id(node),
            Action::BadOrder(node) => format!("{} first", id(node)),
            Action::Jump(node, off_ms) => format!("{}: {}", id(node), span(*off_ms)),
            Action::Change(change, None) => change.to_string(),
            Action::Change(change, Some(victim)) => format!("{change}; {} dies", id(victim)),
            Action::SlowDisk(node, sync_ms) => format!("{}: syncs take {sync_ms} ms", id(node)),
            Action::CutOneWay(from, to) => format!("{} to {}", id(from), id(to)),
        })
    }

    fn begin(&mut self, step: &Step) {
        if let Some(Action::Change(change, victim)) = self.action.clone() {
            return self.begin_change(&change, victim, step.pick);
        }
        match (&self.action, &self.network) {
            (Some(Action::Kill(node) | Action::BadOrder(node)), _) => self.fleet.kill(*node),
            (Some(Action::Jump(node, off_ms)), _) => self.clocks[*node].jump(*off_ms),
            (Some(Action::KillAll), _) => self.fleet.kill_all(),
            (Some(Action::Stop(node)), _) => self.fleet.stop(*node),
            (Some(Action::Wipe(node)), _) => self.fleet.wipe(*node),
            (Some(Action::Fill(node)), _) => self.volume(*node).into_iter().for_each(Volume::fill),
            (Some(Action::SlowDisk(node, sync_ms)), _) => {
                let process = self.fleet.process_id(*node);
                self.slow_disk = process.map(|process| SlowDisk::hold(process, *sync_ms).expect("strace may attach"));
            }
            (Some(Action::Isolate(node)), Some(network)) => network.isolate(*node, self.others(*node)),
            (Some(Action::CutOneWay(from, to)), Some(network)) => network.set(*from, *to, Condition::Cut),
            (Some(Action::Isolate(_) | Action::CutOneWay(..)), None) | (Some(Action::Change(..)) | None, _) => {}
        }
    }

    fn end(&mut self, step: &Step) {
        let action = self.action.take();
        if let Some(Action::BadOrder(first)) = action {
            self.start_in_bad_order(first, step.pick);
        }
        self.heal(step.pick);
        if let Some(Action::Change(change, _)) = action {
            self.end_change(&change);
        }
    }
}

/// Keeps the brokers of a failed run alive for `FAULTS_HOLD` seconds, for inspection.
pub(super) fn hold(why: &str) {
    let Some(seconds) = std::env::var("FAULTS_HOLD").ok().and_then(|text| text.parse().ok()) else { return };
    println!("held for {seconds} s: {why}");
    std::thread::sleep(Duration::from_secs(seconds));
}

/// Formats a duration in minutes, hours or days.
fn span(ms: i64) -> String {
    let minutes = ms / 60_000;
    match minutes.abs() {
        0..180 => format!("{minutes:+} minutes"),
        180..4320 => format!("{:+} hours", minutes / 60),
        _ => format!("{:+} days", minutes / 1440),
    }
}
