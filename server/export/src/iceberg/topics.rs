//! Keeps the topics in the state of a table in line with those of the cluster.

use std::collections::BTreeSet;

use tidemark_client::{
    admin::OffsetSpec,
    wire::{health::Loss, topic_pattern},
};
use uuid::Uuid;

use super::{
    Appender, Sources, Table,
    snapshot::Change,
    state::{Place, State},
};
use crate::{failure::Failure, time};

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
            topic.id = sources.topics[&name].id;
            topic.partitions.entry(partition).or_default().offset =
                listed.ok().and_then(|listed| listed.offset).unwrap_or(0);
        }
        table.commit(state, Change::default()).await
    }

    /// Notes the topics that are new, deleted, or created again. Nobody knows what a deleted topic got after the last step.
    pub(super) fn follow_topics(&self, table: &Table, state: &mut State, sources: &Sources) -> Option<Loss> {
        let mut deleted = BTreeSet::new();
        for (name, known) in table.state.positions.0.iter() {
            let is_there = sources.topics.get(name).is_some_and(|topic| topic.id == known.id);
            let is_wanted = topic_pattern::matches(&self.pattern, name) && !sources.forbidden.contains_key(name);
            if is_wanted && !is_there && !known.is_deleted {
                state.positions.topic(name).is_deleted = true;
                deleted.insert(name);
            }
        }
        for (name, source) in &sources.topics {
            if state.positions.0.get(name).is_none_or(|known| known.id != source.id || known.is_deleted) {
                let topic = state.positions.topic(name);
                topic.is_deleted = false;
                if std::mem::replace(&mut topic.id, source.id) != source.id {
                    topic.births = None;
                    for place in topic.partitions.values_mut() {
                        *place = Place { rows_end: place.rows_end, missed: place.missed, ..Place::default() };
                    }
                }
            }
        }
        let others = if deleted.len() > 1 { format!(" and {} more", deleted.len() - 1) } else { String::new() };
        let message = format!(
            "the table {} lacks the records that it had not read when topic {}{others} was deleted, if there were any; it \
             had last changed at {}",
            self.name,
            deleted.first()?,
            time::format(table.metadata.last_updated_ms)
        );
        Some(Loss::new(format!("table/{}/{}", table.id(), table.version), message))
    }
}

pub(super) fn partitions_of(sources: &Sources, spec: OffsetSpec) -> Vec<(&str, i32, OffsetSpec)> {
    let topics = sources.topics.iter();
    topics.flat_map(|(name, topic)| (0..topic.partitions).map(move |index| (name.as_str(), index, spec))).collect()
}
