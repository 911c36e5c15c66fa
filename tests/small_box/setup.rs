//! A broker with MQTT on a small disk of its own.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use harness::{Broker, BrokerOptions, block_on, mqtt::Mqtt, rig::Volume};
use tidemark_client::{Producer, ProducerConfig, ProducerRecord};

use crate::{
    edge::sites::site,
    mqtt::setup::retain,
    program::{CommandOutput, cli},
};

pub const DISK_MB: usize = 64;

pub fn small_disk() -> Volume {
    Volume::mount(DISK_MB as u64 * 1_000_000)
}

pub fn on(disk: &Volume, flags: &str) -> BrokerOptions {
    site(&format!("--mqtt 127.0.0.1:0 {flags}")).http().data(disk.path().join("data"))
}

/// Replaces a retained picture of 100 kB ten times for each megabyte.
pub fn film(camera: &mut Mqtt, megabytes: usize) {
    let picture = "p".repeat(100_000);
    (0..megabytes * 10).for_each(|_| retain(camera, "camera/picture", &picture));
}

/// Produces records of 10 kB. Returns false as soon as one has been refused for this many seconds.
pub fn flood(broker: &Broker, topic: &str, megabytes: usize, patience_s: u64) -> bool {
    block_on(async {
        let config = ProducerConfig { delivery_timeout: Duration::from_secs(patience_s), ..Default::default() };
        let (producer, value) = (Producer::new(broker.client().await, config), Bytes::from("r".repeat(10_000)));
        for _ in 0..megabytes * 10 {
            let records = [(); 10].map(|()| producer.send(ProducerRecord::new(topic).key("key").value(value.clone())));
            if try_join_all(records).await.is_err() {
                return false;
            }
        }
        true
    })
}

pub fn free_mb(disk: &Volume) -> u64 {
    let space = rustix::fs::statvfs(disk.path()).unwrap();
    space.f_bavail * space.f_frsize / 1_000_000
}

pub fn check(broker: &Broker) -> CommandOutput {
    cli(broker, "cluster status --check")
}
