//! Fetches batches from the source, and prepares them for the target. `outcome` handles the other requests.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{
    ClientError, ReadError, Stored, StoredLimits, StoredPlace,
    wire::{
        continuation::{FOLLOWING, OffsetMap},
        own_topics::is_carried_table,
    },
};
use tidemark_record::BatchHeader;
use tokio::{sync::oneshot, time::Instant};

use super::{
    CopyHandle,
    breaks::{ScanBudget, Search},
    error::CopyError,
    lost_markers::restore_markers,
    mirror::{Event, Key, Mirror},
    partition::{Batches, Generation, Stage},
    priority::Priority,
    topic::Clusters,
};
use crate::{
    log_view::{LogView, moved, split_batches},
    lookup::describe_topic,
    pace::fetch_wait,
};

/// Concurrent fetches per source broker and priority: one that waits on idle partitions, and one for the busy ones.
const FETCHES_MAX: usize = 2;
/// How long a fetch waits for records. Partitions that become ready in the meantime may wait as long.
pub(super) const FETCH_WAIT: Duration = Duration::from_secs(1);
/// The same behind the edge link. Such a fetch is ended early when another partition needs its place.
const REMOTE_FETCH_WAIT: Duration = Duration::from_secs(120);
const PARTITION_FETCH_BYTES_MIN: i32 = 64 << 10;

/// The result of a fetch from one broker.
pub(super) struct Fetch {
    leader: (i32, Priority),
    partitions: Vec<(Key, Generation)>,
    response: Result<Vec<Result<Stored, ReadError>>, ClientError>,
    took: Duration,
    wait: Duration,
}

/// Tidemark's own topics travel under any prefix, because a site must learn that a device was deleted.
fn is_budgeted(topic: &str) -> bool {
    !is_carried_table(topic)
}

impl Mirror {
    /// Returns what the budget allows beyond the appends in flight.
    fn bytes_allowed(&self, priority: Priority) -> u64 {
        let left = self.config.selection.bytes_left().filter(|_| priority == Priority::Normal);
        left.map_or(u64::MAX, |left| left.saturating_sub(self.lanes[priority as usize].window.bytes() as u64))
    }

    pub fn start_fetches(&mut self, priority: Priority) {
        let allowed = self.bytes_allowed(priority);
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        let (mut lagging, mut has_error, mut crowded) = (0, false, None);
        for (key, partition) in self.partitions.iter_mut().filter(|(_, partition)| partition.stage == Stage::Ready) {
            if partition.priority != priority || allowed == 0 && is_budgeted(&key.0) {
                continue;
            }
            let (leader, offset) = (partition.source_leader, partition.fetch_offset());
            let Some(topic) = partition.source.clone() else { continue };
            if self.fetches.get(&(leader, priority)).copied().unwrap_or(0) < FETCHES_MAX {
                partition.stage = Stage::Busy;
                lagging += i32::from(partition.source_end > offset);
                has_error |= partition.error.is_some();
                let position = StoredPlace { topic, partition: key.1, offset: offset - partition.map.shift() };
                by_leader.entry(leader).or_default().push(((key.clone(), partition.generation), position));
            } else {
                crowded = Some((leader, priority));
            }
        }
        self.waiting_fetches.retain(|(_, end)| !end.is_closed());
        if let Some(place) = self.waiting_fetches.iter().rposition(|(leader, _)| crowded == Some(*leader)) {
            self.waiting_fetches.remove(place);
        }
        let bytes_max = self.lanes[priority as usize].window.fetch_bytes(self.config.bandwidth.get());
        let bytes_max =
            i32::try_from(allowed).map_or(bytes_max, |left| bytes_max.min(left.max(PARTITION_FETCH_BYTES_MIN)));
        let share = (bytes_max / lagging.max(1)).max(PARTITION_FETCH_BYTES_MIN);
        // Only the response to a fetch shows that an error has passed.
        let waits_long = self.is_source_remote() && lagging == 0 && !has_error;
        let wait = match priority {
            _ if waits_long => REMOTE_FETCH_WAIT,
            Priority::High if self.supervision.is_some() => FETCH_WAIT / 4,
            _ => fetch_wait(FETCH_WAIT, self.source_round_trip, self.config.bandwidth.is_idle()),
        };
        for (leader, mut wanted) in by_leader {
            let leader = (leader, priority);
            let (bytes_max, partition_bytes_max) =
                self.lane(priority).fetch_size.limits(bytes_max, share, wanted.len());
            let limits = StoredLimits { bytes_max, partition_bytes_max, wait_max: wait };
            self.rotation = self.rotation.wrapping_add(1);
            let first = self.rotation % wanted.len();
            wanted.rotate_left(first);
            let (partitions, positions): (Vec<_>, Vec<_>) = wanted.into_iter().unzip();
            *self.fetches.entry(leader).or_default() += 1;
            let (source, begun) = (self.clusters.source.clone(), Instant::now());
            let (end, ended) = oneshot::channel();
            self.waiting_fetches.extend(waits_long.then_some((leader, end)));
            self.start(async move {
                let response = tokio::select! {
                    response = source.fetch_stored(leader.0, &positions, &limits) => response,
                    _ = ended, if waits_long => return Event::FetchEnded { leader, partitions },
                };
                Event::Fetched(Fetch { leader, partitions, response, took: begun.elapsed(), wait })
            });
        }
    }

