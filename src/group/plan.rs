//! Computes the new offsets of a group reset. `reset` commits them.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_client::{Admin, admin::CommittedOffset, admin::OffsetSpec};

use crate::{failure::Failure, position::Position};

/// One partition of a reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub topic: String,
    pub partition: i32,
    /// `None` if no offset is committed.
    pub from: Option<i64>,
    pub to: i64,
}

/// Returns the partitions to reset with their committed offsets: those of `topics`, or else all that have an offset.
pub(super) async fn partitions(
    admin: &Admin,
    committed: Vec<CommittedOffset>,
    topics: &[String],
    only: &[i32],
) -> Result<BTreeMap<(String, i32), Option<i64>>, Failure> {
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
            return Err(Failure::new(format!("topic {name} has no partition {missing}")));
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
pub(super) async fn plan(
    admin: &Admin,
    partitions: BTreeMap<(String, i32), Option<i64>>,
    to: Position,
    now_ms: i64,
) -> Result<Vec<Change>, Failure> {
    let ask = async |spec: OffsetSpec| -> Result<Vec<Option<i64>>, Failure> {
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
