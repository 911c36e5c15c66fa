//! What a seed chooses before its run begins. Each seed leaves out some faults and clients, so that the others meet more
//! often.

use std::time::Duration;

use tidemark_server::os::random::Random;

use crate::faults::Fault;

/// The id of the edge's broker. The core's brokers have the ids from 1 on.
pub const EDGE: i32 = 9;

/// A partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub topic: &'static str,
    pub partition: i32,
}

/// Gets ordinary records.
pub const PLAIN: Key = Key { topic: "plain", partition: 0 };
/// Loses its old records, so that a replica that was away needs a snapshot.
pub const SHORT: Key = Key { topic: "short", partition: 0 };
/// Gets transactions.
pub const TRANSACTED: Key = Key { topic: "transacted", partition: 0 };
/// Is at the edge, which mirrors it to [`COPY`].
pub const SOURCE: Key = Key { topic: "source", partition: 0 };
pub const COPY: Key = Key { topic: "site.source", partition: 0 };

#[derive(Debug, Clone)]
pub struct Plan {
    pub brokers: i32,
    /// The only broker of the core that may lose acknowledged data. Three replicas tolerate one.
    pub victim: i32,
    pub faults: Vec<Fault>,
    pub keys: Vec<Key>,
    /// Whether [`PLAIN`] has `write.caching`.
    pub caches: bool,
    /// Whether the disks can sync a whole file system.
    pub has_syncfs: bool,
    pub loaded_max: u64,
    pub bypass_bytes: u64,
    pub checkpoint_bytes: u64,
    pub segment_ms: u64,
    pub sync_ms_max: u64,
    pub latency_max: Duration,
    /// The longest pause of a writer between two batches.
    pub pause_ms_max: u64,
    /// One in this many records is large.
    pub large_one_in: u64,
    pub has_mqtt: bool,
    /// `tidemark.remote.upload.ms`, if all topics are tiered.
    pub upload_ms: Option<u64>,
}

pub fn one_of<T: Copy>(random: &Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

impl Plan {
    pub fn of(random: &Random) -> Self {
        let brokers = one_of(random, &[3, 3, 3, 4, 5]);
        let kinds: Vec<Fault> = (0..random.between(2, 5)).map(|_| one_of(random, &Fault::ALL)).collect();
        let others = [SHORT, TRANSACTED, SOURCE].into_iter().filter(|_| !random.one_in(3));
        Self {
            brokers,
            victim: random.between(1, brokers as u64) as i32,
            faults: (0..random.between(3, 6)).map(|_| one_of(random, &kinds)).collect(),
            keys: [PLAIN].into_iter().chain(others).collect(),
            caches: random.one_in(6),
            has_syncfs: random.one_in(2),
            loaded_max: one_of(random, &[0, 0, 100]),
            bypass_bytes: one_of(random, &[1, 200, 256 << 10, 256 << 10]),
            checkpoint_bytes: one_of(random, &[2 << 10, 16 << 10, 64 << 20]),
            segment_ms: one_of(random, &[300, 2000, 600_000]),
            sync_ms_max: one_of(random, &[1, 10, 40]),
            latency_max: Duration::from_millis(one_of(random, &[1, 10, 40])),
            pause_ms_max: one_of(random, &[20, 100, 100, 400, 2500]),
            large_one_in: one_of(random, &[u64::MAX, u64::MAX, 25]),
            has_mqtt: random.one_in(3),
            upload_ms: None,
        }
    }

    /// This draws no random number, so that older seeds keep their faults.
    pub fn has_amqp(&self) -> bool {
        !self.has_mqtt && self.has_syncfs
    }

    pub fn core(&self) -> Vec<i32> {
        (1..=self.brokers).collect()
    }

    pub fn has_edge(&self) -> bool {
        self.keys.contains(&SOURCE)
    }

    /// Returns the brokers of the cluster that has a partition.
    pub fn cluster_of(&self, key: Key) -> Vec<i32> {
        if key == SOURCE { vec![EDGE] } else { self.core() }
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
