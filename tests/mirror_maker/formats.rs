//! MirrorMaker 2's record formats, decoded independently of the mirror's own code.

use bytes::Buf;

use super::{
    cluster::{Cluster, until},
    setup::Setup,
};

pub fn string(text: &str) -> Vec<u8> {
    [&(text.len() as i16).to_be_bytes(), text.as_bytes()].concat()
}

pub fn partition_key(topic: &str, partition: i32) -> Vec<u8> {
    [string(topic), partition.to_be_bytes().to_vec()].concat()
}

/// Returns the upstream and downstream offsets of the records with this key. `frame` surrounds them in the value.
fn offset_pairs(cluster: &Cluster, topic: &str, key: &[u8], frame: &[u8]) -> Vec<(i64, i64)> {
    let records = cluster.records(topic, 0).into_iter().filter(|record| record.key.as_deref() == Some(key));
    let pairs = records.map(|record| {
        let mut value = record.value.as_ref().unwrap().strip_prefix(frame).unwrap();
        let pair = (value.get_i64(), value.get_i64());
        assert_eq!(value, frame);
        pair
    });
    pairs.collect()
}

impl Setup {
    /// Returns the offset syncs of partition 0.
    pub fn offset_syncs(&self, cluster: &Cluster, template: &str) -> Vec<(i64, i64)> {
        offset_pairs(cluster, &self.name(template), &partition_key(&self.topic, 0), &[])
    }

    pub fn checkpoints(&self, group: &str, partition: i32) -> Vec<(i64, i64)> {
        let key = [string(group), partition_key(&self.copy, partition)].concat();
        // The version and the empty metadata are two zero bytes each.
        offset_pairs(&self.target, &self.name("{a}.checkpoints.internal"), &key, &[0, 0])
    }

    /// Commits an offset of partition 0 at the source, and waits until its checkpoint is the latest.
    pub fn commit_and_await(&self, group: &str, upstream: i64, downstream: i64) {
        self.source.commit(group, &self.topic, 0, upstream);
        until(&format!("{group} has the checkpoint {upstream} -> {downstream}"), || {
            self.checkpoints(group, 0).last() == Some(&(upstream, downstream))
        });
    }
}
