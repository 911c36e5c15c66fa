//! Tells a source how far topics with `tidemark.hold.until.mirrored` are copied, which releases their records. Each mode
//! decides when, because each report is a metadata commit at the source.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use tidemark_client::{Admin, ClientError};
use tokio::time::Instant;
use uuid::Uuid;

use crate::permission::{PermissionContext, Side};

/// The state of the reports, by source topic. One is in flight at a time, which keeps them in order.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    topics: HashMap<String, HeldTopic>,
    /// At most one entry per topic.
    queue: VecDeque<Release>,
    is_in_flight: bool,
}

#[derive(Debug, Default)]
struct HeldTopic {
    reported: Option<(Uuid, Vec<i64>)>,
    reported_at: Option<Instant>,
    unreported_bytes: u64,
    error: Option<String>,
}

/// A report that is due.
#[derive(Debug)]
pub(crate) struct Release {
    topic: String,
    id: Uuid,
    offsets: Vec<i64>,
}

impl Release {
    /// Returns the arguments of [`Holds::on_released`].
    pub async fn send(self, source: &Admin) -> (String, Result<(), ClientError>) {
        (self.topic, source.report_mirrored(&[(self.id, self.offsets)]).await)
    }
}

impl Holds {
    pub fn error_of(&self, topic: &str) -> Option<String> {
        self.topics.get(topic)?.error.clone()
    }

    pub fn remove(&mut self, topic: &str) {
        self.topics.remove(topic);
    }

    /// Counts copied bytes of a topic, and returns how many no report covers.
    pub fn count(&mut self, topic: &str, bytes: usize) -> u64 {
        let held = self.topics.entry(topic.to_owned()).or_default();
        held.unreported_bytes += bytes as u64;
        held.unreported_bytes
    }

    /// Whether the source may overrate the copy, or enough bytes and enough time have passed since the last report.
    pub fn is_news(&self, topic: &str, offsets: &[i64], bytes: u64, pause: Duration) -> bool {
        let Some((held, (_, reported))) = self.topics.get(topic).and_then(|held| Some((held, held.reported.as_ref()?)))
        else {
            return true;
        };
        let has_grown = held.unreported_bytes >= bytes && held.reported_at.is_none_or(|at| at.elapsed() >= pause);
        has_grown || held.error.is_some() || reported.iter().zip(offsets).any(|(reported, now)| now < reported)
    }

    /// Queues a report unless the source has these offsets already. Without offsets, it holds all records again.
    pub fn report(&mut self, topic: &str, id: Uuid, offsets: Vec<i64>) {
        let (held, report) = (self.topics.entry(topic.to_owned()).or_default(), Some((id, offsets.clone())));
        if held.reported == report && held.error.is_none() {
            return;
        }
        (held.reported, held.reported_at, held.unreported_bytes) = (report, Some(Instant::now()), 0);
        match self.queue.iter_mut().find(|queued| queued.id == id) {
            Some(queued) => queued.offsets = offsets,
            None => self.queue.push_back(Release { topic: topic.to_owned(), id, offsets }),
        }
    }

    /// Takes the next report, unless one is in flight.
    pub fn next(&mut self) -> Option<Release> {
        let release = if self.is_in_flight { None } else { self.queue.pop_front() };
        self.is_in_flight |= release.is_some();
        release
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
