//! Compares all selected topics with their copies.

use tidemark_client::{
    Client, ClientError, Isolation, ReadError,
    admin::TopicListing,
    wire::{continuation::FOLLOWING, edge::DOWN_PREFIX},
};

use super::{
    relay::RelayedCopies,
    result::{Cause, Verification, VerifyOptions, VerifyReport},
};
use crate::{
    CopyStatus, Mode, Progress,
    discovery::{Listing, copies_from},
    lookup::{continuation_of, find_topic, first_record_in, readable_offsets},
    selection::Selection,
    status::reported,
    store::{StateTopic, Store, StoreError, copy_names::CopyNames},
};

/// Why the two sides could not be compared.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The selection is empty.
    #[error("no topic of the source matches the patterns")]
    NoTopic,
    /// Records were deleted faster than they could be compared.
    #[error("partition {topic}-{partition} could not be compared, because its records keep being deleted")]
    Moving {
        /// The source's topic.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// A request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A side cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The mirror's state cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Compares all topics of a selection with their copies, with the default [`VerifyOptions`].
///
/// # Errors
/// The sides cannot be compared.
pub async fn verify(
    source: &Client,
    target: &Client,
    selection: &Selection,
    progress: Progress<'_>,
) -> Result<VerifyReport, VerifyError> {
    Ok(verify_with(source, target, selection, &VerifyOptions::default(), progress).await?.report)
}

/// Like [`verify`], and also names the records that only one side has.
///
/// # Errors
/// The sides cannot be compared.
pub async fn verify_with(
    source: &Client,
    target: &Client,
    selection: &Selection,
    options: &VerifyOptions,
    progress: Progress<'_>,
) -> Result<Verification, VerifyError> {
    let mut topics: Vec<_> = Listing::read(&source.admin()).await?.selected(selection).cloned().collect();
    // What a core has sent down to an edge is not mirrored back.
    let from_target = copies_from(&source.admin(), &[&target.admin().describe_cluster().await?.cluster_id]).await?;
    topics.retain(|topic| {
        !from_target.iter().any(|copy| copy.topic == topic.name && copy.source.topic.starts_with(DOWN_PREFIX))
    });
    if topics.is_empty() {
        return Err(VerifyError::NoTopic);
    }
    let cluster = source.admin().describe_cluster().await?.cluster_id;
    let state = StateTopic::of(target, &selection.copy_of("")).await?;
    let names = CopyNames::read(&Store::existing(target, state, &cluster)).await?;
    let (mut verified, copies) = (Verification::default(), reported(target, &[]).await?);
    verified.report.topics = topics.len();
    let relayed = RelayedCopies::read(source, target, progress).await?;
    // The link shortens the name of a topic that it sends down, which no prefix can express.
    let name_at_edge = |topic: &str| {
        let sent_down = copies
            .iter()
            .map(|one| &one.status.copy)
            .filter(|_| topic.starts_with(DOWN_PREFIX) && selection.copy_of("").is_empty());
        let mut own = sent_down.filter(|copy| copy.source.cluster_id == cluster && copy.source.topic == topic);
        own.find(|copy| names.replacement(&copy.topic).is_none()).map(|copy| copy.topic.clone())
    };
    let compared: Vec<String> = topics
        .iter()
        .map(|topic| name_at_edge(&topic.name).unwrap_or_else(|| names.copy_of(selection, &topic.name)))
        .collect();
    for (topic, name) in topics.iter().zip(&compared) {
        let exact = copies.iter().find(|one| one.status.copy.topic == *name && one.status.mode == Mode::Exact);
        if exact.is_some() || !relayed.compare(&topic.name, name, options, &mut verified).await? {
            let mut before = verified.clone();
            verified.compare_exact((source, &topic.name), (target, name), exact, options, progress).await?;
            // Relay mode may have started on the topic meanwhile. Its batches differ although the records are equal.
            if exact.is_none()
                && verified.report.differences.len() > before.report.differences.len()
                && RelayedCopies::read(source, target, progress)
                    .await?
                    .compare(&topic.name, name, options, &mut before)
                    .await?
            {
                verified = before;
            }
        }
        verified.check_extra_partitions(source, target, topic, name).await?;
    }
    // The mirror may have declared a gap during the comparison.
    let copies = reported(target, &[]).await?;
    for CopyStatus { copy, gaps, .. } in copies.into_iter().map(|details| details.status) {
        let (name, original) = (&copy.topic, &copy.source.topic);
        if compared.contains(name) {
            gaps.into_iter().for_each(|(partition, gap)| verified.add_gap(name, partition, gap));
        } else if copy.source.cluster_id == cluster
            && selection.contains(original)
            && names.copy_of(selection, original) == *name
        {
            // The source has deleted the whole topic.
            for partition in 0..copy.partitions {
                let log = readable_offsets(target, name, partition, Isolation::ReadUncommitted).await?;
                verified.add_one_sided(name, partition, log, Cause::DeletedAtSource);
            }
        }
    }
    verified.report.gaps.sort_by_key(|(topic, partition, gap)| (topic.clone(), *partition, gap.from));
    if !options.allows_shorter_history {
        verified.refuse_shorter_history();
    }
    Ok(verified)
}

impl Verification {
    /// Finds records in the partitions that only the copy has.
    async fn check_extra_partitions(
        &mut self,
        source: &Client,
        target: &Client,
        topic: &TopicListing,
        name: &str,
    ) -> Result<(), VerifyError> {
        let partitions = async |client, name| {
            Ok::<_, ClientError>(find_topic(client, name).await?.map_or(0, |topic| topic.partitions.len() as i32))
        };
        let in_copy = partitions(target, name).await?;
        if in_copy <= topic.partitions {
            return Ok(());
        }
        let continuation = continuation_of(target, name).await?;
        // The source may have got more partitions since it was listed.
        for partition in partitions(source, &topic.name).await?..in_copy {
            let log = readable_offsets(target, name, partition, Isolation::ReadUncommitted).await?;
            if continuation.map(partition).stage != FOLLOWING {
                self.add_one_sided(name, partition, log, Cause::BeforeBreak);
            } else if let Some(offset) = first_record_in(target, name, partition, log).await? {
                self.add_difference(name, Some(partition), Some(offset), "the source has no such partition");
            }
        }
        Ok(())
    }
}
