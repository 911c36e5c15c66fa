//! Finds the first difference between two partitions, by their batches or, if they are compacted, by their keys.

use std::ops::Range;

use tidemark_client::ReadError;

use super::latest;
use crate::{Progress, log_view::LogView};

/// The same partition of a topic and of its copy.
#[derive(Clone, Copy)]
pub(crate) struct PartitionPair<'a> {
    pub source: LogView<'a>,
    pub copy: LogView<'a>,
    pub is_compacted: bool,
    pub progress: Progress<'a>,
}

impl PartitionPair<'_> {
    /// Returns the first offset that differs in a range that both sides have, and what differs there.
    pub async fn compare(self, offsets: Range<i64>) -> Result<Option<(i64, String)>, ReadError> {
        let show = |what: &str| (self.progress)(&format!("{}-{}: {what}", self.copy.topic.name, self.copy.partition));
        let progress = |offset| show(&format!("offset {offset} of {}", offsets.end));
        let finding = self.source.first_difference(self.copy, offsets.clone(), &progress).await?;
        let Some((first, _)) = finding.as_ref().filter(|_| self.is_compacted) else { return Ok(finding) };
        // Each side compacts on its own, so from here on only the latest record of each key has to be equal.
        show("comparing the latest record of each key");
        match latest::compare(self.source, self.copy, (offsets.start.max(*first), offsets.end)).await {
            Err(error @ ReadError::Damaged { offset, .. }) => Ok(Some((offset, error.to_string()))),
            finding => finding,
        }
    }
}
