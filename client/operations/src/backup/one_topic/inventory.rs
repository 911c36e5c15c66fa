//! Asks all brokers what they have set aside.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use tidemark_client::{
    Admin,
    wire::{
        amount::Amount,
        undo::{Origin, SetAsideRange, UndoTopic, predecessors},
    },
};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{Gaps, ranges::Ranges};
use crate::{
    BROKER_TIMEOUT,
    error::{Result, refused},
};

/// How long the brokers may take to set the replicas of a deleted topic aside.
const PENDING_WAIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

/// A topic with what all brokers have set aside of it.
#[derive(Debug, Clone)]
pub struct Restorable {
    /// The topic, with the positions of all groups.
    pub topic: UndoTopic,
    /// The ranges by partition, each with its broker.
    pub(super) ranges: BTreeMap<i32, Vec<(i32, SetAsideRange)>>,
    /// The space that its restore needs at least, by broker.
    largest_bytes: BTreeMap<i32, i64>,
}

impl Restorable {
    fn times(&self) -> impl Iterator<Item = i64> {
        let of_retention =
            self.ranges.values().flatten().filter(|(_, range)| !range.is_replica).map(|(_, range)| range.at_ms);
        of_retention.chain(Some(self.topic.deleted_ms).filter(|ms| *ms != 0))
    }

    /// Whether a shortened retention has removed records.
    pub(super) fn has_expired_records(&self) -> bool {
        self.ranges.values().flatten().any(|(_, range)| !range.is_replica)
    }

    /// Returns the offset up to which a shortened retention has removed the records of a partition.
    pub(super) fn expired_end(&self, index: i32) -> i64 {
        let ranges = self.ranges.get(&index).into_iter().flatten();
        ranges.filter(|(_, range)| !range.is_replica).map(|(_, range)| range.end).max().unwrap_or(0)
    }

    /// Returns the records that a restore takes from this broker alone.
    pub fn only_on(&self, broker: i32) -> i64 {
        let mut others = self.clone();
        others.ranges.values_mut().for_each(|ranges| ranges.retain(|(id, _)| *id != broker));
        self.amount().records - others.amount().records
    }

    /// Returns when the first records were removed, if any were.
    pub fn first_removal_ms(&self) -> Option<i64> {
        self.times().min()
    }

    pub(super) fn last_removal_ms(&self) -> Option<i64> {
        self.times().max()
    }

    pub(super) fn partition(&self, index: i32) -> Ranges {
        let replicas = self.topic.partitions.get(index as usize).filter(|_| self.topic.deleted_ms != 0);
        Ranges::choose(self.ranges.get(&index).map_or(&[], Vec::as_slice), replicas)
    }

    /// Returns the number of offsets that have a record here, and another one in a topic that was restored from here with gaps.
    /// `end_of` returns the present end of a partition in that topic.
    pub(super) fn taken_offsets(&self, restored: &Origin, end_of: impl Fn(i32) -> i64) -> i64 {
        let taken = |(index, restored_end): (i32, &i64)| {
            let own_end = self.partition(index).bounds().unwrap_or_default().end;
            (own_end.min(end_of(index)) - restored_end).max(0)
        };
        (0..).zip(&restored.incomplete_ends).map(taken).sum()
    }

    /// Returns the records that a restore would bring back.
    pub fn amount(&self) -> Amount {
        self.ranges.keys().map(|index| self.partition(*index).amount()).sum()
    }
}

/// What a cluster can restore.
#[derive(Debug, Default)]
pub struct Inventory {
    /// How long a deletion can be undone.
    pub undo_ms: i64,
    /// The topics with the names, or else all that were deleted, shortened or restored, by id.
    pub topics: BTreeMap<Uuid, Restorable>,
    /// The brokers that have not answered.
    pub silent: Vec<i32>,
    /// The space that a restore of these topics can use, by broker.
    free_bytes: BTreeMap<i32, i64>,
}

