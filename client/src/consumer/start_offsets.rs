//! Finds the start offsets of newly assigned partitions: the committed offset, or else that of the reset policy.

use std::collections::BTreeMap;

use super::{ConsumerConfig, OffsetReset, membership::StartOffset};
use crate::{
    Client, ConsumeError, KafkaError,
    admin::{OffsetSpec, committed_offsets, list_offsets},
    coordinator::Coordinator,
};

/// Retries without a limit until all offsets are known. Partitions that no longer exist are left out.
pub(super) async fn find(
    client: &Client,
    coordinator: &Coordinator,
    config: &ConsumerConfig,
    partitions: &[(String, i32)],
) -> Result<Vec<StartOffset>, ConsumeError> {
    if partitions.is_empty() {
        return Ok(Vec::new());
    }
    let committed = loop {
        match committed_offsets(coordinator, &config.group, Some(partitions), true).await {
            Err(error) if error.retryable() => tracing::warn!(%error, "the group's offsets are not available yet"),
            known => break known?,
        }
    };
    let committed: BTreeMap<_, _> =
        committed.iter().map(|known| ((known.topic.as_str(), known.partition), known.offset)).collect();
    let (known, fresh): (Vec<_>, Vec<_>) =
        partitions.iter().partition(|(topic, partition)| committed.contains_key(&(topic.as_str(), *partition)));
    let mut places = reset(client, config, fresh).await?;
    if config.offset_reset == OffsetReset::Latest {
        let is_read = |topic: &str| committed.range((topic, 0)..=(topic, i32::MAX)).next().is_some();
        let added = places.iter_mut().filter(|place| place.offset > 0 && is_read(&place.topic));
        find_skipped(client, config, added.collect()).await;
    }
    places.extend(known.into_iter().filter_map(|(topic, partition)| {
        let offset = *committed.get(&(topic.as_str(), *partition))?;
        Some(StartOffset { topic: topic.clone(), partition: *partition, offset, committed: true, skipped_from: None })
    }));
    places.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Ok(places)
}

/// Like [`find`], for partitions that are newer than the consumer. So are all their records, and none is skipped.
pub(super) async fn find_added(
    client: &Client,
    coordinator: &Coordinator,
    config: &ConsumerConfig,
    partitions: &[(String, i32)],
) -> Result<Vec<StartOffset>, ConsumeError> {
    find(client, coordinator, &ConsumerConfig { offset_reset: OffsetReset::Earliest, ..config.clone() }, partitions)
        .await
}

/// Notes the records that precede the start in partitions that were added to a topic which the group reads.
async fn find_skipped(client: &Client, config: &ConsumerConfig, added: Vec<&mut StartOffset>) {
    let requested: Vec<_> = added.iter().map(|it| (it.topic.as_str(), it.partition, OffsetSpec::Earliest)).collect();
    let listed = list_offsets(client.cluster(), &requested, config.limits.isolation).await;
    for (place, (.., listed)) in added.into_iter().zip(listed) {
        let earliest = listed.ok().and_then(|listed| listed.offset).unwrap_or(0);
        place.skipped_from = Some(earliest).filter(|earliest| *earliest < place.offset);
    }
}

/// Looks up the offsets of the reset policy.
async fn reset(
    client: &Client,
    config: &ConsumerConfig,
    partitions: Vec<&(String, i32)>,
) -> Result<Vec<StartOffset>, ConsumeError> {
    let Some((first, partition)) = partitions.first() else { return Ok(Vec::new()) };
    let spec = match config.offset_reset {
        OffsetReset::Earliest => OffsetSpec::Earliest,
        OffsetReset::Latest => OffsetSpec::Latest,
        OffsetReset::Timestamp(timestamp_ms) => OffsetSpec::Timestamp(timestamp_ms),
        OffsetReset::None => {
            let (group, topic, partition) = (config.group.clone(), first.clone(), *partition);
            return Err(ConsumeError::NoOffset { group, topic, partition });
        }
    };
    let mut places = Vec::with_capacity(partitions.len());
    // A search by time follows the lookup of the end, so that no record falls between the two.
    let first = if spec == OffsetSpec::Earliest { spec } else { OffsetSpec::Latest };
    let mut open: Vec<_> =
        partitions.into_iter().map(|(topic, partition)| (topic.as_str(), *partition, first)).collect();
    let mut ends = BTreeMap::new();
    while !open.is_empty() {
        let responses = list_offsets(client.cluster(), &open, config.limits.isolation).await;
        let requested = std::mem::take(&mut open);
        for ((topic, partition, asked), (_, _, listed)) in requested.into_iter().zip(responses) {
            // If all records are older than the timestamp, reading starts at the end.
            match listed.map(|listed| listed.offset.or(ends.get(&(topic, partition)).copied())) {
                Ok(Some(end)) if asked != spec => {
                    ends.insert((topic, partition), end);
                    open.push((topic, partition, spec));
                }
                Ok(Some(offset)) => {
                    let topic = topic.to_owned();
                    places.push(StartOffset { topic, partition, offset, committed: false, skipped_from: None });
                }
                Err(error) if error.retryable() => open.push((topic, partition, asked)),
                Err(error) if !error.kafka_error().is_some_and(KafkaError::metadata_stale) => return Err(error.into()),
                Ok(None) | Err(_) => tracing::warn!(topic, partition, "the partition no longer exists"),
            }
        }
    }
    Ok(places)
}
