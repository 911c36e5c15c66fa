//! Finds the partitions whose old records may go before their retention ends.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_client::wire::edge::{CORE_TOPIC, DOWN_PREFIX, EDGE_TOPIC};
use tidemark_server::{
    metadata::{Image, Topic},
    partition::{Partition, WhenDiskFull},
};

use super::DiskKeeper;

/// A topic with less than this part of the largest one's bytes is quiet, and keeps its history.
const QUIET_PART: u64 = 16;

/// Which of a partition's records may go although nobody else has them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expendable {
    Nothing,
    /// The messages of noisy MQTT topics.
    Messages,
    Oldest,
}

/// A partition that may give way.
pub(super) struct History {
    pub partition: Arc<Partition>,
    pub topic: Arc<Topic>,
    pub bytes: u64,
    /// The offset below which the core has the records, if they go there or come from there.
    pub copied_end: Option<i64>,
    pub expendable: Expendable,
    pub has_messages: bool,
}

impl History {
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic.name, self.partition.partition_index())
    }
}

/// What takes the space of a disk.
pub(super) struct Survey {
    /// The largest first.
    pub histories: Vec<History>,
    all_bytes: u64,
}

impl Survey {
    /// Returns the size of the histories, and that of all partitions.
    pub fn bytes(&self) -> [u64; 2] {
        [self.histories.iter().map(|one| one.bytes).sum(), self.all_bytes]
    }
}

impl DiskKeeper {
    /// Also tells each partition whether it gives way.
    pub(super) fn survey(&self) -> Survey {
        let (image, mut histories, mut by_topic) = (self.probe.state.image(), Vec::new(), BTreeMap::<_, u64>::new());
        let is_linked = self.link.get().is_some_and(|link| link.is_connected_to_core());
        for partition in self.partitions.local() {
            let history = self.history_of(&image, &partition);
            // Without its core, such a partition only uses up what the core has had.
            let gives_way =
                |one: &History| one.expendable != Expendable::Nothing || is_linked || one.partition.has_hold();
            partition.set_gives_way(history.as_ref().is_some_and(gives_way));
            *by_topic.entry(partition.topic_id()).or_default() += partition.disk_bytes();
            histories.extend(history);
        }
        let largest = by_topic.values().copied().max().unwrap_or(0);
        let quiet_bytes = (largest / QUIET_PART).min(self.partitions.free_space().sizes().margin_bytes() / 4);
        histories.retain(|one| by_topic[&one.topic.id] >= quiet_bytes);
        histories.sort_by_key(|one| (std::cmp::Reverse(one.bytes), one.partition.key()));
        Survey { histories, all_bytes: by_topic.values().sum() }
    }

    fn history_of(&self, image: &Image, partition: &Arc<Partition>) -> Option<History> {
        let rule = Some(partition.when_disk_full())
            .filter(|rule| matches!(rule, WhenDiskFull::Auto | WhenDiskFull::DropOldest))?;
        let topic = image.topic_by_id(partition.topic_id())?;
        let has_messages = self.mqtt.as_ref().is_some_and(|mqtt| mqtt.has_messages_in(&topic.name));
        let expendable = match rule {
            WhenDiskFull::DropOldest if !has_messages || topic.is_read_only() => Expendable::Oldest,
            _ if has_messages && !topic.is_read_only() => Expendable::Messages,
            _ => Expendable::Nothing,
        };
        let copied_end = self.copied_end(image, topic, partition);
        let (partition, topic, bytes) = (partition.clone(), topic.clone(), partition.disk_bytes());
        let history = History { partition, topic, bytes, copied_end, expendable, has_messages };
        (copied_end.is_some() || expendable != Expendable::Nothing).then_some(history)
    }

    fn copied_end(&self, image: &Image, topic: &Topic, partition: &Partition) -> Option<i64> {
        let has_core = image.topic(EDGE_TOPIC).is_some();
        let came_down =
            topic.mirror.as_ref().is_some_and(|of| of.is_read_only() && of.source_topic.starts_with(DOWN_PREFIX));
        let goes_down = topic.name.starts_with(DOWN_PREFIX) && image.topic(CORE_TOPIC).is_some();
        let goes_up = || has_core && self.link.get().is_some_and(|link| !link.withholds(&topic.name));
        // The positions of edges and of the jobs for commands are not known here.
        if goes_down || self.device_topics.has_commands(&topic.name) {
            None
        } else if came_down {
            has_core.then_some(i64::MAX)
        } else {
            let mirrored = topic.mirrored_offsets.get(partition.partition_index() as usize).copied().unwrap_or(0);
            (partition.has_hold() || goes_up()).then_some(mirrored)
        }
    }
}
