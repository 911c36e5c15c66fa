//! Keeps the topics in the state of a table in line with those of the cluster.

use std::{collections::BTreeSet, time::Duration};

use tidemark_client::{
    admin::OffsetSpec,
    wire::{health::Loss, undo::UndoTopic},
};
use tidemark_operations::BROKER_TIMEOUT;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{
    Appender, Sources, Table,
    snapshot::Change,
    state::{Place, State, Topic},
};
use crate::{failure::Failure, time};

/// The most topics that a loss names.
const NAMES_MAX: usize = 5;
const PENDING_PAUSE: Duration = Duration::from_millis(100);

impl Appender {
    /// Makes this the table's writer. The topics that the table lacks begin with their oldest records.
    pub async fn take_over(
        &self,
        table: &mut Table,
        sources: &Sources,
        cluster: &str,
        id: Uuid,
    ) -> Result<(), Failure> {
        let mut state = table.state.clone();
        cluster.clone_into(&mut state.cluster);
        state.writers.push(id);
        let mut new = partitions_of(sources, OffsetSpec::Earliest);
        new.retain(|(topic, ..)| !state.positions.has(topic));
        for (name, partition, listed) in self.client.admin().list_offsets(&new).await {
            let topic = state.positions.topic(&name);
            topic.id = sources.present.topics[&name].id;
            topic.restored_epoch = sources.restored.get(&name).map_or(0, |(epoch, _)| *epoch);
            topic.partitions.entry(partition).or_default().offset =
                listed.ok().and_then(|listed| listed.offset).unwrap_or(0);
        }
        table.commit(state, Change::default()).await
    }

    /// Notes the topics that are new, deleted, created again or restored.
    /// Returns a loss if a deleted one may have had unread records.
    pub(super) async fn follow_topics(&self, table: &Table, state: &mut State, sources: &Sources) -> Option<Loss> {
        let mut deleted = Vec::new();
        for (name, known) in table.state.positions.gone(&self.pattern, &sources.present) {
            state.positions.topic(name).is_deleted = true;
            deleted.push((name.as_str(), known.clone()));
        }
        // A topic may have come and gone between two steps.
        for (name, id, at_ms) in sources.deleted.iter().filter(|(.., at_ms)| *at_ms > table.state.deletions_seen_ms) {
            state.deletions_seen_ms = state.deletions_seen_ms.max(*at_ms);
            if table.state.positions.0.get(name).is_none_or(|known| known.id != *id) {
                deleted.push((name, Topic { id: *id, ..Topic::default() }));
            }
        }
        for (name, source) in &sources.present.topics {
            if state.positions.0.get(name).is_none_or(|known| known.id != source.id || known.is_deleted) {
                let topic = state.positions.topic(name);
                topic.is_deleted = false;
                if std::mem::replace(&mut topic.id, source.id) != source.id {
                    topic.births = None;
                    for place in topic.partitions.values_mut() {
                        *place = Place {
                            rows_end: place.rows_end,
                            earlier_end: place.rows_end,
                            missed: place.missed,
                            ..Place::default()
                        };
                    }
                }
            }
        }
        for (name, (epoch, ends)) in &sources.restored {
            if state.positions.0.get(name).is_some_and(|known| known.restored_epoch != *epoch) {
                state.positions.topic(name).return_to_backup(*epoch, ends);
            }
        }
        if !deleted.is_empty() {
            let answers = self.set_aside(deleted.iter().map(|(name, _)| (*name).to_owned()).collect()).await;
            deleted.retain(|(_, known)| !answers.as_deref().is_some_and(|answers| was_read(known, answers)));
        }
        let lacking = BTreeSet::from_iter(deleted.into_iter().map(|(name, _)| name));
        let mut names =
            lacking.iter().take(NAMES_MAX).map(|name| (*name).to_owned()).reduce(|all, name| all + ", " + &name)?;
        if lacking.len() > NAMES_MAX {
            names += &format!(" and {} more", lacking.len() - NAMES_MAX);
        }
        let message = format!(
            "the table {} may lack the last records of {names}, because a deletion or a restore has removed that topic; the \
             table had last changed at {}",
            self.name,
            time::format(table.metadata.last_updated_ms)
        );
        Some(Loss::new(format!("table/{}/{}", table.id(), table.version), message))
    }

    /// Returns what each broker has set aside of deleted topics, unless one has not finished that in time.
    async fn set_aside(&self, names: Vec<String>) -> Option<Vec<UndoTopic>> {
        let ask = async {
            loop {
                let mut all = Vec::new();
                for broker in self.admin.describe_cluster().await.ok()?.brokers {
                    all.extend(self.admin.describe_set_aside(broker.id, Some(names.clone())).await.ok()?.topics);
                }
                if all.iter().all(|topic| !topic.is_pending) {
                    return Some(all);
                }
                sleep(PENDING_PAUSE).await;
            }
        };
        timeout(BROKER_TIMEOUT, ask).await.ok()?
    }
}

/// Whether the records that were set aside prove that the table has read a deleted topic to its end.
fn was_read(known: &Topic, answers: &[UndoTopic]) -> bool {
    let answers: Vec<_> = answers.iter().filter(|answer| answer.id == known.id).collect();
    let Some(first) = answers.first() else { return false };
    let has_ended = |partition: i32| {
        let ranges = answers.iter().flat_map(|answer| &answer.ranges).filter(|range| range.partition == partition);
        ranges.map(|range| range.end).max().unwrap_or(0) == known.position(partition).offset
    };
    answers.iter().all(|answer| answer.lost_brokers.is_empty()) && (0..first.partitions.len() as i32).all(has_ended)
}

pub(super) fn partitions_of(sources: &Sources, spec: OffsetSpec) -> Vec<(&str, i32, OffsetSpec)> {
    let topics = sources.present.topics.iter();
    topics.flat_map(|(name, topic)| (0..topic.partitions).map(move |index| (name.as_str(), index, spec))).collect()
}
