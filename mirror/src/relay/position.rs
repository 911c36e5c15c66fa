//! How far one partition has been copied. `state` stores positions at the target.

use serde::{Deserialize, Serialize};
use tidemark_client::cluster::TopicMetadata;

use super::offset_map::Span;
use crate::{Gap, fingerprint::Fingerprint};

/// The number of gaps that are kept per partition. Beyond it, the two oldest are joined.
const GAPS_MAX: usize = 32;

pub(crate) const RECREATED: &str = "the source topic was deleted and created again";

/// The committed progress of a partition. An earlier release ignores the fields that it does not know, and drops them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub source_cluster: String,
    pub source_topic: String,
    /// Topic ids reveal a topic that was deleted and created again. Old brokers have none.
    pub source_id: Option<String>,
    pub copy_id: Option<String>,
    /// The source offset at which copying continues.
    pub next_offset: i64,
    /// Offset syncs and checkpoints from before this time describe an earlier copy.
    pub since_ms: i64,
    /// The first and the last records that were copied.
    pub first: Option<Span>,
    pub last: Option<Span>,
    /// A leader epoch in which the source's log reached the next offset; see [`Self::next_epoch`].
    pub epoch: Option<i32>,
    /// The first offset, the end offset and the detection time of each gap.
    pub gaps: Vec<(i64, i64, i64)>,
    /// Why copying must not continue until an operator decides.
    pub stopped: Option<String>,
    /// The source offset and the end of the copy when the flow first found the partition. `seek` and `adopt` leave it
    /// out, because records before their positions may be in the copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begin: Option<(i64, i64)>,
    /// The source offset and the target offset of the oldest record that is known to be copied and still at the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<(i64, i64)>,
    /// The source's batch with the last record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
    /// Whether a filter has ever chosen or changed the records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_filtered: bool,
}

/// Returns a topic's id as positions store it.
pub(crate) fn id_of(topic: &TopicMetadata) -> Option<String> {
    topic.id.map(|id| id.to_string())
}

impl Position {
    /// Creates the position of a partition of which nothing has been copied.
    pub fn new(
        source_cluster: &str,
        source: &TopicMetadata,
        copy: &TopicMetadata,
        next_offset: i64,
        since_ms: i64,
    ) -> Self {
        Self {
            source_cluster: source_cluster.to_owned(),
            source_topic: source.name.clone(),
            source_id: id_of(source),
            copy_id: id_of(copy),
            next_offset,
            since_ms,
            ..Self::default()
        }
    }

    /// Whether the position belongs to this copy, and not to a deleted topic of the same name.
    pub fn is_for(&self, copy: &TopicMetadata) -> bool {
        self.copy_id.is_none() || copy.id.is_none() || self.copy_id == id_of(copy)
    }

    /// Explains why this is not the source that has been copied so far.
    pub fn source_mismatch(&self, cluster: &str, source: &TopicMetadata) -> Option<String> {
        if self.source_cluster != cluster {
            return Some(format!("the source cluster is {cluster}, but the copy is from {}", self.source_cluster));
        }
        let is_recreated = self.source_id.is_some() && source.id.is_some() && self.source_id != id_of(source);
        is_recreated.then(|| RECREATED.to_owned())
    }

    /// Returns the leader epoch of the next offset. An earlier release, which stores no fingerprint, stores that of the
    /// last record, and the markers after it may have a later one.
    pub fn next_epoch(&self) -> Option<i32> {
        let is_current =
            self.fingerprint.is_some() || self.last.is_some_and(|last| last.source_end() == self.next_offset);
        self.epoch.filter(|epoch| is_current && *epoch >= 0)
    }

    /// Moves the position over offsets that the source has deleted, and records the gap.
    pub fn skip_to(&mut self, offset: i64, now_ms: i64) {
        match self.gaps.last_mut().filter(|(_, to, _)| *to == self.next_offset) {
            Some((_, to, _)) => *to = offset,
            None => self.gaps.push((self.next_offset, offset, now_ms)),
        }
        if self.gaps.len() > GAPS_MAX {
            let (from, ..) = self.gaps.remove(0);
            self.gaps[0].0 = from;
        }
        (self.next_offset, self.epoch) = (offset, None);
    }

    /// Returns the target offset for a consumer that is before all copied records. In a partition of which nothing was
    /// copied, that is known only for offset 0, as in MirrorMaker 2.
    pub fn translate_early(&self, offset: i64) -> Option<i64> {
        let is_early = self.first.map_or(offset == 0, |first| offset <= first.source);
        self.begin.filter(|_| is_early).map(|(_, target)| target)
    }

    pub fn gaps(&self) -> impl Iterator<Item = Gap> + '_ {
        self.gaps.iter().map(|&(from, to, found_ms)| Gap { from, to, found_ms })
    }
}
