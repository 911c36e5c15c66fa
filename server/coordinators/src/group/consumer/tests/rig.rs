//! A test fixture with one group, a manual clock and its own topics. After each step it reloads the records to check
//! that a new leader would have the same state.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::{
    group::{
        classic::CurrentTime,
        config::GroupConfig,
        consumer::{Changes, ConsumerHeartbeat, ConsumerHeartbeatResponse, Group, LEAVES, Step, Topics},
        error::GroupError,
        record::{ConsumerGroupRecord, Partitions, RecordKey},
    },
    metadata::{Image, MetadataRecord, first_replicas},
};

pub const NOW: i64 = 1_800_000_000_000;
pub const REBALANCE_MS: i32 = 60_000;

pub struct Rig {
    pub group: Group,
    pub config: GroupConfig,
    pub now_ms: u64,
    image: Image,
    pub topics: Topics,
    /// The latest value of each key in the log.
    pub log: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The last step left only members that speak the classic protocol.
    pub becomes_classic: bool,
}

pub fn topic_id(name: &str) -> Uuid {
    Uuid::from_u128(name.bytes().fold(1, |hash, byte| hash * 257 + u128::from(byte)))
}

impl Rig {
    /// Creates the fixture with these topics and partition counts.
    pub fn new(topics: &[(&str, i32)]) -> Self {
        let mut config = GroupConfig::default();
        config.consumer.times.assignment_interval_ms = 0;
        let mut rig = Self {
            group: Group::new("g"),
            config,
            now_ms: 0,
            image: Image::default(),
            topics: Topics::default(),
            log: BTreeMap::new(),
            becomes_classic: false,
        };
        topics.iter().for_each(|(name, partitions)| rig.grow(name, *partitions));
        rig
    }

    /// Creates a topic, or gives it more partitions.
    pub fn grow(&mut self, name: &str, partitions: i32) {
        let topic_id = topic_id(name);
        self.image.apply(&MetadataRecord::CreateTopic { topic_id, name: name.to_owned() });
        for partition in 0..partitions {
            let replicas = first_replicas(&[1]);
            self.image.apply(&MetadataRecord::CreatePartition { topic_id, partition, replicas });
        }
        self.follow();
    }

    pub fn delete(&mut self, name: &str) {
        self.image.apply(&MetadataRecord::DeleteTopic { topic_id: topic_id(name) });
        self.follow();
    }

    fn follow(&mut self) {
        self.topics = self.topics.renewed(&self.image);
    }

    pub fn at(&self) -> CurrentTime {
        CurrentTime { mono_ms: self.now_ms, wall_ms: NOW + self.now_ms as i64 }
    }

    /// Runs one step and commits its records unless it fails.
    pub fn step<R>(
        &mut self,
        act: impl FnOnce(&mut Group, &mut Step<'_>) -> Result<R, GroupError>,
    ) -> Result<R, GroupError> {
        let mut out = Changes::default();
        let now = self.at();
        let (config, times, topics) = (&self.config, self.config.consumer.times, &self.topics);
        let result = act(&mut self.group, &mut Step { now, config, times, topics, out: &mut out });
        if result.is_err() {
            self.group.revert(out, now);
            return result;
        }
        out.check().unwrap();
        self.becomes_classic = out.becomes_classic;
        for (key, value) in out.records {
            match value {
                Some(value) => drop(self.log.insert(key, value)),
                None => drop(self.log.remove(&key)),
            }
        }
        self.assert_reads_back();
        result
    }

    /// Loads the group from its records.
    pub fn read_back(&self) -> Group {
        let mut group = Group::new("g");
        for (key, value) in &self.log {
            match RecordKey::decode(key).unwrap() {
                RecordKey::ConsumerGroup { key, .. } => {
                    drop(group.apply(ConsumerGroupRecord::decode(key, Some(value)).unwrap()));
                }
                other => panic!("{other:?}"),
            }
        }
        group
    }

    pub fn assert_reads_back(&self) {
        let (read, is) = (self.read_back(), &self.group);
        assert_eq!((read.epoch, read.target_epoch), (is.epoch, is.target_epoch));
        assert_eq!((&read.members, &read.current, &read.targets), (&is.members, &is.current, &is.targets));
        assert_eq!(read.regexes, is.regexes);
        assert_eq!((&read.tally, &read.statics, &read.owners), (&is.tally, &is.statics, &is.owners));
    }

    pub fn heartbeat(&mut self, request: ConsumerHeartbeat) -> Result<ConsumerHeartbeatResponse, GroupError> {
        self.step(|group, step| group.heartbeat(request, step))
    }

    /// Sends a heartbeat that reports only the owned partitions.
    pub fn beat(
        &mut self,
        member_id: &str,
        epoch: i32,
        owned: Option<&Partitions>,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        self.heartbeat(ConsumerHeartbeat { owned: owned.cloned(), ..beat(member_id, epoch) })
    }

    pub fn join(&mut self, member_id: &str, topics: &[&str]) -> ConsumerHeartbeatResponse {
        self.heartbeat(join(member_id, topics)).unwrap()
    }

    pub fn leave(&mut self, member_id: &str) {
        self.beat(member_id, LEAVES, None).unwrap();
    }

    /// Advances the clock and runs the group's timers.
    pub fn pass(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        while self.group.wakes_ms() <= until_ms {
            self.now_ms = self.now_ms.max(self.group.wakes_ms());
            self.step(|group, step| {
                group.tick(step);
                Ok(())
            })
            .unwrap();
        }
        self.now_ms = until_ms;
    }
}

pub fn beat(member_id: &str, member_epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        describable_topics: None,
        group_id: "g".to_owned(),
        member_id: member_id.to_owned(),
        member_epoch,
        instance_id: None,
        rack_id: None,
        rebalance_timeout_ms: None,
        topics: None,
        regex: None,
        assignor: None,
        owned: None,
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
    }
}

pub fn join(member_id: &str, topics: &[&str]) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        rebalance_timeout_ms: Some(REBALANCE_MS),
        topics: Some(topics.iter().map(|topic| (*topic).to_owned()).collect()),
        owned: Some(Partitions::new()),
        ..beat(member_id, 0)
    }
}

/// Partitions of one topic.
pub fn of(topic: &str, partitions: &[i32]) -> Partitions {
    Partitions::from([(topic_id(topic), partitions.iter().copied().collect())])
}
