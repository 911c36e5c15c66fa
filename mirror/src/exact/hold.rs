//! Releases held records after each survey, and earlier if a quarter of `tidemark.hold.bytes` was copied, so that a
//! working mirror does not let the hold fill up.

use super::{
    mirror::{Event, Mirror},
    topic::Topic,
};

impl Mirror {
    /// Counts acknowledged bytes of a topic towards its next report.
    pub fn count_towards_release(&mut self, name: &str, bytes: usize) {
        let Some(limit) = self.topics.get(name).and_then(|topic| topic.settings.hold_bytes()) else { return };
        if self.holds.count(name, bytes) >= limit / 4 {
            self.queue_release(name);
        }
    }

    /// Queues a report if the topic has a hold and its offsets have changed.
    pub fn queue_release(&mut self, name: &str) {
        let Some(id) = self.topics.get(name).and_then(Topic::held_id) else { return self.holds.remove(name) };
        if let Some(offsets) = self.partitions_of(name).map(|(_, partition)| partition.copied_source_end()).collect() {
            self.holds.report(name, id, offsets);
        }
    }

    /// Makes the source hold all records of a topic again, because its copy no longer has the same ones.
    pub fn reset_hold(&mut self, topic: &Topic) {
        if let Some(id) = topic.held_id() {
            self.holds.report(&topic.source.name, id, Vec::new());
        }
    }

    pub fn start_release(&mut self) {
        if let Some(release) = self.holds.next() {
            let admin = self.clusters.source.admin();
            self.start(async move { Event::Released(release.send(&admin).await) });
        }
    }
}