    /// Aligns all partitions again after a connection to the source was lost. A broker that was restored from a backup
    /// can have the same leader epoch as before, so a fetch would not notice it.
    pub fn check_source_connections(&mut self) {
        let lost = self.clusters.source.fetch_connections_lost();
        if std::mem::replace(&mut self.source_connections_lost, lost) != lost {
            self.partitions.values_mut().for_each(|partition| partition.realign());
        }
    }

    pub fn on_fetch_ended(&mut self, leader: (i32, Priority), partitions: Vec<(Key, Generation)>) {
        self.fetches.entry(leader).and_modify(|fetches| *fetches -= 1);
        for (key, generation) in partitions {
            if let Some(partition) = self.current(&key, generation) {
                partition.stage = Stage::Ready;
            }
        }
    }

    pub fn on_fetched(&mut self, Fetch { leader, partitions, response, took, wait }: Fetch) {
        self.fetches.entry(leader).and_modify(|fetches| *fetches -= 1);
        match &response {
            Ok(results) => {
                let headers = results.iter().flatten().flat_map(|stored| &stored.headers);
                self.lane(leader.1).fetch_size.observe(headers.map(BatchHeader::size_in_bytes), took, wait);
                self.check_source_connections();
            }
            Err(_) => self.lane(leader.1).fetch_size.distrust(),
        }
        let results = response.unwrap_or_else(|error| vec![Err(error.into()); partitions.len()]);
        let mut by_leader: BTreeMap<i32, Vec<(Key, Batches)>> = BTreeMap::new();
        let (mut had_error, is_spent) = (false, !self.is_source_remote() && self.bytes_allowed(leader.1) == 0);
        for ((key, generation), result) in partitions.into_iter().zip(results) {
            // An empty topic of an edge can become a downward copy between two discoveries.
            let is_dropped = self.supervision.is_some() && !self.config.selection.contains(&key.0);
            let Some(partition) = self.current(&key, generation) else { continue };
            if is_spent && is_budgeted(&key.0) {
                partition.stage = Stage::Ready;
                continue;
            } else if partition.map.stage != FOLLOWING && result.as_ref().is_ok_and(|stored| !stored.headers.is_empty())
            {
                // The alignment finds out whether these records are new.
                partition.realign();
                continue;
            }
            had_error |= partition.error.is_some();
            let is_old =
                |header: &BatchHeader| partition.map.newest_ms > 0 && header.max_timestamp <= partition.map.newest_ms;
            let may_be_known =
                !partition.budget.is_spent() && result.as_ref().is_ok_and(|stored| stored.headers.iter().any(is_old));
            let stored = result
                .map(|stored| moved(stored, partition.map.shift()))
                .map_err(|error| CopyError::of_fetch(error, &key.0));
            let stored = if is_dropped { Err(CopyError::Unclaimed) } else { stored };
            match stored.and_then(|stored| partition.take(&stored).map_err(|error| CopyError::Diverged(error.0))) {
                Ok(None) => partition.stage = Stage::Ready,
                Ok(Some(batches)) if partition.is_unsaved || batches.may_lack_markers || may_be_known => {
                    self.check_retention(&key, &batches);
                    self.prepare(key, generation, batches);
                }
                Ok(Some(batches)) => {
                    partition.stage = Stage::Ready;
                    let leader = partition.target_leader;
                    self.check_retention(&key, &batches);
                    by_leader.entry(leader).or_default().push((key, batches));
                }
                Err(error) => self.fail(&key, &error),
            }
        }
        by_leader.into_iter().for_each(|(leader, batches)| self.send(leader, batches));
        if had_error {
            self.survey_soon();
        }
    }

