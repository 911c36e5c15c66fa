//! The machines of one cluster, each with its own file.

use std::collections::BTreeMap;

use tidemark::assembly::Settings;
use tidemark_server::os::disk::sim::SimDisk;

use super::operator::retention;
use crate::{
    network::{KAFKA_PORT, RAFT_PORT, address_of},
    world::{DATA, World},
};

/// A cluster has these many machines, of which the last joins later or never.
pub const MACHINES: i32 = 4;
/// `tidemark.remote.delete.delay.ms`. A broker deletes nothing for three quarters of it after its start.
pub const DELETE_DELAY_MS: u64 = 8000;

/// The lines in which the files of brokers differ.
#[derive(Debug, Clone, Copy, Default)]
pub struct File {
    pub life_ms: Option<i64>,
    /// Whether it has the pattern that tiers the topics.
    pub tiers: bool,
}

#[derive(Debug, Clone)]
pub struct Cluster {
    pub voters: Vec<i32>,
    pub files: BTreeMap<i32, File>,
    pub has_store: bool,
}

impl Cluster {
    /// Starts brokers with consecutive ids on empty disks.
    pub fn found(world: &mut World, voters: Vec<i32>, file: File, has_store: bool) -> Self {
        let mut cluster = Self { voters: voters.clone(), files: BTreeMap::new(), has_store };
        for id in voters {
            cluster.start(world, id, file, Some(SimDisk::new()));
        }
        cluster
    }

    pub fn ids(&self) -> Vec<i32> {
        self.files.keys().copied().collect()
    }

    pub fn first(&self) -> i32 {
        self.voters[0]
    }

    /// Starts a broker that is down, with another disk if one is given.
    pub fn start(&mut self, world: &mut World, id: i32, file: File, disk: Option<SimDisk>) {
        self.files.insert(id, file);
        let cluster = self.clone();
        world.host(id).settings = Box::new(move || cluster.settings(id));
        if let Some(disk) = disk {
            world.host(id).disk = disk;
        }
        world.start(id);
    }

    pub fn cut_power(&self, world: &mut World) {
        for id in self.ids() {
            world.cut_power(id);
        }
    }

    pub fn start_again(&self, world: &mut World) {
        for id in self.ids() {
            world.start(id);
        }
    }

    fn settings(&self, id: i32) -> Settings {
        let mut settings = Settings::default();
        let mut set = |key: &str, value: &dyn ToString| settings.set(key, &value.to_string());
        set("node.id", &id);
        set("listeners", &address_of(id, KAFKA_PORT));
        set("tidemark.http.listener", &"none");
        set("log.dirs", &DATA);
        set("auto.create.topics.enable", &false);
        set("offsets.topic.num.partitions", &1);
        set("log.retention.check.interval.ms", &500);
        set("default.replication.factor", &self.voters.len());
        if self.voters.len() > 1 {
            let voters = Vec::from_iter(self.voters.iter().map(|id| format!("{id}@{}", address_of(*id, RAFT_PORT))));
            set("controller.quorum.voters", &voters.join(","));
            set("tidemark.raft.listener", &address_of(id, RAFT_PORT));
        }
        if self.has_store {
            set("tidemark.remote.url", &"s3://simulated");
            set("tidemark.remote.upload.ms", &500);
            set("tidemark.remote.delete.delay.ms", &DELETE_DELAY_MS);
            set("tidemark.remote.recovery.ms", &3000);
        }
        let file = self.files[&id];
        if file.tiers {
            set("tidemark.remote.topics", &"*.cold");
            set("log.local.retention.ms", &super::book::DAY_MS);
        }
        if let Some(life_ms) = file.life_ms {
            set("log.retention.ms", &retention(life_ms));
        }
        settings
    }
}
