//! Checks the invariants of a consumer group under random clients, timing, lost responses, rejected writes and leader
//! changes.
//!
//! No partition ever has two consumers, a member's epoch never decreases, and the log matches the state. Once the
//! faults stop, every partition gets a consumer and no member keeps waiting.

use std::collections::{BTreeMap, BTreeSet};

use super::rig::{Rig, beat, join, topic_id};
use crate::{
    group::{
        consumer::{ConsumerHeartbeat, LEAVES, LEAVES_FOR_NOW, message::ConsumerGroupState},
        error::GroupError,
        record::Partitions,
    },
    os::random::Random,
};

const TOPICS: [&str; 3] = ["t", "u", "v"];

/// A well-behaved client, which revokes partitions on request and rejoins when it is fenced. After a lost response, it
/// starts no new partition and resends all fields. Kafka's own client does start the partitions from the earlier
/// response, so it can overlap with another consumer until its next heartbeat, even with Kafka's coordinator.
#[derive(Debug, Clone, Default)]
struct Client {
    id: String,
    instance_id: Option<String>,
    topics: Vec<&'static str>,
    regex: Option<&'static str>,
    /// The member epoch, or 0 if the client considers itself outside the group.
    epoch: i32,
    /// The partitions that the client is consuming.
    owned: Partitions,
    /// The last assignment that the client received.
    reported: Partitions,
    /// The client's last response was lost.
    is_unsure: bool,
    /// The client has stopped sending requests and reading records.
    is_gone: bool,
}

struct Model {
    rig: Rig,
    random: Random,
    clients: Vec<Client>,
    next_id: u32,
    partitions: BTreeMap<&'static str, i32>,
    seen: EventCounts,
}

/// Counts the events that occurred, to prove that the test exercised them.
#[derive(Debug, Default, Clone, Copy)]
struct EventCounts {
    revoked: usize,
    fenced: usize,
    refused: usize,
    leaders: usize,
    statics: usize,
}

impl Model {
    fn new(seed: u64) -> Self {
        let random = Random::seeded(seed);
        let mut rig = Rig::new(&[("t", 3), ("u", 2)]);
        rig.config.consumer.times.assignment_interval_ms = [0, 1000][random.below(2) as usize];
        let clients = (0..5).map(|number| Client {
            id: format!("c{number}"),
            instance_id: (number < 2).then(|| format!("i{number}")),
            topics: TOPICS[..1 + random.below(3) as usize].to_vec(),
            regex: (number == 4).then_some("[uv]"),
            ..Client::default()
        });
        let partitions = BTreeMap::from([("t", 3), ("u", 2)]);
        Self { clients: clients.collect(), next_id: 5, rig, random, partitions, seen: EventCounts::default() }
    }

    fn request(&self, client_index: usize) -> ConsumerHeartbeat {
        let client = &self.clients[client_index];
        let owned = Some(client.owned.clone());
        let request = match client.epoch {
            member_epoch if member_epoch == 0 || client.is_unsure => {
                let regex = client.regex.map(str::to_owned);
                ConsumerHeartbeat { member_epoch, regex, owned, ..join(&client.id, &client.topics) }
            }
            epoch => ConsumerHeartbeat { owned, ..beat(&client.id, epoch) },
        };
        ConsumerHeartbeat { instance_id: client.instance_id.clone(), ..request }
    }

    /// A heartbeat whose records may be refused and whose answer may be lost.
    fn beat(&mut self, client_index: usize, is_safe: bool) {
        if self.clients[client_index].is_gone {
            return;
        }
        let request = self.request(client_index);
        let (is_refused, is_lost) = (!is_safe && self.random.below(10) == 0, !is_safe && self.random.below(8) == 0);
        let response = self.rig.step(|group, step| {
            let response = group.heartbeat(request, step);
            if is_refused { response.and(Err(GroupError::CoordinatorNotAvailable)) } else { response }
        });
        self.seen.refused += usize::from(is_refused);
        let client = &mut self.clients[client_index];
        client.is_unsure = is_lost || is_refused;
        match response {
            _ if client.is_unsure => client.reported = client.owned.clone(),
            Ok(response) => {
                assert!(response.member_epoch >= client.epoch, "{client:?} {response:?}");
                client.epoch = response.member_epoch;
                if let Some(reported) = response.assignment {
                    client.reported = reported;
                }
                let is_kept =
                    |topic, partition| client.reported.get(&topic).is_some_and(|all| all.contains(&partition));
                self.seen.revoked += flat(&client.owned).filter(|(topic, one)| !is_kept(*topic, *one)).count();
            }
            Err(GroupError::FencedMemberEpoch | GroupError::UnknownMemberId | GroupError::FencedInstanceId) => {
                self.seen.fenced += 1;
                (client.epoch, client.owned, client.reported) = (0, Partitions::new(), Partitions::new());
            }
            // The previous instance has not left yet.
            Err(GroupError::UnreleasedInstanceId) => {}
            // The group was removed with its last member.
            Err(GroupError::GroupIdNotFound) => client.epoch = 0,
            Err(other) => panic!("{other:?} to {client:?}"),
        }
    }

    /// Makes a client apply its latest assignment.
    fn settle(&mut self, client_index: usize) {
        let client = &mut self.clients[client_index];
        if !client.is_gone {
            client.owned = client.reported.clone();
        }
        self.check();
    }

