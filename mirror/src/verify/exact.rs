//! Compares a topic with a copy that has the same offsets, and accounts for the offsets that only one side has.

use std::ops::Range;

use tidemark_client::{Client, Isolation, ReadError, admin::MirrorState, wire::TOPIC_NAME_LEN_MAX};

use super::{
    digests::PartitionPair,
    result::{Cause, Verification, VerifyOptions},
    topics::VerifyError,
};
use crate::{
    CopyDetails, Progress,
    history::Gap,
    lookup::{describe_topic, find_topic, first_record_in, is_out_of_range, readable_offsets},
    permission::{PermissionContext, Side},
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
        for partition in 0..topic.partitions.len() as i32 {
            if copy.partition(partition).is_none() {
                self.add_difference(copy_name, Some(partition), None, "the copy has no such partition");
                continue;
            }
            let gaps = details.iter().flat_map(|details| &details.status.gaps).filter(|(index, _)| *index == partition);
            let comparison = Comparison {
                pair: PartitionPair {
                    source: (source, &topic),
                    copy: (target, &copy),
                    partition,
                    is_compacted,
                    progress,
                },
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
        Err(VerifyError::Moving { topic: self.pair.source.1.name.clone(), partition: self.pair.partition })
    }

    async fn attempt(&self, verified: &mut Verification) -> Result<(), ReadError> {
        let PartitionPair { source: (edge, topic), copy: (core, copied), partition, is_compacted, .. } = self.pair;
        let of_source = |isolation| readable_offsets(edge, &topic.name, partition, isolation);
        let of_copy = |isolation| readable_offsets(core, &copied.name, partition, isolation);
        // In this order, records that arrive or expire meanwhile look neither like a gap nor like a longer copy.
        let earlier = of_source(Isolation::ReadCommitted).await?;
        let (copy, source) = (of_copy(Isolation::ReadUncommitted).await?, of_source(Isolation::ReadUncommitted).await?);
        let (mut common, mut open) = (source.start.max(copy.start)..source.end.min(copy.end), None);
        if is_compacted {
            // The latest record of a key is decided only once its transaction has ended.
            let stable_end = of_copy(Isolation::ReadCommitted).await?.end;
            common.end = common.end.min(stable_end);
            let what = "the copy has an open transaction that the source has ended";
            open = (stable_end < earlier.end && copy.end >= source.end).then(|| (stable_end, what.to_owned()));
        }
        let findings = [self.pair.compare(common.clone()).await?, open, self.find_excess(&source, &copy).await?];
        let deleted_end = copy.start.min(source.end);
        let deleted = first_record_in(edge, &topic.name, partition, source.start..deleted_end).await?;
        let name = copied.name.as_str();
        verified.report.partitions += 1;
        verified.report.offsets += (common.end - common.start).max(0);
        if let Some((offset, what)) = findings.into_iter().flatten().min_by_key(|(offset, _)| *offset) {
            verified.add_difference(name, Some(partition), Some(offset), &what);
        }
        verified.add_one_sided(name, partition, deleted.unwrap_or(deleted_end)..deleted_end, Cause::DeletedAtTarget);
        let (mut from, to) = (copy.start, source.start.min(self.fork.unwrap_or(copy.end)));
        for gap in &self.gaps {
            verified.add_one_sided(name, partition, from..gap.from.min(to), Cause::DeletedAtSource);
            from = from.max(gap.to);
        }
        verified.add_one_sided(name, partition, from..to, Cause::DeletedAtSource);
        if !self.is_promoted {
            verified.add_one_sided(name, partition, copy.end.max(source.start)..source.end, Cause::NotCopiedYet);
        }
        let copied_end = self.fork.unwrap_or(copy.end);
        if earlier.start > copied_end {
            verified.add_gap(
                name,
                partition,
                Gap { from: copied_end, to: earlier.start, found_ms: edge.environment().now_ms() },
            );
        }
        Ok(())
    }

    /// Finds a record beyond the common offsets that will never be on both sides.
    async fn find_excess(&self, source: &Range<i64>, copy: &Range<i64>) -> Result<Finding, ReadError> {
        let PartitionPair { source: (edge, topic), copy: (core, copied), partition, .. } = self.pair;
        if !self.is_promoted {
            return Ok((copy.end > source.end)
                .then(|| (source.end, "the source ends here, but the copy continues".to_owned())));
        }
        // The markers of the promotion are no records.
        let copied_end = self.fork.unwrap_or(source.end.min(copy.end));
        let own = first_record_in(core, &copied.name, partition, copied_end.max(copy.start)..copy.end).await?;
        let own = own.map(|offset| (offset, format!("the copy has records of its own, up to offset {}", copy.end - 1)));
        let left = first_record_in(edge, &topic.name, partition, copied_end.max(source.start)..source.end).await?;
        let what =
            format!("the source has records up to offset {} that the promoted copy will never get", source.end - 1);
        Ok(own.into_iter().chain(left.map(|offset| (offset, what))).min())
    }
}
