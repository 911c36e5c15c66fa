//! Compares a topic with its exact copy, and accounts for the offsets that only one side has. It counts in the offsets
//! of the copy.

use std::ops::Range;

use tidemark_client::{
    Client, Isolation, ReadError,
    admin::MirrorState,
    wire::{
        TOPIC_NAME_LEN_MAX,
        continuation::{BROKEN, OffsetMap},
    },
};

use super::{
    digests::PartitionPair,
    result::{Cause, Verification, VerifyOptions},
    topics::VerifyError,
};
use crate::{
    CopyDetails, Progress,
    history::Gap,
    log_view::LogView,
    lookup::{continuation_of, describe_topic, find_topic, first_record_in, is_out_of_range},
    permission::{PermissionContext, Side},
    selection::is_failback_backup,
    settings::TopicSettings,
    store::{ForkPoint, Keys, StateTopic, Store},
};

/// Retention may delete the range that is being compared. The partition is then compared again, this often at most.
const ATTEMPTS_MAX: u32 = 5;

/// An offset, and what differs there.
type Finding = Option<(i64, String)>;

/// One partition, and what the target's metadata say about it.
struct Comparison<'a> {
    pair: PartitionPair<'a>,
    gaps: Vec<Gap>,
    map: OffsetMap,
    is_promoted: bool,
    /// Where the copied records of a promoted partition end, until a failback begins.
    fork: Option<i64>,
}

impl Verification {
    /// `details` are those of the copy, unless it is an ordinary topic.
    pub(super) async fn compare_exact(
        &mut self,
        (source, name): (&Client, &str),
        (target, copy_name): (&Client, &str),
        details: Option<&CopyDetails>,
        options: &VerifyOptions,
        progress: Progress<'_>,
    ) -> Result<(), VerifyError> {
        let topic = describe_topic(source, name).await?;
        if copy_name.len() > TOPIC_NAME_LEN_MAX {
            self.add_difference(copy_name, None, None, "the name is too long for a topic, so there is no copy");
            return Ok(());
        }
        let Some(copy) = find_topic(target, copy_name).await.requires(Side::Target, "Read", copy_name)? else {
            self.add_difference(copy_name, None, None, "the target has no such topic");
            return Ok(());
        };
        let is_compacted = TopicSettings::read(source, Side::Source, name).await?.is_compacted()
            || options.allows_shorter_history
                && TopicSettings::read(target, Side::Target, copy_name).await?.is_compacted();
        let mirrored = details.map(|details| &details.status.copy);
        let promoted = mirrored.filter(|copy| matches!(copy.state, MirrorState::Promoting | MirrorState::Writable));
        let fork = match promoted {
            Some(copy) => {
                let store =
                    Store::existing(target, StateTopic::of(target, &copy.topic).await?, &copy.source.cluster_id);
                ForkPoint::stored(&store.read().await?, &Keys::of(copy))
            }
            None => None,
        };
        let continuation = continuation_of(target, copy_name).await?;
        for partition in 0..topic.partitions.len() as i32 {
            let map = continuation.map(partition);
            if map.stage == BROKEN {
                self.add_difference(copy_name, Some(partition), None, "the copy has not continued after its break yet");
                continue;
            }
            if copy.partition(partition).is_none() {
                self.add_difference(copy_name, Some(partition), None, "the copy has no such partition");
                continue;
            }
            let gaps = details.iter().flat_map(|details| &details.status.gaps).filter(|(index, _)| *index == partition);
            let comparison = Comparison {
                pair: PartitionPair {
                    source: LogView::new(source, &topic, partition),
                    copy: LogView::new(target, &copy, partition),
                    is_compacted,
                    progress,
                },
                map,
                gaps: gaps.map(|(_, gap)| *gap).collect(),
                is_promoted: promoted.is_some(),
                fork: fork.as_ref().map(|fork| fork.end_of(partition)),
            };
            comparison.run(self).await?;
        }
        let is_other = |id| topic.id.is_some_and(|own| own != id);
        match mirrored.map(|copy| (&copy.state, copy.source.topic_id)) {
            // Another cluster's mirror does not keep the copy from following this topic.
            Some((_, id)) if topic.id == id && details.is_some_and(|details| details.is_contested) => {}
            Some((MirrorState::Stopped(reason), _)) => {
                self.add_difference(copy_name, None, None, &format!("the copy has stopped: {reason}"));
            }
            Some((_, Some(id))) if is_other(id) => {
                self.add_difference(
                    copy_name,
                    None,
                    None,
                    "the copy was made of another topic than the source has now",
                );
            }
            _ => {}
        }
        Ok(())
    }
}

