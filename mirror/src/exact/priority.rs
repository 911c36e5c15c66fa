//! Lets topics with high priority pass a backlog. They have their own connections, fetches and window, so they never wait
//! behind another topic's batch.

use std::time::Duration;

use tokio::time::Instant;

use super::{
    mirror::{Event, Mirror},
    window::Window,
};
use crate::{Bandwidth, fetch_size::FetchSize};

/// A broker closes an idle connection, and the next alarm would have to wait for a new alignment.
const KEEP_OPEN_INTERVAL: Duration = Duration::from_secs(200);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) enum Priority {
    High,
    #[default]
    Normal,
}

/// What the topics of one priority share.
pub(super) struct Lane {
    pub window: Window,
    pub fetch_size: FetchSize,
    pub bandwidth: Bandwidth,
}

impl Mirror {
    pub fn lane(&mut self, priority: Priority) -> &mut Lane {
        &mut self.lanes[priority as usize]
    }

    pub fn priority_of(&self, topic: &str) -> Priority {
        let is_high = self.topics.get(topic).is_some_and(|own| own.settings.has_priority())
            || self.config.selection.has_priority(topic);
        if is_high { Priority::High } else { Priority::Normal }
    }

    /// Starts the fetches of both priorities. Returns how long a bandwidth limit delays the next.
    pub fn start_lanes(&mut self) -> Option<Duration> {
        // Their bytes also count towards the whole limit, and the other topics must still advance.
        self.lanes[Priority::High as usize].bandwidth.set(self.config.bandwidth.get().map(|rate| rate - rate / 4));
        let start = |priority| {
            let delay = self.lane(priority).bandwidth.delay();
            if delay.is_none() && !self.lane(priority).window.is_full() && !self.is_taking_over() {
                self.start_fetches(priority);
            }
            delay
        };
        [Priority::High, Priority::Normal].map(start).into_iter().flatten().min()
    }

    /// Moves the partitions whose priority has changed, and keeps those with high priority ready for their next record.
    pub fn follow_priorities(&mut self) {
        let is_due = self.kept_open.elapsed() >= KEEP_OPEN_INTERVAL;
        let (wanted, mut links) = (
            self.partitions.keys().map(|(topic, _)| self.priority_of(topic)).collect::<Vec<_>>(),
            std::collections::BTreeMap::new(),
        );
        for (partition, priority) in self.partitions.values_mut().zip(wanted) {
            if partition.priority != priority {
                partition.realign();
            } else if priority == Priority::High && !partition.is_aligning {
                match self.clusters.links.get(partition.target_leader, priority) {
                    Some(link) => links.extend(is_due.then_some((partition.target_leader, link))),
                    None => partition.realign(),
                }
            }
        }
        for response in links.into_values().filter_map(|link| link.append(Vec::new()).ok()) {
            self.kept_open = Instant::now();
            self.start(async move {
                drop(response.await);
                Event::KeptOpen
            });
        }
    }
}
