//! Compares compacted logs, whose sides have removed different records: of each key, the latest committed record must be the same. A source that
//! has moved on may have replaced it since, and a deleted key may be a tombstone on one side and nothing on the other.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use tidemark_client::{Client, FetchLimits, Isolation, ReadError};

/// What one fetch brings, about.
const FETCH_BYTES: i32 = 4 << 20;

/// Offset of a key's latest record, and a sum of its value, headers and time; None for a tombstone. Keys are kept as sums, too: memory goes
/// with their number, not with their length.
type Latest = HashMap<u64, (i64, Option<u64>)>;

/// The first offset in `from..to` where a key's latest record differs.
pub(crate) async fn compare(
    (source, source_topic): (&Client, &str),
    (target, target_topic): (&Client, &str),
    partition: i32,
    (from, to): (i64, i64),
) -> Result<Option<(i64, String)>, ReadError> {
    // the copy first: what the source replaces meanwhile is newer than that
    let here = read(target, target_topic, partition, from, Some(to)).await?;
    let there = read(source, source_topic, partition, from, None).await?;
    let mut differences = Vec::new();
    for (key, &(offset, sum)) in &here {
        match there.get(key) {
            Some((newer, _)) if *newer >= to => {}
            Some((same, other)) if *same == offset && *other == sum => {}
            None if sum.is_none() => {}
            Some((other, _)) if *other > offset => {
                differences.push((*other, "the copy lacks the latest record of a key there"));
            }
            _ => differences.push((offset, "the copy has a latest record of a key there that its source has not")),
        }
    }
    let missing = there.iter().filter(|(key, (offset, sum))| *offset < to && sum.is_some() && !here.contains_key(key));
    differences.extend(missing.map(|(_, (offset, _))| (*offset, "the copy lacks the latest record of a key there")));
    Ok(differences.into_iter().min().map(|(offset, what)| (offset, what.to_owned())))
}

/// Reads up to an offset, or up to the end that there is now.
async fn read(client: &Client, topic: &str, partition: i32, from: i64, to: Option<i64>) -> Result<Latest, ReadError> {
    let limits = FetchLimits {
        bytes_max: FETCH_BYTES,
        wait_max: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        ..FetchLimits::default()
    };
    let (mut offset, mut latest) = (from, Latest::new());
    loop {
        let fetched = client.fetch_once(topic, partition, offset, &limits).await?;
        for record in fetched.records() {
            let record = record?;
            if to.is_some_and(|to| record.offset >= to) {
                return Ok(latest);
            }
            let sum_of_all = record.value.as_ref().map(|value| {
                let headers: Vec<_> = record.headers.iter().map(|header| (&header.name, &header.value)).collect();
                sum(&(value, headers, record.timestamp_ms))
            });
            latest.insert(sum(&record.key), (record.offset, sum_of_all));
        }
        if fetched.is_empty() || to.is_some_and(|to| fetched.next_offset >= to) {
            return Ok(latest);
        }
        offset = fetched.next_offset;
    }
}

fn sum(what: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish()
}
