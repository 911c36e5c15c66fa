//! Compares a relayed copy with its source. Offsets differ, so the committed records are read in full and compared in
//! order, up to the committed position. Differences are reported with source offsets.

use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    ops::Range,
};

use tidemark_client::{Client, Isolation, ReadError, admin::ConfigEntry};

use super::{
    cursor::{Cursor, digest},
    position::Position,
    state::State,
};
use crate::{Difference, Progress, VerifyReport, flow::settings, lookup::readable_offsets};

/// Retention may delete what is being read. The comparison then begins again.
const ATTEMPTS_MAX: u32 = 5;

/// A source offset, and what differs there.
type Mismatch = Option<(i64, String)>;

/// The state of all flows from one source into one target.
pub(crate) struct RelayedCopies<'a> {
    source: &'a Client,
    target: &'a Client,
    source_cluster: String,
    states: Vec<(String, State)>,
    progress: Progress<'a>,
}

impl<'a> RelayedCopies<'a> {
    pub async fn read(source: &'a Client, target: &'a Client, progress: Progress<'a>) -> Result<Self, ReadError> {
        let source_cluster = source.admin().describe_cluster().await?.cluster_id;
        Ok(Self { source, target, source_cluster, progress, states: State::read_all(target).await? })
    }

    /// Compares a topic and adds the result to `verified`. Returns false if the copy is not relayed.
    pub async fn compare(&self, topic: &str, copy: &str, verified: &mut VerifyReport) -> Result<bool, ReadError> {
        let flows = self.states.iter().map(|(_, state)| state.positions_of(copy)).filter(|found| !found.is_empty());
        let Some(positions) = flows.max_by_key(|found| found[0].1.source_cluster == self.source_cluster) else {
            return Ok(false);
        };
        let metadata = self.source.topic(topic).await?;
        let source_settings = settings::describe(&self.source.admin(), topic).await?;
        let copy_settings = settings::describe(&self.target.admin(), copy).await?;
        let is_compacted = is_compacted(&source_settings) || is_compacted(&copy_settings);
        let with_timestamps = settings::keeps_timestamps(&copy_settings);
        for partition in 0..metadata.partitions.len() as i32 {
            let difference =
                |offset, what| Difference { topic: copy.to_owned(), partition: Some(partition), offset, what };
            let Some(&(_, position)) = positions.iter().find(|(index, _)| *index == partition) else {
                verified.differences.push(difference(None, "the partition has not been copied".to_owned()));
                continue;
            };
            if let Some(reason) = position.source_mismatch(&self.source_cluster, &metadata).or(position.stopped.clone())
            {
                verified.differences.push(difference(None, reason));
                continue;
            }
            let comparison = Comparison { clusters: self, topic, copy, partition, position, with_timestamps };
            (self.progress)(&format!("reading {copy}-{partition} and its source"));
            let mut attempts = 1;
            let mismatch = loop {
                match comparison.run(is_compacted, verified).await {
                    Err(ReadError::OffsetOutOfRange { .. }) if attempts < ATTEMPTS_MAX => attempts += 1,
                    result => break result?,
                }
            };
            verified.differences.extend(mismatch.map(|(offset, what)| difference(Some(offset), what)));
        }
        Ok(true)
    }
}

fn is_compacted(settings: &[ConfigEntry]) -> bool {
    settings::value(settings, "cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

struct Comparison<'a> {
    clusters: &'a RelayedCopies<'a>,
    topic: &'a str,
    copy: &'a str,
    partition: i32,
    position: &'a Position,
    with_timestamps: bool,
}

/// The copied records that one side still holds.
struct Side<'a> {
    client: &'a Client,
    topic: &'a str,
    range: Range<i64>,
    log_end: i64,
    /// Whether retention has deleted some of the copied records.
    is_trimmed: bool,
}

