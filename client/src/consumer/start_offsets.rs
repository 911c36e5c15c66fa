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
        match committed_offsets(coordinator, &config.group, true).await {
            Err(error) if error.retryable() => tracing::warn!(%error, "the group's offsets are not available yet"),
            known => break known?,
        }
    };
    let committed: BTreeMap<_, _> =
        committed.iter().map(|known| ((known.topic.as_str(), known.partition), known.offset)).collect();
    let (known, fresh): (Vec<_>, Vec<_>) =
        partitions.iter().partition(|(topic, partition)| committed.contains_key(&(topic.as_str(), *partition)));
    let mut places = reset(client, config, fresh).await?;
    places.extend(known.into_iter().filter_map(|(topic, partition)| {
        let offset = *committed.get(&(topic.as_str(), *partition))?;
        Some(StartOffset { topic: topic.clone(), partition: *partition, offset, committed: true })
    }));
    places.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Ok(places)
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
    let mut open: Vec<_> =
        partitions.into_iter().map(|(topic, partition)| (topic.as_str(), *partition, spec)).collect();
    while !open.is_empty() {
        let responses = list_offsets(client.cluster(), &open, config.limits.isolation).await;
        let requested = std::mem::take(&mut open);
        for ((topic, partition, spec), (_, _, listed)) in requested.into_iter().zip(responses) {
            match listed.map(|listed| listed.offset) {
                Ok(Some(offset)) => {
                    places.push(StartOffset { topic: topic.to_owned(), partition, offset, committed: false });
                }
                // All records are older than the timestamp, so reading starts at the end.
                Ok(None) if spec != OffsetSpec::Latest => open.push((topic, partition, OffsetSpec::Latest)),
                Err(error) if error.retryable() => open.push((topic, partition, spec)),
                Err(error) if !error.kafka_error().is_some_and(KafkaError::metadata_stale) => return Err(error.into()),
                Ok(None) | Err(_) => tracing::warn!(topic, partition, "the partition no longer exists"),
            }
        }
    }
    Ok(places)
}
