//! Compares one relayed partition with its source: in order, or by key if it is compacted.

use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    ops::Range,
};

use tidemark_client::{Client, Isolation, ReadError};

use crate::{
    Cause, Gap, Verification,
    lookup::{first_record_in, readable_offsets},
    relay::{
        offset_map::Span,
        position::Position,
        records::{RecordRange, digest},
        state::State,
    },
};

/// A source offset, and what differs there.
type Mismatch = Option<(i64, String)>;

/// Offsets that only one side has.
type Excess = Vec<(Range<i64>, Cause)>;

/// Widens a range to an offset.
fn include(range: &mut Option<Range<i64>>, offset: i64) {
    let known = range.take().unwrap_or(offset..offset);
    *range = Some(known.start.min(offset)..known.end.max(offset + 1));
}

pub(super) struct Comparison<'a> {
    pub source: &'a Client,
    pub target: &'a Client,
    pub topic: &'a str,
    pub copy: &'a str,
    pub partition: i32,
    pub position: &'a Position,
    pub with_timestamps: bool,
}

/// The copied records that one side still holds.
struct Side<'a> {
    client: &'a Client,
    topic: &'a str,
    range: Range<i64>,
    log: Range<i64>,
    /// Whether retention has deleted some of the copied records.
    is_trimmed: bool,
}