impl Comparison<'_> {
    async fn side<'a>(&self, client: &'a Client, topic: &'a str, copied: Range<i64>) -> Result<Side<'a>, ReadError> {
        let log = readable_offsets(client, topic, self.partition, Isolation::ReadUncommitted).await?;
        let range = log.start.max(copied.start)..log.end.min(copied.end);
        Ok(Side { client, topic, range, log_end: log.end, is_trimmed: log.start > copied.start })
    }

    fn cursor<'a>(&self, side: &Side<'a>) -> Cursor<'a> {
        Cursor::new(side.client, side.topic, self.partition, side.range.clone())
    }

    async fn run(&self, is_compacted: bool, verified: &mut VerifyReport) -> Result<Mismatch, ReadError> {
        let Position { first, last, next_offset, .. } = *self.position;
        let copied = first.zip(last).map_or(0..0, |(first, last)| first.target..last.target_end());
        let copy = self.side(self.clusters.target, self.copy, copied).await?;
        let copied = first.map_or(next_offset, |first| first.source)..next_offset;
        let source = self.side(self.clusters.source, self.topic, copied).await?;
        let mismatch =
            if is_compacted { self.by_key(&source, &copy).await? } else { self.in_order(&source, &copy).await? };
        verified.partitions += 1;
        verified.offsets += (source.range.end - source.range.start).max(0);
        verified.to_come += (source.log_end - next_offset).max(0);
        Ok(mismatch)
    }

    async fn in_order(&self, source: &Side<'_>, copy: &Side<'_>) -> Result<Mismatch, ReadError> {
        let (mut originals, mut copies) = (self.cursor(source), self.cursor(copy));
        if source.is_trimmed || copy.is_trimmed {
            // Only the ends are known to correspond, so the longer side skips what the shorter one has deleted.
            let counts = (self.cursor(source).count().await?, self.cursor(copy).count().await?);
            let (longer, shorter) = if counts.0 > counts.1 { (&mut originals, copy) } else { (&mut copies, source) };
            for _ in 0..if shorter.is_trimmed { counts.0.abs_diff(counts.1) } else { 0 } {
                longer.next().await?;
            }
        }
        loop {
            return Ok(match (originals.next().await?, copies.next().await?) {
                (None, None) => None,
                (Some(one), Some(other))
                    if digest(&one, self.with_timestamps) == digest(&other, self.with_timestamps) =>
                {
                    continue;
                }
                (Some(one), Some(other)) => {
                    Some((one.offset, format!("the copy has another record at its offset {}", other.offset)))
                }
                (Some(one), None) => Some((one.offset, "the copy lacks the record".to_owned())),
                (None, Some(other)) => {
                    Some((source.range.end, format!("the copy has an extra record at its offset {}", other.offset)))
                }
            });
        }
    }

    /// Compares the latest record of each key, because each side compacts on its own.
    async fn by_key(&self, source: &Side<'_>, copy: &Side<'_>) -> Result<Mismatch, ReadError> {
        // The position is older than the logs, so a later record may have replaced a key on either side.
        let (mut copies, originals) = (self.latest(copy).await?, self.latest(source).await?);
        let mut mismatches = Vec::new();
        for (key, (offset, original)) in originals {
            match copies.remove(&key) {
                _ if offset >= source.range.end => {}
                Some((_, copied)) if copied == original => {}
                None if original.is_none() || copy.is_trimmed => {}
                _ => mismatches.push((offset, "the copy lacks this latest record of a key".to_owned())),
            }
        }
        let extra = copies.into_values().filter(|(_, copied)| copied.is_some() && !source.is_trimmed).min();
        let extra = extra.map(|(offset, _)| format!("the copy has a key at its offset {offset} that the source lacks"));
        Ok(mismatches.into_iter().min().or(extra.map(|what| (source.range.end, what))))
    }

    /// Returns the offset and the digest of each key's latest record, up to the end of the log. A tombstone has no
    /// digest.
    async fn latest(&self, side: &Side<'_>) -> Result<HashMap<u64, (i64, Option<u64>)>, ReadError> {
        let mut latest = HashMap::new();
        if self.position.first.is_none() {
            return Ok(latest);
        }
        let end = readable_offsets(side.client, side.topic, self.partition, Isolation::ReadCommitted).await?.end;
        let mut cursor =
            Cursor::new(side.client, side.topic, self.partition, side.range.start..end.max(side.range.end));
        while let Some(record) = cursor.next().await? {
            let key = BuildHasherDefault::<DefaultHasher>::default().hash_one(&record.key);
            latest.insert(key, (record.offset, record.value.is_some().then(|| digest(&record, self.with_timestamps))));
        }
        Ok(latest)
    }
}
