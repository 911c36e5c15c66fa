//! Finds the first batch that differs between two partitions. Both brokers digest the same range of offsets; a range
//! whose digests differ is halved until one batch is left.

use std::{ops::Range, sync::Arc};

use tidemark_client::{Client, ReadError, admin::BatchDigest, cluster::TopicMetadata};

use super::latest;
use crate::Progress;

/// The same partition of a topic and of its copy.
#[derive(Clone, Copy)]
pub(crate) struct PartitionPair<'a> {
    pub source: (&'a Client, &'a Arc<TopicMetadata>),
    pub copy: (&'a Client, &'a Arc<TopicMetadata>),
    pub partition: i32,
    pub is_compacted: bool,
    pub progress: Progress<'a>,
}

/// An offset, and what differs there.
type Finding = Option<(i64, String)>;

impl PartitionPair<'_> {
    /// Returns the first difference in a range of offsets that both sides have.
    pub async fn compare(self, offsets: Range<i64>) -> Result<Finding, ReadError> {
        let finding = self.compare_batches(offsets.clone()).await?;
        let Some((first, _)) = finding.as_ref().filter(|_| self.is_compacted) else { return Ok(finding) };
        // Each side compacts on its own, so from here on only the latest record of each key has to be equal.
        let (source, copy) = ((self.source.0, self.source.1.name.as_str()), (self.copy.0, self.copy.1.name.as_str()));
        (self.progress)(&format!("{}-{}: comparing the latest record of each key", copy.1, self.partition));
        match latest::compare(source, copy, self.partition, (offsets.start.max(*first), offsets.end)).await {
            Err(error @ ReadError::Damaged { offset, .. }) => Ok(Some((offset, error.to_string()))),
            finding => finding,
        }
    }

    async fn compare_batches(self, offsets: Range<i64>) -> Result<Finding, ReadError> {
        // Everything before `from` is equal. If `suspect_end` is beyond it, a difference lies between the two.
        let (mut from, mut suspect_end) = (offsets.start, offsets.start);
        while from < offsets.end {
            (self.progress)(&format!("{}-{}: offset {from} of {}", self.copy.1.name, self.partition, offsets.end));
            let to = if suspect_end > from { from + (suspect_end - from + 1) / 2 } else { offsets.end };
            let (source, copy) = tokio::try_join!(
                self.source.0.digest_batches(self.source.1, self.partition, from..to),
                self.copy.0.digest_batches(self.copy.1, self.partition, from..to),
            )?;
            if let Some((_, side)) = [(&source, "source"), (&copy, "copy")].iter().find(|one| one.0.next_offset <= from)
            {
                return Ok(Some((from, format!("the {side}'s log is damaged here"))));
            }
            if source == copy {
                from = source.next_offset;
            } else if to - from == 1 {
                return Ok(Some(describe(from, &source, &copy)));
            } else {
                suspect_end = source.next_offset.max(copy.next_offset).min(to);
            }
        }
        Ok(None)
    }
}

/// Describes the difference between the batches that end at `last_offset`.
fn describe(last_offset: i64, source: &BatchDigest, copy: &BatchDigest) -> (i64, String) {
    let (offset, what) = match (source.base_offset, copy.base_offset) {
        (Some(source), Some(copy)) => (source.min(copy), "the bytes of the batch differ"),
        (Some(source), None) => (source, "the source's batch is missing in the copy"),
        (None, copy) => (copy.unwrap_or(last_offset), "the copy has a batch that the source does not have"),
    };
    (offset, what.to_owned())
}