    fn check(&self) {
        let mut readers: BTreeMap<_, &str> = BTreeMap::new();
        for client in &self.clients {
            for partition in flat(&client.owned) {
                let other = readers.insert(partition, &client.id);
                assert_eq!(other, None, "{partition:?} is read by {} too", client.id);
            }
        }
    }

    fn leave(&mut self, client_index: usize) {
        let client = &mut self.clients[client_index];
        let is_static = client.instance_id.is_some();
        if client.epoch > 0 && !client.is_gone {
            let epoch = if is_static { LEAVES_FOR_NOW } else { LEAVES };
            let request = ConsumerHeartbeat { instance_id: client.instance_id.clone(), ..beat(&client.id, epoch) };
            // This can fail if the last response was lost or the member has been removed.
            let _ = self.rig.heartbeat(request);
        }
        self.restart(client_index);
    }

    /// Replaces a client that died or left with one that has a new id.
    fn restart(&mut self, client_index: usize) {
        let client = &mut self.clients[client_index];
        (client.epoch, client.owned, client.reported) = (0, Partitions::new(), Partitions::new());
        client.is_gone = false;
        client.id = format!("c{}", self.next_id);
        self.next_id += 1;
        self.seen.statics += usize::from(client.instance_id.is_some());
    }

    fn change_topics(&mut self) {
        let topic = TOPICS[self.random.below(3) as usize];
        if self.random.below(4) == 0 {
            self.partitions.remove(topic);
            self.rig.delete(topic);
            // The topic's consumers notice the deletion.
            self.clients.iter_mut().for_each(|client| drop(client.owned.remove(&topic_id(topic))));
        } else {
            let count = self.partitions.entry(topic).or_default();
            *count = (*count + 1).min(6);
            self.rig.grow(topic, *count);
        }
    }

    /// Simulates a new leader, which loads the group from the log.
    fn new_leader(&mut self) {
        self.rig.group = self.rig.read_back();
        self.seen.leaders += 1;
        self.rig
            .step(|group, step| {
                group.begin(step);
                Ok(())
            })
            .unwrap();
    }

    fn step(&mut self) {
        let client_index = self.random.below(5) as usize;
        match self.random.below(42) {
            0..=22 => self.beat(client_index, false),
            23..=33 => self.settle(client_index),
            34 => self.leave(client_index),
            35..=36 => {
                // The client dies or is disconnected, and consumes nothing until it is back.
                let client = &mut self.clients[client_index];
                (client.is_gone, client.is_unsure) = (!client.is_gone, true);
                (client.owned, client.reported) = (Partitions::new(), Partitions::new());
            }
            37 => self.change_topics(),
            38 => self.new_leader(),
            _ => {
                // All other clients keep sending heartbeats.
                let ms = [500, 3000, 40_000][self.random.below(3) as usize];
                self.rig.pass(ms);
                (0..5).for_each(|client_index| self.beat(client_index, true));
            }
        }
        self.check();
    }

    /// Runs without faults until the group is stable.
    fn heal(&mut self) {
        for _ in 0..40 {
            self.rig.pass(5000);
            // A client that has just exceeded its rebalance timeout must learn of that before another takes over.
            (0..5).for_each(|client_index| self.beat(client_index, true));
            (0..5).for_each(|client_index| self.settle(client_index));
        }
        let living: Vec<&Client> = self.clients.iter().filter(|client| !client.is_gone).collect();
        if living.is_empty() {
            return assert_eq!(self.rig.group.state(), ConsumerGroupState::Empty);
        }
        assert_eq!(self.rig.group.state(), ConsumerGroupState::Stable, "{:#?}", self.rig.group);
        let read: BTreeSet<_> = living.iter().flat_map(|client| flat(&client.owned)).collect();
        let is_wanted = |topic: &str| {
            living.iter().any(|client| client.topics.contains(&topic) || client.regex.is_some() && topic != "t")
        };
        let wanted = self.partitions.iter().filter(|(topic, _)| is_wanted(topic));
        let wanted: BTreeSet<_> =
            wanted.flat_map(|(topic, count)| (0..*count).map(|partition| (topic_id(topic), partition))).collect();
        assert_eq!(read, wanted, "every partition has a reader");
    }
}

/// Iterates over the individual partitions.
pub fn flat(partitions: &Partitions) -> impl Iterator<Item = (uuid::Uuid, i32)> {
    partitions.iter().flat_map(|(topic, all)| all.iter().map(|partition| (*topic, *partition)))
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn no_partition_ever_has_two_readers() {
    let mut seen = EventCounts::default();
    for seed in crate::os::random::seeds(60) {
        let model = std::panic::catch_unwind(|| {
            let mut model = Model::new(seed);
            (0..200).for_each(|_| model.step());
            model.heal();
            model.seen
        });
        let of_seed = model.unwrap_or_else(|_| panic!("seed {seed}"));
        seen.revoked += of_seed.revoked;
        seen.fenced += of_seed.fenced;
        seen.refused += of_seed.refused;
        seen.leaders += of_seed.leaders;
        seen.statics += of_seed.statics;
    }
    let EventCounts { revoked, fenced, refused, leaders, statics } = seen;
    assert!([revoked, fenced, refused, leaders, statics].iter().all(|count| *count > 30), "{seen:?}");
}
