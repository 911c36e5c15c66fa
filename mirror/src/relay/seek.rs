//! Moves the position of a relayed copy, to copy records again, to skip records, or to continue a stopped copy.

use tidemark_client::{BatchProducer, Client, Isolation, ProducerConfig};

use super::{position::Position, state::State};
use crate::{FlowError, lookup::readable_offsets};

/// A source offset at which copying continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SeekOffset {
    /// The start of the log.
    Earliest,
    /// The end of the log.
    Latest,
    /// This offset.
    At(i64),
}

/// Sets the position of one or all partitions of a copy, and returns each partition with its new source offset. A
/// running mirror is fenced, and continues after its takeover time.
///
/// # Errors
/// The topic is not a relayed copy, the offset is outside the source's log, or a request failed.
pub async fn seek(
    source: &Client,
    target: &Client,
    copy: &str,
    partition: Option<i32>,
    offset: SeekOffset,
) -> Result<Vec<(i32, i64)>, FlowError> {
    let cluster = source.admin().describe_cluster().await?.cluster_id;
    let mut states = State::read_all(target).await?;
    states.retain(|(_, state)| !state.positions_of(copy).is_empty());
    if states.len() > 1 {
        states.retain(|(_, state)| state.positions_of(copy).iter().any(|(_, at)| at.source_cluster == cluster));
    }
    let [(state_topic, state)] = states.as_slice() else {
        return Err(FlowError::Conflict(format!(
            "topic {copy} is not copied from this source by exactly one flow in relay mode; see `tidemark mirror status`"
        )));
    };
    let metadata = target.topic(copy).await?;
    let mut change = State::default();
    for (index, old) in state.positions_of(copy) {
        if partition.is_some_and(|partition| partition != index) {
            continue;
        }
        let topic = source.topic(&old.source_topic).await?;
        if topic.partition(index).is_none() {
            // The source topic was created again with fewer partitions.
            change.positions.insert(
                (copy.to_owned(), index),
                Position::new(&cluster, &topic, &metadata, 0, source.environment().now_ms()),
            );
            continue;
        }
        let log = readable_offsets(source, &topic.name, index, Isolation::ReadCommitted).await?;
        let next_offset = match offset {
            SeekOffset::Earliest => log.start,
            SeekOffset::Latest => log.end,
            SeekOffset::At(offset) if (log.start..=log.end).contains(&offset) => offset,
            SeekOffset::At(offset) => {
                let (name, start, end) = (&topic.name, log.start, log.end);
                return Err(FlowError::Conflict(format!(
                    "offset {offset} is outside {name}-{index}; choose one from {start} to {end}"
                )));
            }
        };
        change.positions.insert(
            (copy.to_owned(), index),
            Position::new(&cluster, &topic, &metadata, next_offset, source.environment().now_ms()),
        );
    }
    if let Some(partition) = partition.filter(|_| change.positions.is_empty()) {
        return Err(FlowError::Conflict(format!("the copy {copy} has no mirrored partition {partition}")));
    }
    let config = ProducerConfig { transactional_id: Some(state_topic.clone()), ..ProducerConfig::default() };
    change.commit(&mut BatchProducer::open(target, &config).await?, state_topic).await?;
    Ok(change.positions.iter().map(|((_, index), position)| (*index, position.next_offset)).collect())
}