impl Comparison<'_> {
    async fn run(&self, verified: &mut Verification) -> Result<(), VerifyError> {
        for _ in 0..ATTEMPTS_MAX {
            match self.attempt(verified).await {
                Err(error) if is_out_of_range(&error) => {}
                result => return Ok(result?),
            }
        }
        Err(VerifyError::Moving { topic: self.pair.source.topic.name.clone(), partition: self.map.partition })
    }

    /// Compares offsets of the copy whose records the source has at offsets that are lower by `shift`. It takes those
    /// out of `offsets` among which the source has deleted records on a full disk.
    async fn compare(&self, offsets: &mut Range<i64>, shift: i64) -> Result<Finding, ReadError> {
        let pair = PartitionPair { copy: self.pair.copy.shifted(shift), ..self.pair };
        while let Some((offset, what)) = pair.compare(offsets.start - shift..offsets.end - shift).await? {
            let thinned_end = if pair.is_compacted { -1 } else { pair.source.thinned_end().await? };
            if offset >= thinned_end || thinned_end + shift <= offsets.start {
                return Ok(Some((offset + shift, what)));
            }
            offsets.start = offsets.end.min(thinned_end + shift);
        }
        Ok(None)
    }

    /// Returns the offsets of the source after its last break.
    async fn of_source(&self, isolation: Isolation) -> Result<Range<i64>, ReadError> {
        let all = self.pair.source.shifted(-self.map.shift()).offsets(isolation).await?;
        Ok(all.start.max(self.map.copy_offset)..all.end)
    }

    async fn first_source_record(&self, offsets: Range<i64>) -> Result<Option<i64>, ReadError> {
        let (LogView { client, topic, partition, .. }, shift) = (self.pair.source, self.map.shift());
        Ok(first_record_in(client, &topic.name, partition, offsets.start - shift..offsets.end - shift)
            .await?
            .map(|first| first + shift))
    }

    /// Compares what the source still has of the records before the last break. In a compacted copy, records that the source
    /// has lost may have replaced them.
    async fn compare_earlier(&self, copy_start: i64, verified: &mut Verification) -> Result<Finding, ReadError> {
        let (name, partition, mut from) = (&self.pair.copy.topic.name, self.map.partition, copy_start);
        for span in self.map.spans.iter().filter(|span| span.is_current && !self.pair.is_compacted) {
            let source = self.pair.source.shifted(-span.shift()).offsets(Isolation::ReadUncommitted).await?;
            let mut common = span.copy_offset.max(from).max(source.start)..span.in_copy().end.min(source.end);
            // An older image can have records that were lost in a gap.
            common.start =
                self.gaps.iter().filter(|gap| gap.from < common.end).fold(common.start, |start, gap| start.max(gap.to));
            if let finding @ Some(_) = self.compare(&mut common, span.shift()).await? {
                return Ok(finding);
            } else if !common.is_empty() {
                verified.add_one_sided(name, partition, from..common.start, Cause::BeforeBreak);
                verified.report.offsets += common.end - common.start;
                from = common.end;
            }
        }
        verified.add_one_sided(name, partition, from..self.map.copy_offset, Cause::BeforeBreak);
        Ok(None)
    }

    async fn attempt(&self, verified: &mut Verification) -> Result<(), ReadError> {
        let PartitionPair { copy: LogView { client, topic: copied, partition, .. }, is_compacted, .. } = self.pair;
        let (of_source, of_copy) =
            (|isolation| self.of_source(isolation), |isolation| self.pair.copy.offsets(isolation));
        // In this order, records that arrive or expire meanwhile look neither like a gap nor like a longer copy.
        let earlier = of_source(Isolation::ReadCommitted).await?;
        let (copy, source) = (of_copy(Isolation::ReadUncommitted).await?, of_source(Isolation::ReadUncommitted).await?);
        let (mut common, mut open) = (source.start.max(copy.start)..source.end.min(copy.end), None);
        // What follows a promotion was never copied, and `find_excess` reports it.
        common.end = common.end.min(self.fork.unwrap_or(i64::MAX));
        if is_compacted {
            // The latest record of a key is decided only once its transaction has ended.
            let stable_end = of_copy(Isolation::ReadCommitted).await?.end;
            common.end = common.end.min(stable_end);
            let what = "the copy has an open transaction that the source has ended";
            open = (stable_end < earlier.end && copy.end >= source.end).then(|| (stable_end, what.to_owned()));
        }
        let common_start = common.start;
        let findings =
            [self.compare(&mut common, self.map.shift()).await?, open, self.find_excess(&source, &copy).await?];
        let deleted_end = copy.start.min(source.end);
        let deleted = self.first_source_record(source.start..deleted_end).await?;
        let before_break = self.compare_earlier(copy.start, verified).await?;
        let name = copied.name.as_str();
        verified.report.partitions += 1;
        verified.report.offsets += (common.end - common.start).max(0);
        if let Some((offset, what)) =
            findings.into_iter().flatten().chain(before_break).min_by_key(|(offset, _)| *offset)
        {
            verified.add_difference(name, Some(partition), Some(offset), &what);
        }
        let at_source = |offsets: Range<i64>| offsets.start - self.map.shift()..offsets.end - self.map.shift();
        verified.add_one_sided(
            name,
            partition,
            at_source(deleted.unwrap_or(deleted_end)..deleted_end),
            Cause::DeletedAtTarget,
        );
        let whole_from = if common.start > common_start { common.start } else { source.start };
        let (mut from, to) = (copy.start.max(self.map.copy_offset), whole_from.min(self.fork.unwrap_or(copy.end)));
        for gap in &self.gaps {
            verified.add_one_sided(name, partition, from..gap.from.min(to), Cause::DeletedAtSource);
            from = from.max(gap.to);
        }
        verified.add_one_sided(name, partition, from..to, Cause::DeletedAtSource);
        if !self.is_promoted {
            verified.add_one_sided(
                name,
                partition,
                at_source(copy.end.max(source.start)..source.end),
                Cause::NotCopiedYet,
            );
        }
        let copied_end = self.fork.unwrap_or(copy.end);
        let is_new_backup = copied_end == 0 && is_failback_backup(&self.pair.source.topic.name);
        if earlier.start > copied_end && !is_new_backup {
            verified.add_gap(
                name,
                partition,
                Gap { from: copied_end, to: earlier.start, found_ms: client.environment().now_ms() },
            );
        }
        Ok(())
    }

    /// Finds a record beyond the common offsets that will never be on both sides.
    async fn find_excess(&self, source: &Range<i64>, copy: &Range<i64>) -> Result<Finding, ReadError> {
        let LogView { client: core, topic: copied, partition, .. } = self.pair.copy;
        if !self.is_promoted {
            return Ok((copy.end > source.end)
                .then(|| (source.end, "the source ends here, but the copy continues".to_owned())));
        }
        // The markers of the promotion are no records.
        let copied_end = self.fork.unwrap_or(source.end.min(copy.end));
        let own = first_record_in(core, &copied.name, partition, copied_end.max(copy.start)..copy.end).await?;
        let own = own.map(|offset| (offset, format!("the copy has records of its own, up to offset {}", copy.end - 1)));
        let left = self.first_source_record(copied_end.max(source.start)..source.end).await?;
        let what =
            format!("the source has records up to offset {} that the promoted copy will never get", source.end - 1);
        // Without a record, the further offsets of the source are markers.
        let ended = self
            .fork
            .filter(|fork| source.end > source.start.max(*fork))
            .map(|fork| (fork, "the promotion has aborted a transaction that the source has ended since".to_owned()));
        Ok(own.into_iter().chain(left.map(|offset| (offset, what)).or(ended)).min())
    }
}
