//! Changes the offsets of a group, after a preview.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidemark_client::{
    Admin, KafkaError,
    admin::{CommittedOffset, OffsetSpec, PartitionOutcomes},
};
use tidemark_query::position::Position;

use super::SHARE;
use crate::error::{Pending, Result, only, refused};

/// One partition of a reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// `None` if no offset is committed.
    pub from: Option<i64>,
    /// The new offset.
    pub to: i64,
}

/// A reset that has not been applied.
#[derive(Debug)]
pub struct OffsetReset {
    group: String,
    is_queue: bool,
    /// What it would change.
    pub changes: Vec<Change>,
    /// The internal topics of Kafka Streams, whose offsets stay.
    pub skipped: BTreeSet<String>,
}

impl Change {
    /// Returns the object that `group reset --json` documents.
    pub fn to_json(&self, done: bool) -> Value {
        json!({ "topic": self.topic, "partition": self.partition, "from": self.from, "to": self.to, "done": done })
    }
}

impl OffsetReset {
    /// Plans the reset of some topics and partitions, or of all that have an offset except the internal topics of Kafka
    /// Streams. It fails if the group has members.
    pub fn plan<'a>(
        admin: &'a Admin,
        group: &'a str,
        (topics, only): (&'a [String], &'a [i32]),
        to: Position,
        now_ms: i64,
    ) -> Pending<'a, Self> {
        Box::pin(async move {
            let is_queue = refuse_members(admin, group).await?;
            let mut committed =
                if is_queue { admin.share_group_offsets(group).await? } else { admin.group_offsets(group).await? };
            let skipped =
                committed.extract_if(.., |one| topics.is_empty() && is_internal_to_streams(group, &one.topic));
            let skipped = skipped.map(|one| one.topic).collect();
            let places = partitions(admin, committed, topics, only).await?;
            if places.is_empty() {
                return Err(refused(format!("group {group} has no committed offsets"), "name a topic: --topic TOPIC"));
            }
            Ok(Self { group: group.to_owned(), is_queue, skipped, changes: plan(admin, places, to, now_ms).await? })
        })
    }

    /// Commits the offsets, and returns the outcome of each change. This creates a missing consumer group.
    pub fn apply<'a>(&'a self, admin: &'a Admin) -> Pending<'a, PartitionOutcomes<()>> {
        let offsets: Vec<_> =
            self.changes.iter().map(|change| (change.topic.as_str(), change.partition, change.to)).collect();
        Box::pin(async move {
            Ok(if self.is_queue {
                admin.set_share_group_offsets(&self.group, &offsets).await?
            } else {
                admin.set_group_offsets(&self.group, &offsets).await?
            })
        })
    }
}

/// Kafka Streams fills these topics from its input. If both were rewound, it would process each record twice.
fn is_internal_to_streams(group: &str, topic: &str) -> bool {
    const ENDINGS: [&str; 3] = ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    topic.strip_prefix(group).is_some_and(|rest| {
        rest.starts_with('-') && (ENDINGS.iter().any(|end| rest.ends_with(end)) || rest.starts_with("-KTABLE-FK-JOIN-"))
    })
}

/// Fails if the group has members, and returns whether it is a share group.
async fn refuse_members(admin: &Admin, group: &str) -> Result<bool> {
    let described = match only(admin.describe_groups(&[group]).await) {
        Err(error) if error.kafka_error().is_some_and(|error| error.code == KafkaError::GROUP_ID_NOT_FOUND) => {
            return Ok(false);
        }
        described => described?,
    };
    match described.members.len() {
        0 => Ok(described.protocol_type == SHARE),
        1 => Err(refused(format!("group {group} has a member"), "stop its consumer, then try again")),
        more => Err(refused(format!("group {group} has {more} members"), "stop its consumers, then try again")),
    }
}

/// Returns the partitions to reset with their committed offsets: those of `topics`, or else all that have an offset.
async fn partitions(
    admin: &Admin,
    committed: Vec<CommittedOffset>,
    topics: &[String],
    only: &[i32],
) -> Result<BTreeMap<(String, i32), Option<i64>>> {
    let committed: BTreeMap<_, _> =
        committed.into_iter().map(|known| ((known.topic, known.partition), Some(known.offset))).collect();
    if topics.is_empty() {
        return Ok(committed);
    }
    let names: Vec<_> = topics.iter().map(String::as_str).collect();
    let mut found = BTreeMap::new();
    for (name, described) in admin.describe_topics(&names).await? {
        let existing: BTreeSet<i32> = described?.partitions.iter().map(|partition| partition.partition).collect();
        if let Some(missing) = only.iter().find(|partition| !existing.contains(partition)) {
            return Err(refused(
                format!("topic {name} has no partition {missing}"),
                "`tidemark topic describe` shows its partitions",
            ));
        }
        for partition in existing.into_iter().filter(|partition| only.is_empty() || only.contains(partition)) {
            let place = (name.clone(), partition);
            let offset = committed.get(&place).copied().flatten();
            found.insert(place, offset);
        }
    }
    Ok(found)
}

/// Resolves the position for each partition and clamps it to the log. A time after the last record means the end.
async fn plan(
    admin: &Admin,
    partitions: BTreeMap<(String, i32), Option<i64>>,
    to: Position,
    now_ms: i64,
) -> Result<Vec<Change>> {
    let ask = async |spec: OffsetSpec| -> Result<Vec<Option<i64>>> {
        let requested: Vec<_> =
            partitions.keys().map(|(topic, partition)| (topic.as_str(), *partition, spec)).collect();
        let responses = admin.list_offsets(&requested).await;
        responses.into_iter().map(|(_, _, found)| Ok(found?.offset)).collect()
    };
    let (earliest, latest) = (ask(OffsetSpec::Earliest).await?, ask(OffsetSpec::Latest).await?);
    let wanted = match to {
        Position::Earliest => earliest.clone(),
        Position::Latest => latest.clone(),
        Position::Offset(offset) => vec![Some(offset); partitions.len()],
        Position::Time(moment) => ask(OffsetSpec::Timestamp(moment.resolve(now_ms))).await?,
    };
    let logs = earliest.into_iter().zip(latest).map(|(first, end)| (first.unwrap_or(0), end.unwrap_or(0)));
    let changes = partitions.into_iter().zip(wanted.into_iter().zip(logs));
    Ok(changes
        .map(|(((topic, partition), from), (to, log))| Change { topic, partition, from, to: inside(log, to) })
        .collect())
}

fn inside((first, end): (i64, i64), wanted: Option<i64>) -> i64 {
    wanted.unwrap_or(end).clamp(first, end.max(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_stay_inside_the_log() {
        assert_eq!(inside((10, 20), Some(5)), 10);
        assert_eq!(inside((10, 20), Some(15)), 15);
        assert_eq!(inside((10, 20), Some(25)), 20);
        assert_eq!(inside((10, 20), None), 20, "a time that no record has reached");
    }
}
