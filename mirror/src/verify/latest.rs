//! Compares compacted logs by the latest committed record of each key. The source may already have a newer record that
//! is not copied yet, and a deleted key may be a tombstone on one side and absent on the other.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use tidemark_client::{FetchLimits, Isolation, ReadError};

use crate::{log_view::LogView, lookup::readable_offsets};

const FETCH_BYTES: i32 = 4 << 20;

/// Maps the hash of a key to the offset of its latest record and a hash of value, headers and timestamp (`None` for a
/// tombstone). Memory therefore depends on the number of keys, not on their length.
type Latest = HashMap<u64, (i64, Option<u64>)>;

/// The first offset in `from..to` where a key's latest record differs.
pub(crate) async fn compare(
    source: LogView<'_>,
    copy: LogView<'_>,
    (from, to): (i64, i64),
) -> Result<Option<(i64, String)>, ReadError> {
    // Read the copy first, so that anything the source compacts in the meantime is replaced by a newer record.
    let in_copy = read(copy, from, Some(to)).await?;
    let in_source = read(source, from, None).await?;
    let mut differences = Vec::new();
    for (key, &(offset, hash)) in &in_copy {
        match in_source.get(key) {
            Some((newer, _)) if *newer >= to => {}
            Some((same, other)) if *same == offset && *other == hash => {}
            None if hash.is_none() => {}
            Some((other, _)) if *other > offset => {
                differences.push((*other, "the latest record of a key is missing in the copy"));
            }
            _ => differences.push((offset, "the latest record of a key differs from the source")),
        }
    }
    let missing =
        in_source.iter().filter(|(key, (offset, hash))| *offset < to && hash.is_some() && !in_copy.contains_key(key));
    differences.extend(missing.map(|(_, (offset, _))| (*offset, "the latest record of a key is missing in the copy")));
    Ok(differences.into_iter().min().map(|(offset, what)| (offset, what.to_owned())))
}

/// Reads up to `to`, or up to the current end.
async fn read(
    LogView { client, topic, partition, shift }: LogView<'_>,
    from: i64,
    to: Option<i64>,
) -> Result<Latest, ReadError> {
    let (topic, from, to) = (&topic.name, from + shift, to.map(|to| to + shift));
    let limits = FetchLimits {
        bytes_max: FETCH_BYTES,
        wait_max: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        ..FetchLimits::default()
    };
    let (mut offset, mut latest) = (from, Latest::new());
    let known_end = readable_offsets(client, topic, partition, limits.isolation).await?.end;
    loop {
        // Beyond the known end, an empty response is trusted, or the read of a busy partition would never finish.
        let fetched = if offset < known_end {
            client.fetch_existing(topic, partition, offset, FETCH_BYTES, limits.isolation).await?
        } else {
            client.fetch_once(topic, partition, offset, &limits).await?
        };
        for record in fetched.records() {
            let record = record?;
            if to.is_some_and(|to| record.offset >= to) {
                return Ok(latest);
            }
            let content = record.value.as_ref().map(|value| {
                let headers: Vec<_> = record.headers.iter().map(|header| (&header.name, &header.value)).collect();
                hash(&(value, headers, record.timestamp_ms))
            });
            latest.insert(hash(&record.key), (record.offset - shift, content));
        }
        if fetched.is_empty() || to.is_some_and(|to| fetched.next_offset >= to) {
            return Ok(latest);
        }
        offset = fetched.next_offset;
    }
}

fn hash(what: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish()
}