impl Inventory {
    /// Asks about the topics with these names, or about all. It waits while the brokers disagree about a deletion.
    pub async fn query(admin: &Admin, names: Option<Vec<String>>) -> Result<Self> {
        let too_old = || {
            refused(
                "only Tidemark at feature level 3 can restore a topic".to_owned(),
                "upgrade all brokers to 0.3.0, and run `tidemark cluster upgrade`",
            )
        };
        let undo_ms = admin.undo_ms().await?.ok_or_else(too_old)?;
        let began = Instant::now();
        loop {
            let mut inventory = Self { undo_ms, ..Self::default() };
            if inventory.ask(admin, names.as_ref()).await? || began.elapsed() > PENDING_WAIT {
                return Ok(inventory);
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns whether every broker has applied every deletion.
    async fn ask(&mut self, admin: &Admin, names: Option<&Vec<String>>) -> Result<bool> {
        let brokers = admin.describe_cluster().await?.brokers;
        self.silent.extend(admin.fenced_brokers().await?.iter().map(|broker| broker.id));
        let calls =
            brokers.iter().map(|broker| timeout(BROKER_TIMEOUT, admin.describe_set_aside(broker.id, names.cloned())));
        let responses = join_all(Vec::from_iter(calls)).await;
        let mut deleted = Vec::new();
        let mut is_pending = false;
        for (broker, response) in brokers.iter().zip(responses) {
            let topics = match response {
                Ok(Ok(response)) => {
                    self.free_bytes.insert(broker.id, response.free_bytes);
                    response.topics
                }
                Ok(Err(error)) if !error.retryable() => return Err(error.into()),
                _ => {
                    self.silent.push(broker.id);
                    continue;
                }
            };
            deleted.push(Vec::from_iter(topics.iter().filter(|topic| topic.deleted_ms != 0).map(|topic| topic.id)));
            is_pending |= topics.iter().any(|topic| topic.is_pending);
            topics.into_iter().for_each(|topic| self.add(broker.id, topic));
        }
        Ok(!is_pending && deleted.iter().all(|ids| *ids == deleted[0]))
    }

    fn add(&mut self, broker: i32, mut topic: UndoTopic) {
        let ranges = std::mem::take(&mut topic.ranges);
        let positions = std::mem::take(&mut topic.positions);
        let UndoTopic { id, deleted_ms, largest_bytes, .. } = topic;
        let known = self.topics.entry(id).or_insert(Restorable {
            topic,
            ranges: BTreeMap::new(),
            largest_bytes: BTreeMap::new(),
        });
        known.largest_bytes.insert(broker, largest_bytes);
        known.topic.deleted_ms = known.topic.deleted_ms.max(deleted_ms);
        known.topic.positions.extend(positions);
        for range in ranges {
            known.ranges.entry(range.partition).or_default().push((broker, range));
        }
    }

    /// Returns how the existing topic with this name was restored, if it was.
    pub fn origin_of(&self, name: &str) -> Option<&Origin> {
        self.existing(name)?.topic.origin.as_ref()
    }

    fn existing(&self, name: &str) -> Option<&Restorable> {
        self.topics.values().find(|one| one.topic.name == name && one.topic.deleted_ms == 0)
    }

    /// Returns the existing topic with this name, and those with the same name from which it was restored.
    pub fn with_predecessors(&self, name: &str) -> Vec<&Restorable> {
        let earlier = predecessors(self.origin_of(name), |id| self.topics.get(&id)?.topic.origin.as_ref());
        let earlier = earlier.iter().filter_map(|id| self.topics.get(id)).filter(|one| one.topic.name == name);
        earlier.chain(self.existing(name)).collect()
    }

    /// Returns the number of records that a nearly full disk has removed from the sources of an unfinished restore. It takes
    /// only those that the restore has copied.
    pub fn moved_into(&self, name: &str) -> i64 {
        let ids = self.origin_of(name).filter(|origin| origin.is_loading()).into_iter().flat_map(Origin::sources);
        let sources = ids.filter_map(|id| self.topics.get(&id));
        let partitions = sources.flat_map(|source| source.ranges.keys().map(|index| source.partition(*index)));
        partitions.flat_map(|ranges| ranges.missing_from(0)).map(|offsets| offsets.end - offsets.start).sum()
    }

    /// Fails if a broker would fill its disk before it can free the first segment of these topics.
    pub(super) fn check_room(&self, sources: &[Uuid]) -> Result {
        for (broker, free) in &self.free_bytes {
            let needed = sources.iter().filter_map(|id| self.topics.get(id)?.largest_bytes.get(broker)).max();
            if let Some(needed) = needed.filter(|needed| *needed > free) {
                return Err(refused(
                    format!(
                        "the restore needs {needed} free bytes on broker {broker}, which has {free} above its reserve"
                    ),
                    "add space or delete other topics; --force tries it all the same, and can fill the disk",
                ));
            }
        }
        Ok(())
    }

    /// Reports what a topic lacks above the offsets that are restored already.
    pub(super) fn check(&self, source: &Restorable, restored_ends: &[i64], gaps: &Gaps) -> Result {
        let silent = self.silent.first().map(|id| format!("broker {id} does not answer"));
        // Only a partition's leader has set aside what retention has removed.
        if let Some(cause) = silent.as_ref().filter(|_| source.topic.was_shortened) {
            gaps.add_doubt(format!("records that the retention has removed may be missing, because {cause}"))?;
        }
        for id in &source.topic.lost_brokers {
            gaps.add_doubt(format!("records that the retention has removed may be missing, because broker {id} has since left the cluster or lost its disk"))?;
        }
        for index in 0..source.topic.partitions.len() {
            let ranges = source.partition(index as i32);
            if !ranges.knows_end {
                let cause = silent.as_deref().unwrap_or("too few of its replicas were set aside");
                gaps.add_doubt(format!("partition {index} may lack records, because {cause}"))?;
            }
            for missing in ranges.missing_from(restored_ends.get(index).copied().unwrap_or(0)) {
                gaps.add(index as i32, missing, "a nearly full disk has given them up")?;
            }
        }
        Ok(())
    }
}
