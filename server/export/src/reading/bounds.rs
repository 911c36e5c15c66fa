//! Compares a range with the bounds of the logs, so that users can tell a mistake in `--from` or `--to` from an empty
//! topic, and know if the range begins before the oldest record.

use std::collections::BTreeMap;

use tidemark_client::{
    Bound, Client, ClientError, MissCause, Missed, TopicReaderConfig,
    admin::{ListedOffset, OffsetSpec},
};

use crate::{position::looks_like_time, time};

/// The first offsets of the partitions whose deleted records have been mentioned.
#[derive(Debug, Default)]
pub(super) struct LogStarts(BTreeMap<i32, i64>);

impl LogStarts {
    /// Whether the records were already gone when the command started.
    pub(super) fn has_explained(&self, missed: &Missed) -> bool {
        missed.cause == MissCause::Deleted && self.0.get(&missed.partition) >= Some(&missed.offsets.end)
    }
}

/// Also returns a note for each partition in which the range starts before the first record or after the last.
pub(super) async fn check_start(
    client: &Client,
    topic: &str,
    partitions: &[i32],
    config: &TopicReaderConfig,
    is_by_payload: bool,
) -> Result<(LogStarts, Vec<String>), ClientError> {
    let mut notes = Vec::from_iter(
        config.is_reversed().then(|| "the range ends before it begins; swap --from and --to".to_owned()),
    );
    let mut starts = LogStarts::default();
    let other = match config.from {
        Bound::Offset(_) => OffsetSpec::Latest,
        Bound::Timestamp(timestamp_ms) if config.last.is_none() && !is_by_payload => {
            OffsetSpec::Timestamp(timestamp_ms.max(0))
        }
        _ => return Ok((starts, notes)),
    };
    let list = |spec| list(client, topic, partitions, config, spec);
    for ((partition, first), other) in partitions.iter().zip(list(OffsetSpec::Earliest).await?).zip(list(other).await?)
    {
        let earliest = first.offset.unwrap_or(0);
        let is_before_first = match (&config.from, other.offset) {
            (Bound::Offset(from), Some(latest)) if *from > latest => {
                let hint = if looks_like_time(*from) { format!("; a time is written @{from}") } else { String::new() };
                if !config.follows || !hint.is_empty() {
                    notes.push(format!("partition {partition} ends at offset {latest}{hint}"));
                }
                false
            }
            (Bound::Offset(from), _) => *from < earliest,
            (_, found) => earliest > 0 && found == Some(earliest),
        };
        if is_before_first {
            notes.push(format!("partition {partition} begins at offset {earliest}: earlier records were deleted"));
            starts.0.insert(*partition, earliest);
        }
    }
    Ok((starts, notes))
}

/// Explains a range of times without records by the time of the newest one.
pub(super) async fn explain_empty(
    client: &Client,
    topic: &str,
    partitions: &[i32],
    config: &TopicReaderConfig,
) -> Option<String> {
    let bound = |word: &str, bound: &Bound| match bound {
        Bound::Timestamp(ms) => format!(" {word} {}", time::format(*ms)),
        _ => String::new(),
    };
    let range = bound("from", &config.from) + &bound("to", &config.to);
    if range.is_empty() {
        return None;
    }
    // Older brokers cannot report the newest timestamp.
    let list = |spec| async move { list(client, topic, partitions, config, spec).await.unwrap_or_default() };
    let offsets = |spec| async move { list(spec).await.into_iter().map(|listed| listed.offset).collect::<Vec<_>>() };
    let newest = match list(OffsetSpec::MaxTimestamp).await.into_iter().filter_map(|listed| listed.timestamp_ms).max() {
        Some(ms) => format!(": the newest is from {}", time::format(ms)),
        None if offsets(OffsetSpec::Earliest).await == offsets(OffsetSpec::Latest).await => ": it is empty".to_owned(),
        None => String::new(),
    };
    Some(format!("topic {topic} has no records{range}{newest}"))
}

async fn list(
    client: &Client,
    topic: &str,
    partitions: &[i32],
    config: &TopicReaderConfig,
    spec: OffsetSpec,
) -> Result<Vec<ListedOffset>, ClientError> {
    let requested: Vec<_> = partitions.iter().map(|partition| (topic, *partition, spec)).collect();
    let responses = client.admin().list_offsets_for(&requested, config.isolation).await;
    responses.into_iter().map(|(_, _, listed)| listed).collect()
}