impl Comparison<'_> {
    async fn side<'a>(&self, client: &'a Client, topic: &'a str, copied: Range<i64>) -> Result<Side<'a>, ReadError> {
        let log = readable_offsets(client, topic, self.partition, Isolation::ReadUncommitted).await?;
        let range = log.start.max(copied.start)..log.end.min(copied.end);
        Ok(Side { client, topic, range, is_trimmed: log.start > copied.start, log })
    }

    fn records<'a>(&self, side: &Side<'a>) -> RecordRange<'a> {
        RecordRange::new(side.client, side.topic, self.partition, side.range.clone())
    }

    pub async fn run(&self, is_compacted: bool, verified: &mut Verification) -> Result<Mismatch, ReadError> {
        let Position { begin, first, last, next_offset, .. } = *self.position;
        let origin = begin.or(first.map(|first| (first.source, first.target)));
        let copy_end = last.map(Span::target_end).or(origin.map(|(_, target)| target));
        let copy_start = origin.map(|(_, target)| target).or(copy_end).unwrap_or(i64::MAX);
        let source_start = origin.map_or(next_offset, |(source, _)| source);
        let copy = self.side(self.target, self.copy, copy_start..copy_end.unwrap_or(copy_start)).await?;
        let source = self.side(self.source, self.topic, source_start..next_offset).await?;
        let mut excess = vec![(next_offset.max(source.log.start)..source.log.end, Cause::NotCopiedYet)];
        for (side, start, cause) in
            [(&source, source_start, Cause::BeforeStartAtSource), (&copy, copy_start, Cause::BeforeStartInCopy)]
        {
            let end = start.min(side.log.end);
            let earlier = first_record_in(side.client, side.topic, self.partition, side.log.start..end).await?;
            excess.extend(earlier.map(|offset| (offset..end, cause)));
        }
        let mismatch = match (is_compacted, copy_end) {
            (_, None) => None,
            (true, _) if origin.is_some() => self.by_key(&source, &copy, &mut excess).await?,
            (true, _) => None,
            (false, Some(end)) => match self.in_order(&source, &copy, &mut excess).await? {
                None => self.beyond_position(&source, end.max(copy.log.start)).await?,
                mismatch => mismatch,
            },
        };
        verified.report.partitions += 1;
        let deleted = excess.iter().filter(|(_, cause)| *cause == Cause::DeletedAtTarget);
        let deleted: i64 = deleted.map(|(offsets, _)| (offsets.end - offsets.start).max(0)).sum();
        verified.report.offsets += (source.range.end - source.range.start - deleted).max(0);
        excess
            .into_iter()
            .for_each(|(offsets, cause)| verified.add_one_sided(self.copy, self.partition, offsets, cause));
        if source.log.start > next_offset {
            let gap = Gap { from: next_offset, to: source.log.start, found_ms: self.source.environment().now_ms() };
            verified.add_gap(self.copy, self.partition, gap);
        }
        Ok(mismatch)
    }

    /// Checks the copy's records from `offset` on, which the position does not cover. The mirror may have written them
    /// since the position was read, so they must be the source's next records.
    async fn beyond_position(&self, source: &Side<'_>, offset: i64) -> Result<Mismatch, ReadError> {
        let (target, next_offset) = (self.target, self.position.next_offset);
        let end = readable_offsets(target, self.copy, self.partition, Isolation::ReadCommitted).await?.end;
        let log = readable_offsets(source.client, source.topic, self.partition, Isolation::ReadCommitted).await?;
        let mut copies = RecordRange::new(target, self.copy, self.partition, offset..end);
        let mut originals =
            RecordRange::new(source.client, source.topic, self.partition, next_offset.max(log.start)..log.end);
        while let Some(copied) = copies.next().await? {
            let original = originals.next().await?.map(|one| digest(&one, self.with_timestamps));
            if original == Some(digest(&copied, self.with_timestamps)) {
                continue;
            }
            // A `seek`, or retention at the source, leaves no way to match records that the mirror has written since.
            let is_own = |now: &Position| {
                now.last.is_some_and(|last| last.target_end() > copied.offset)
                    && (log.start > next_offset || now.since_ms != self.position.since_ms)
            };
            let (states, key) = (State::read_all(target).await?, (self.copy.to_owned(), self.partition));
            let is_foreign = !states.iter().filter_map(|(_, state)| state.positions.get(&key)).any(is_own);
            let what = format!("the copy has an extra record at its offset {}", copied.offset);
            return Ok(is_foreign.then_some((next_offset, what)));
        }
        Ok(None)
    }

    async fn in_order(&self, source: &Side<'_>, copy: &Side<'_>, excess: &mut Excess) -> Result<Mismatch, ReadError> {
        let (mut originals, mut copies) = (self.records(source), self.records(copy));
        if source.is_trimmed || copy.is_trimmed {
            // Only the ends are known to correspond, so the longer side skips what the shorter one has deleted.
            let counts = (self.records(source).count().await?, self.records(copy).count().await?);
            let (longer, shorter, cause) = match counts.0 > counts.1 {
                true => (&mut originals, copy, Cause::DeletedAtTarget),
                false => (&mut copies, source, Cause::DeletedAtSource),
            };
            let mut skipped = None;
            for _ in 0..if shorter.is_trimmed { counts.0.abs_diff(counts.1) } else { 0 } {
                longer.next().await?.inspect(|record| include(&mut skipped, record.offset));
            }
            excess.extend(skipped.map(|offsets| (offsets, cause)));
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
    async fn by_key(&self, source: &Side<'_>, copy: &Side<'_>, excess: &mut Excess) -> Result<Mismatch, ReadError> {
        // The position is older than the logs, so a later record may have replaced a key on either side.
        let (mut copies, originals) = (self.latest(copy).await?, self.latest(source).await?);
        let (mut mismatches, mut only_at_source, mut only_in_copy) = (Vec::new(), None, None);
        for (key, (offset, original)) in originals {
            match copies.remove(&key) {
                _ if offset >= source.range.end => {}
                Some((_, copied)) if copied == original => {}
                None if original.is_none() => {}
                None if copy.is_trimmed => include(&mut only_at_source, offset),
                _ => mismatches.push((offset, "the copy lacks this latest record of a key".to_owned())),
            }
        }
        copies
            .into_values()
            .filter(|(_, copied)| copied.is_some())
            .for_each(|(offset, _)| include(&mut only_in_copy, offset));
        excess.extend(only_at_source.map(|offsets| (offsets, Cause::DeletedAtTarget)));
        excess.extend(only_in_copy.take_if(|_| source.is_trimmed).map(|offsets| (offsets, Cause::DeletedAtSource)));
        let extra = only_in_copy.map(|Range { start: offset, .. }| {
            format!("the copy has a key at its offset {offset} that the source lacks")
        });
        Ok(mismatches.into_iter().min().or(extra.map(|what| (source.range.end, what))))
    }

    /// Returns the offset and the digest of each key's latest record, up to the end of the log. A tombstone has no
    /// digest.
    async fn latest(&self, side: &Side<'_>) -> Result<HashMap<u64, (i64, Option<u64>)>, ReadError> {
        let mut latest = HashMap::new();
        let end = readable_offsets(side.client, side.topic, self.partition, Isolation::ReadCommitted).await?.end;
        let mut records =
            RecordRange::new(side.client, side.topic, self.partition, side.range.start..end.max(side.range.end));
        while let Some(record) = records.next().await? {
            let key = BuildHasherDefault::<DefaultHasher>::default().hash_one(&record.key);
            latest.insert(key, (record.offset, record.value.is_some().then(|| digest(&record, self.with_timestamps))));
        }
        Ok(latest)
    }
}
