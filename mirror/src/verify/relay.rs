//! Compares a relayed copy with its source. Offsets differ, so the committed records are read in full and compared in
//! order, from where the flow began. Differences are reported with source offsets.

use tidemark_client::{Client, ReadError};

use super::comparison::Comparison;
use crate::{Progress, Verification, relay::state::State, settings::TopicSettings};

/// Retention may delete what is being read. The comparison then begins again.
const ATTEMPTS_MAX: u32 = 5;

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
    pub async fn compare(
        &self,
        topic: &str,
        copy: &str,
        options: &crate::VerifyOptions,
        verified: &mut Verification,
    ) -> Result<bool, ReadError> {
        let flows = self.states.iter().map(|(_, state)| state.positions_of(copy)).filter(|found| !found.is_empty());
        let Some(positions) = flows.max_by_key(|found| found[0].1.source_cluster == self.source_cluster) else {
            return Ok(false);
        };
        if positions.iter().any(|(_, position)| position.is_filtered) {
            verified.add_difference(copy, None, None, "the copy is filtered, so it cannot be compared with its source");
            return Ok(true);
        }
        let metadata = self.source.topic(topic).await?;
        let source_settings = TopicSettings::describe(&self.source.admin(), topic).await?;
        let copy_settings = TopicSettings::describe(&self.target.admin(), copy).await?;
        let is_compacted =
            source_settings.is_compacted() || options.allows_shorter_history && copy_settings.is_compacted();
        let with_timestamps = copy_settings.keeps_timestamps();
        for partition in 0..metadata.partitions.len() as i32 {
            let Some(&(_, position)) = positions.iter().find(|(index, _)| *index == partition) else {
                verified.add_difference(copy, Some(partition), None, "the partition has not been copied");
                continue;
            };
            if let Some(reason) = position.source_mismatch(&self.source_cluster, &metadata).or(position.stopped.clone())
            {
                verified.add_difference(copy, Some(partition), None, &reason);
                continue;
            }
            let (source, target) = (self.source, self.target);
            let comparison = Comparison { source, target, topic, copy, partition, position, with_timestamps };
            (self.progress)(&format!("reading {copy}-{partition} and its source"));
            let mut attempts = 1;
            let mismatch = loop {
                match comparison.run(is_compacted, verified).await {
                    Err(ReadError::OffsetOutOfRange { .. }) if attempts < ATTEMPTS_MAX => attempts += 1,
                    result => break result?,
                }
            };
            if let Some((offset, what)) = mismatch {
                verified.add_difference(copy, Some(partition), Some(offset), &what);
            }
        }
        Ok(true)
    }
}
