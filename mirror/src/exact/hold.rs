//! Reports to the source how far topics with `tidemark.hold.until.mirrored` are copied, which releases their records.
//!
//! Each report is a metadata commit at the source. It is sent after each survey, and earlier if a quarter of
//! `tidemark.hold.bytes` was copied, so that a working mirror does not let the hold fill up.

use std::collections::{HashMap, VecDeque};

use tidemark_client::ClientError;
use uuid::Uuid;

use super::{
    mirror::{Event, Mirror},
    topic::Topic,
};
use crate::permission::{PermissionContext, Side};

/// The state of the reports. One is in flight at a time, which keeps them in order.
#[derive(Debug, Default)]
pub(super) struct Holds {
    topics: HashMap<String, HeldTopic>,
    /// At most one entry per topic: its name, its id and the offsets.
    queue: VecDeque<(String, Uuid, Vec<i64>)>,
    is_in_flight: bool,
}

#[derive(Debug, Default)]
struct HeldTopic {
    reported: Vec<i64>,
    unreported_bytes: u64,
    error: Option<String>,
}

impl Holds {
    pub fn error_of(&self, topic: &str) -> Option<String> {
        self.topics.get(topic)?.error.clone()
    }

    pub fn remove(&mut self, topic: &str) {
        self.topics.remove(topic);
    }

    /// Makes the source hold all records of a topic again, because its copy no longer has the same ones.
    pub fn reset(&mut self, topic: &Topic) {
        self.enqueue(topic, Vec::new());
    }

    fn enqueue(&mut self, topic: &Topic, offsets: Vec<i64>) {
        let Some(id) = topic.source.id.filter(|_| topic.settings.hold_bytes.is_some()) else { return };
        match self.queue.iter_mut().find(|(_, queued, _)| *queued == id) {
            Some((.., queued)) => *queued = offsets,
            None => self.queue.push_back((topic.source.name.clone(), id, offsets)),
        }
    }

    pub fn on_released(&mut self, topic: &str, result: Result<(), ClientError>) {
        self.is_in_flight = false;
        let Some(held) = self.topics.get_mut(topic) else { return };
        let error = result.requires(Side::Source, "Alter", topic).err().map(|error| error.to_string());
        if error.is_some() && error != held.error {
            tracing::warn!(topic, error, "the source keeps holding records that are already copied");
        }
        held.error = error;
    }
}

impl Mirror {
    /// Counts acknowledged bytes of a topic towards its next report.
    pub fn count_towards_release(&mut self, name: &str, bytes: usize) {
        let Some(limit) = self.topics.get(name).and_then(|topic| topic.settings.hold_bytes) else { return };
        let held = self.holds.topics.entry(name.to_owned()).or_default();
        held.unreported_bytes += bytes as u64;
        if held.unreported_bytes >= limit / 4 {
            self.queue_release(name);
        }
    }

    /// Queues a report if the topic has a hold and its offsets have changed.
    pub fn queue_release(&mut self, name: &str) {
        let Some(topic) = self.topics.get(name).filter(|topic| topic.settings.hold_bytes.is_some()) else {
            return self.holds.remove(name);
        };
        let offsets = self.partitions_of(name).map(|(_, partition)| partition.copied_end());
        let Some(offsets) = offsets.collect::<Option<Vec<i64>>>() else { return };
        let held = self.holds.topics.entry(name.to_owned()).or_default();
        if held.reported != offsets || held.error.is_some() {
            held.reported.clone_from(&offsets);
            held.unreported_bytes = 0;
            self.holds.enqueue(topic, offsets);
        }
    }

    pub fn start_release(&mut self) {
        if !self.holds.is_in_flight
            && let Some((topic, id, offsets)) = self.holds.queue.pop_front()
        {
            self.holds.is_in_flight = true;
            let admin = self.clusters.source.admin();
            self.start(async move { Event::Released { topic, result: admin.report_mirrored(&[(id, offsets)]).await } });
        }
    }
}
