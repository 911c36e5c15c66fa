//! Reassignments under load: moving partitions, changing the replication factor, adding and removing a fourth broker,
//! and draining a broker.
//!
//! A broker may be killed during a change, which must still complete by the end of the fault. `cluster` has the other
//! faults.

use std::{
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use tidemark_client::admin::PartitionMove;

use super::{
    Random,
    client::Key,
    cluster::{Cluster, WHOLE_WITHIN},
    schedule::{Fault, Step},
};

/// Replicas of a topic when nothing is changed.
const REPLICAS: usize = 3;
/// Partitions that move at once, at most.
const MOVES_MAX: u64 = 4;
/// The latest time after the start of a change at which a broker is killed.
const FAULT_AFTER_MS: u64 = 700;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A change, decided before it is begun.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    /// These partitions go to these brokers.
    Move(Vec<(Key, Vec<i32>)>),
    /// Reduces a topic to one replica and then restores three.
    Factor(Vec<(Key, Vec<i32>)>),
    /// Adds a broker and moves these partitions to it.
    Add(Vec<(Key, Vec<i32>)>),
    /// Moves all replicas off this broker. `Remove` then also removes the added broker.
    Drain(i32),
    Remove(i32),
}

fn describe(moves: &[(Key, Vec<i32>)]) -> String {
    moves.iter().map(|(key, to)| format!("{key} to {to:?}")).collect::<Vec<_>>().join(", ")
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Move(moves) | Self::Factor(moves) => f.write_str(&describe(moves)),
            Self::Add(moves) => write!(f, "comes, {}", describe(moves)),
            Self::Drain(id) => write!(f, "broker {id}"),
            Self::Remove(_) => f.write_str("goes"),
        }
    }
}

/// Picks `count` random brokers.
fn some_of(random: &Random, from: &[i32], count: usize) -> Vec<i32> {
    let (mut left, mut out) = (from.to_vec(), Vec::new());
    while out.len() < count.min(from.len()) {
        out.push(left.swap_remove(random.below(left.len() as u64) as usize));
    }
    out
}

impl Cluster {
    pub(super) fn decide_change(&self, step: &Step) -> Option<Change> {
        let (random, ids) = (Random::seeded(step.pick), self.node_ids());
        let (keys, grown) = (self.keys().all(), ids.len() > REPLICAS);
        if ids.len() < REPLICAS {
            return None;
        }
        Some(match step.fault {
            Fault::Move => {
                // With three brokers, a partition can only drop one replica and regain it.
                let count = if grown { REPLICAS } else { REPLICAS - 1 };
                let moved = 1 + random.below(MOVES_MAX) as usize;
                let first = random.below(keys.len() as u64) as usize;
                let chosen = keys.iter().cycle().skip(first).take(moved.min(keys.len()));
                Change::Move(chosen.map(|key| (key.clone(), some_of(&random, ids, count))).collect())
            }
            Fault::Factor => {
                let topics: Vec<_> = self.keys().topics().iter().collect();
                let (topic, to) = (step.pick(&topics)?, ids[random.below(ids.len() as u64) as usize]);
                let of_topic = keys.iter().filter(|key| key.topic == *topic);
                Change::Factor(of_topic.map(|key| (key.clone(), vec![to])).collect())
            }
            Fault::Newcomer if grown => Change::Remove(*ids.last()?),
            Fault::Newcomer => {
                let id = self.extra_broker.as_ref()?.0;
                let given = keys.into_iter().filter(|_| random.one_in(2)).collect::<Vec<_>>();
                let beside = |random: &Random| [vec![id], some_of(random, ids, REPLICAS - 1)].concat();
                Change::Add(given.into_iter().map(|key| (key, beside(&random))).collect())
            }
            Fault::Drain if grown => Change::Drain(step.pick(ids)?),
            _ => return None,
        })
    }

    /// Starts a change and kills `victim` during it.
    pub(super) fn begin_change(&mut self, change: &Change, victim: Option<usize>, pick: u64) {
        match change {
            Change::Move(moves) | Change::Factor(moves) => self.order(moves),
            Change::Add(moves) => {
                self.add_extra_broker();
                self.order(moves);
            }
            Change::Drain(id) | Change::Remove(id) => {
                self.command = Some(self.begin_command(&["cluster", "drain", &id.to_string()]));
            }
        }
        if let Some(victim) = victim {
            std::thread::sleep(Duration::from_millis(Random::seeded(pick).below(FAULT_AFTER_MS)));
            self.fleet.kill(victim);
        }
    }

    /// Waits for a change to complete. All brokers must be running.
    pub(super) fn end_change(&mut self, change: &Change) {
        match change {
            Change::Move(moves) | Change::Factor(moves) => {
                self.await_settled(WHOLE_WITHIN, |_| Ok(()));
                let again = moves.iter().filter(|(_, to)| to.len() < REPLICAS).map(|(key, to)| {
                    let others = self.node_ids().iter().filter(|id| !to.contains(id));
                    (key.clone(), to.iter().chain(others).take(REPLICAS).copied().collect())
                });
                self.order(&again.collect::<Vec<_>>());
            }
            Change::Add(_) => {}
            Change::Drain(id) => {
                self.finish_command(&["cluster", "drain", &id.to_string()]);
                // The next drain needs this broker as a destination.
                self.finish_command(&["cluster", "drain", &id.to_string(), "--undo"]);
            }
            Change::Remove(id) => {
                self.finish_command(&["cluster", "drain", &id.to_string()]);
                self.fleet.remove_last();
                self.forget_last();
                self.finish_command(&["cluster", "remove", &id.to_string()]);
            }
        }
        self.await_settled(WHOLE_WITHIN, |_| Ok(()));
    }

    /// Restores the initial cluster by removing the added broker.
    pub fn restore(&mut self) {
        if let Some(id) = self.node_ids().get(REPLICAS).copied() {
            let change = Change::Remove(id);
            self.begin_change(&change, None, 0);
            self.end_change(&change);
        }
    }

    /// Submits these reassignments to the controller.
    fn order(&self, moves: &[(Key, Vec<i32>)]) {
        let one = |(key, to): &(Key, Vec<i32>)| PartitionMove {
            topic: key.topic.clone(),
            partition: key.partition,
            brokers: Some(to.clone()),
        };
        let moves: Vec<_> = moves.iter().map(one).collect();
        if moves.is_empty() {
            return;
        }
        let end = Instant::now() + WHOLE_WITHIN;
        loop {
            let response = self.ask(async |client| client.admin().alter_partition_reassignments(&moves).await);
            if response.as_ref().is_some_and(|each| each.iter().all(|(.., outcome)| outcome.is_ok())) {
                return;
            }
            assert!(Instant::now() < end, "the reassignments did not start: {response:?}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn begin_command(&self, arguments: &[&str]) -> Child {
        let mut command = Command::new(self.fleet.options(0).binary());
        command.args(arguments).args(["--bootstrap", &self.direct().join(",")]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("the binary")
    }

    /// Waits for the running command, if any, and reruns it until it succeeds.
    fn finish_command(&mut self, arguments: &[&str]) {
        let end = Instant::now() + WHOLE_WITHIN;
        loop {
            let mut child = self.command.take().unwrap_or_else(|| self.begin_command(arguments));
            while matches!(child.try_wait(), Ok(None)) && Instant::now() < end {
                std::thread::sleep(POLL_INTERVAL);
            }
            let late = Instant::now() >= end;
            let _ = child.kill();
            let output = child.wait_with_output().expect("the process is a child of this test");
            if output.status.success() {
                return;
            }
            assert!(!late, "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
