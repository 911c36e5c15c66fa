//! Compares all selected topics with their copies, up to the copied end of each partition.

use tidemark_client::{Client, ClientError, Isolation, KafkaError, ReadError, admin::MirrorState};

use super::digests::PartitionPair;
use crate::{
    Progress,
    copy_names::CopyNames,
    history::Gap,
    lookup::{describe_topic, find_topic, readable_offsets},
    permission::{PermissionContext, Side},
    relay::verify::RelayedCopies,
    selection::Selection,
    settings::TopicSettings,
    status::status,
    store::StoreError,
    system,
};

/// Retention may delete the range that is being compared. The partition is then compared again, this often at most.
const ATTEMPTS_MAX: u32 = 5;

/// The first place where a copy differs from its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The copy.
    pub topic: String,
    /// The partition, or `None` if the difference concerns the whole topic.
    pub partition: Option<i32>,
    /// The offset, or `None` if the difference concerns the whole partition.
    pub offset: Option<i64>,
    /// What is different.
    pub what: String,
}

/// The result of a comparison.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VerifyReport {
    /// The number of topics that were compared.
    pub topics: usize,
    /// The number of partitions that were compared.
    pub partitions: usize,
    /// The number of offsets that both sides have.
    pub offsets: i64,
    /// The number of offsets that are not copied yet.
    pub to_come: i64,
    /// The first difference of each partition that has one.
    pub differences: Vec<Difference>,
    /// The offsets that the source deleted before they were copied, by copy and partition. These are not differences.
    pub gaps: Vec<(String, i32, Gap)>,
}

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

/// Compares all topics of a selection with their copies.
///
/// # Errors
/// The sides cannot be compared.
pub async fn verify(
    source: &Client,
    target: &Client,
    selection: &Selection,
    progress: Progress<'_>,
) -> Result<VerifyReport, VerifyError> {
    let mut topics = source.admin().list_topics().await?;
    topics.retain(|topic| !topic.internal && selection.contains(&topic.name));
    if topics.is_empty() {
        return Err(VerifyError::NoTopic);
    }
    let names = CopyNames::read(target).await?;
    let copies: Vec<String> = topics.iter().map(|topic| names.copy_of(selection, &topic.name)).collect();
    let mut verified = VerifyReport { topics: topics.len(), ..VerifyReport::default() };
    let relayed = RelayedCopies::read(source, target, progress).await?;
    for (topic, name) in topics.iter().zip(&copies) {
        if relayed.compare(&topic.name, name, &mut verified).await? {
            continue;
        }
        let mut before = verified.clone();
        verified.compare_topic((source, &topic.name), (target, name), progress).await?;
        // Relay mode may have started on the topic meanwhile. Its batches differ although the records are equal.
        if verified.differences.len() > before.differences.len()
            && RelayedCopies::read(source, target, progress).await?.compare(&topic.name, name, &mut before).await?
        {
            verified = before;
        }
    }
    let statuses = status(target, &copies.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    for status in statuses {
        status.gaps.into_iter().for_each(|(partition, gap)| verified.add_gap(&status.copy.topic, partition, gap));
    }
    verified.gaps.sort_by_key(|(topic, partition, gap)| (topic.clone(), *partition, gap.from));
    Ok(verified)
}

impl VerifyReport {
    async fn compare_topic(
        &mut self,
        (source, name): (&Client, &str),
        (target, copy_name): (&Client, &str),
        progress: Progress<'_>,
    ) -> Result<(), VerifyError> {
        let topic = describe_topic(source, name).await?;
        let Some(copy) = find_topic(target, copy_name).await.requires(Side::Target, "Read", copy_name)? else {
            self.add_difference(copy_name, None, None, "the target has no such topic");
            return Ok(());
        };
        let is_compacted = TopicSettings::read(source, Side::Source, name).await?.is_compacted
            || TopicSettings::read(target, Side::Target, copy_name).await?.is_compacted;
        let is_promoted = match target.admin().describe_mirrors(&[copy_name]).await {
            Err(ClientError::UnsupportedVersion { .. }) => false,
            copies => copies?.iter().any(|copy| matches!(copy.state, MirrorState::Promoting | MirrorState::Writable)),
        };
        for partition in 0..topic.partitions.len() as i32 {
            if copy.partition(partition).is_none() {
                self.add_difference(copy_name, Some(partition), None, "the copy has no such partition");
                continue;
            }
            let (source, copy) = ((source, &topic), (target, &copy));
            self.compare_partition(PartitionPair { source, copy, partition, is_compacted, progress }, is_promoted)
                .await?;
        }
        Ok(())
    }

    async fn compare_partition(&mut self, pair: PartitionPair<'_>, is_promoted: bool) -> Result<(), VerifyError> {
        let (name, copy_name, partition) = (&pair.source.1.name, &pair.copy.1.name, pair.partition);
        let of_source = || readable_offsets(pair.source.0, name, partition, Isolation::ReadUncommitted);
        let of_copy = |isolation| readable_offsets(pair.copy.0, copy_name, partition, isolation);
        for _ in 0..ATTEMPTS_MAX {
            // In this order, records that arrive or expire meanwhile look neither like a gap nor like a longer copy.
            let earlier_start = of_source().await?.start;
            let (copy, source) = (of_copy(Isolation::ReadUncommitted).await?, of_source().await?);
            let mut common = source.start.max(copy.start)..source.end.min(copy.end);
            if pair.is_compacted {
                // The latest record of a key is decided only once its transaction has ended.
                common.end = common.end.min(of_copy(Isolation::ReadCommitted).await?.end);
            }
            let finding = match pair.compare(common.clone()).await {
                Err(error) if error.kafka_error().is_some_and(|one| one.code == KafkaError::OFFSET_OUT_OF_RANGE) => {
                    continue;
                }
                finding => finding?,
            };
            self.partitions += 1;
            self.offsets += (common.end - common.start).max(0);
            self.to_come += (source.end - copy.end.max(source.start)).max(0);
            if earlier_start > copy.end {
                self.add_gap(
                    copy_name,
                    partition,
                    Gap { from: copy.end, to: earlier_start, found_ms: system::wall_ms() },
                );
            }
            let is_longer = copy.end > source.end && !is_promoted;
            let longer = is_longer.then(|| (source.end, "the source ends here, but the copy continues".to_owned()));
            if let Some((offset, what)) = finding.or(longer) {
                self.add_difference(copy_name, Some(partition), Some(offset), &what);
            }
            return Ok(());
        }
        Err(VerifyError::Moving { topic: name.clone(), partition })
    }

    fn add_difference(&mut self, topic: &str, partition: Option<i32>, offset: Option<i64>, what: &str) {
        self.differences.push(Difference { topic: topic.to_owned(), partition, offset, what: what.to_owned() });
    }

    /// Adds a gap. One that both the comparison and the mirror have found is listed once.
    fn add_gap(&mut self, topic: &str, partition: i32, gap: Gap) {
        let mut of_partition = self.gaps.iter_mut().filter(|known| known.0 == topic && known.1 == partition);
        match of_partition.find(|(.., known)| known.from < gap.to && gap.from < known.to) {
            Some((.., known)) => (known.from, known.to) = (known.from.min(gap.from), known.to.max(gap.to)),
            None => self.gaps.push((topic.to_owned(), partition, gap)),
        }
    }
}