    /// Stores a new leader epoch of the source before the first batch of that epoch is sent, and restores lost markers.
    /// The batches count towards the window meanwhile, which limits their memory.
    fn prepare(&mut self, key: Key, generation: Generation, mut batches: Batches) {
        let (Some(topic), Some(partition)) = (self.topics.get(&key.0), self.partitions.get(&key)) else { return };
        let (clusters, copy, bytes) = (self.clusters.clone(), topic.copy.clone(), batches.progress.bytes);
        let history = partition.is_unsaved.then(|| partition.history.to_json());
        let (source, start) = (partition.source.clone(), partition.log_start.unwrap_or(0));
        let (map, budget) = (partition.map.clone(), partition.budget.clone());
        self.lane(batches.progress.priority).window.add(bytes);
        self.start(async move {
            let prepared = async {
                if let Some(history) = history {
                    clusters.store.write(clusters.store.keys(copy.id).history(key.1), history).await?;
                }
                let source = LogView::new(&clusters.source, source.as_ref().ok_or(CopyError::Stale)?, key.1);
                if map.newest_ms > 0 {
                    stop_at_known(&clusters, source, &copy, &map, &budget, &batches).await?;
                }
                match batches.may_lack_markers {
                    true => {
                        restore_markers(
                            &clusters,
                            source.shifted(-map.shift()),
                            start,
                            map.copy_offset,
                            &copy,
                            &mut batches,
                        )
                        .await
                    }
                    false => Ok(false),
                }
            };
            let had_open_transactions = prepared.await;
            Event::Prepared { key, generation, batches, had_open_transactions }
        });
    }
}

/// Fails if the copy had one of the batches before its break, after it has appended those before that one.
async fn stop_at_known(
    clusters: &Clusters,
    source: LogView<'_>,
    copy: &CopyHandle,
    map: &OffsetMap,
    budget: &ScanBudget,
    batches: &Batches,
) -> Result<(), CopyError> {
    let headers: Vec<_> = split_batches(&batches.records).map(|(header, _)| header).collect();
    let topic = describe_topic(&clusters.target, &copy.name).await?;
    let search = Search::new(source, LogView::new(&clusters.target, &topic, map.partition)).await?;
    let Some(known) = search.look_up(map, &headers, budget).await? else { return Ok(()) };
    let new = headers.iter().take_while(|header| header.base_offset < known.source_offset);
    let records = batches.records.slice(..new.map(BatchHeader::size_in_bytes).sum::<usize>());
    clusters.links.append(copy, map.partition, batches.expected_end, records).await?;
    Err(CopyError::AlreadyCopied)
}
