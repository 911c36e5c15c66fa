//! Releases held records after each survey, and earlier if a quarter of `tidemark.hold.bytes` was copied, so that a
//! working mirror does not let the hold fill up.
//!
//! An edge also learns how far the core has its other topics, so that a full disk can give up those records. It is told less
//! often, because each report is a write to its disk.

use std::time::Duration;

use tidemark_client::wire::own_topics::is_state;
use uuid::Uuid;

use super::{
    mirror::{Event, Mirror},
    topic::Topic,
};

/// The bytes that are copied between two reports about a topic without a hold, and the shortest time between them.
const UNHELD_BYTES: u64 = 512 << 10;
const UNHELD_PAUSE: Duration = Duration::from_secs(1);

impl Mirror {
    /// Returns the id of a source topic whose cluster wants to know how far it is copied.
    fn reported_id(&self, topic: &Topic) -> Option<Uuid> {
        let goes_to_core = self.supervision.is_some() && !self.is_source_remote() && !is_state(&topic.source.name);
        topic.source.id.filter(|_| goes_to_core || topic.settings.hold_bytes().is_some())
    }

    /// Counts acknowledged bytes of a topic towards its next report.
    pub fn count_towards_release(&mut self, name: &str, bytes: usize) {
        let Some(topic) = self.topics.get(name).filter(|topic| self.reported_id(topic).is_some()) else { return };
        if self.holds.count(name, bytes) >= topic.settings.hold_bytes().map_or(UNHELD_BYTES, |limit| limit / 4) {
            self.queue_release(name);
        }
    }

    /// Queues a report if the source wants one and the offsets have changed.
    pub fn queue_release(&mut self, name: &str) {
        let Some((topic, id)) = self.topics.get(name).and_then(|topic| Some((topic, self.reported_id(topic)?))) else {
            return self.holds.remove(name);
        };
        let offsets: Option<Vec<_>> =
            self.partitions_of(name).map(|(_, partition)| partition.copied_source_end()).collect();
        let is_held = topic.settings.hold_bytes().is_some();
        if let Some(offsets) =
            offsets.filter(|offsets| is_held || self.holds.is_news(name, offsets, UNHELD_BYTES, UNHELD_PAUSE))
        {
            self.holds.report(name, id, offsets);
        }
    }

    /// Makes the source hold all records of a topic again, because its copy no longer has the same ones.
    pub fn reset_hold(&mut self, topic: &Topic) {
        if let Some(id) = self.reported_id(topic) {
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
