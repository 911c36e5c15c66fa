//! Sends one request for a [`BatchReader`](super::BatchReader), and finds out what the response means for each
//! partition. That may take further requests.

use std::{ops::Range, time::Duration};

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use tokio::time::{Instant, sleep_until};

use super::{BatchEvent, gaps};
use crate::{
    Client, ClientError, FetchLimits, Fetched, KafkaError, MissCause, Missed, Position, ReadError,
    admin::{OffsetSpec, list_offsets},
    cluster::{Creation, TopicMetadata},
    error::Subject,
    reader::{FetchPosition, fetch::fetch_data},
};

/// The minimum duration of a waiting fetch that returns nothing, in case a broker does not wait.
const EMPTY_WAIT_MIN: Duration = Duration::from_millis(100);

/// The events of one partition, each with the position after it. Without any, the partition is fetched again.
pub(super) type Events = Vec<(Option<BatchEvent>, Position)>;
/// The result of a request for one partition.
pub(in crate::reader) type Outcome = Result<Events, ReadError>;

/// What a response says about a partition.
pub(super) enum Answer {
    Batches(Fetched),
    OutOfRange,
    Settled(Outcome),
}

pub(super) fn is_other_topic(topic: &TopicMetadata, position: Position) -> bool {
    position.topic_id.is_some() && topic.id.is_some() && position.topic_id != topic.id
}

/// Refreshes a topic's metadata, which also shows whether the topic was created again.
pub(super) async fn find_leaders(client: Client, name: String, places: Vec<(i32, Position)>) -> Vec<Outcome> {
    let cached = client.cluster().cached(&name);
    if cached.is_some_and(|topic| places.iter().any(|(_, position)| is_other_topic(&topic, *position))) {
        client.cluster().invalidate(&name);
    }
    let topic = client.topic(&name).await;
    let outcome = |(partition, position): (i32, Position)| {
        let topic = topic.as_ref().map_err(Clone::clone)?;
        if is_other_topic(topic, position) {
            let missed = Missed::new(&name, partition, position.offset..position.offset, MissCause::Recreated);
            return Ok(vec![(Some(BatchEvent::Missed(missed)), Position { topic_id: topic.id, ..Position::at(0) })]);
        }
        let code = match topic.partition(partition) {
            Some(found) if found.leader.is_some() => return Ok(Vec::new()),
            Some(_) => KafkaError::LEADER_NOT_AVAILABLE,
            None => KafkaError::UNKNOWN_TOPIC_OR_PARTITION,
        };
        Err(ClientError::kafka(Subject::Partition(name.clone(), partition), KafkaError::new(code)).into())
    };
    places.into_iter().map(outcome).collect()
}

/// Fetches distinct partitions from their leader, and returns one outcome for each, in order.
pub(super) async fn fetch(
    client: Client,
    leader: i32,
    places: Vec<FetchPosition>,
    limits: FetchLimits,
    partition_bytes_max: i32,
) -> Vec<Outcome> {
    let earliest_end = Instant::now() + EMPTY_WAIT_MIN.min(limits.wait_max);
    let data = match fetch_data(client.cluster(), leader, &places, &limits, (partition_bytes_max, true)).await {
        Ok(data) => data,
        Err(error) => return vec![Err(error.into()); places.len()],
    };
    let filled = data.iter().flatten().filter(|data| data.records.as_ref().is_some_and(|all| !all.is_empty())).count();
    let mut answers = Vec::with_capacity(places.len());
    for (place, data) in places.iter().zip(data) {
        answers.push(answer(place, data, &limits, filled > 1).unwrap_or_else(|error| Answer::Settled(Err(error))));
    }
    if answers.iter().any(|answer| matches!(answer, Answer::OutOfRange)) {
        Box::pin(explain_out_of_range(&client, &places, &mut answers, &limits)).await;
    }
    let is_idle = |answer: &Answer| matches!(answer, Answer::Batches(fetched) if fetched.is_empty());
    if !limits.wait_max.is_zero() && answers.iter().all(is_idle) {
        sleep_until(earliest_end).await;
    }
    Box::pin(gaps::resolve(&client, leader, &places, answers, &limits, filled == 0)).await
}

fn answer(
    place: &FetchPosition,
    data: Option<PartitionData>,
    limits: &FetchLimits,
    is_shared: bool,
) -> Result<Answer, ReadError> {
    let mut data = data.ok_or_else(|| place.left_out())?;
    match KafkaError::from_code(data.error_code) {
        Some(error) if error.code == KafkaError::OFFSET_OUT_OF_RANGE => return Ok(Answer::OutOfRange),
        Some(error) => return Err(ClientError::kafka(place.subject(), error).into()),
        None => {}
    }
    let (epoch, end) = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
    if end >= 0 {
        // As in Kafka's consumer, an epoch that the log lacks means nothing unless the older one ends too early.
        let events = match end < place.offset {
            true => place.missed(end..place.offset, MissCause::Truncated, place.position(end, Some(epoch))),
            false => place.without_epoch(),
        };
        return Ok(Answer::Settled(Ok(events)));
    }
    if is_shared {
        // A slice would keep the batches of all other partitions in memory.
        data.records = data.records.map(|records| Bytes::copy_from_slice(&records));
    }
    place.read(data, limits).map(Answer::Batches)
}

/// Looks up the bounds of the partitions whose offsets are out of range, with one request for all.
async fn explain_out_of_range(client: &Client, places: &[FetchPosition], answers: &mut [Answer], limits: &FetchLimits) {
    let mut open: Vec<_> = places.iter().zip(answers).filter(|(_, it)| matches!(it, Answer::OutOfRange)).collect();
    let requested = open.iter().flat_map(|(place, _)| {
        [OffsetSpec::Earliest, OffsetSpec::Latest].map(|spec| (place.topic.name.as_str(), place.partition, spec))
    });
    let listed = list_offsets(client.cluster(), &requested.collect::<Vec<_>>(), limits.isolation).await;
    let mut offsets = listed.into_iter().map(|(.., listed)| listed.map(|listed| listed.offset.unwrap_or(0)));
    let mut current = None;
    for (place, answer) in &mut open {
        // ListOffsets goes by name, so the bounds may be those of a new topic.
        let name = &place.topic.name;
        let topic = match current.take() {
            Some((known, topic)) if known == name => topic,
            _ => client.cluster().fetch_topic(name, Creation::Never).await,
        };
        let bounds = offsets.next().zip(offsets.next());
        **answer = Answer::Settled(match (&topic, bounds) {
            (Err(error), _) => Err(error.clone().into()),
            (Ok(topic), Some(bounds)) if topic.id == place.topic.id => place.out_of_range_outcome(topic, bounds),
            _ => Ok(Vec::new()),
        });
        current = Some((name, topic));
    }
}

impl FetchPosition {
    pub(super) fn position(&self, offset: i64, leader_epoch: Option<i32>) -> Position {
        Position { topic_id: self.topic.id, offset, leader_epoch: leader_epoch.filter(|epoch| *epoch >= 0) }
    }

    pub(super) fn missed(&self, offsets: Range<i64>, cause: MissCause, next: Position) -> Events {
        vec![(Some(BatchEvent::Missed(Missed::new(&self.topic.name, self.partition, offsets, cause))), next)]
    }

    /// Drops a leader epoch that the broker cannot check.
    fn without_epoch(&self) -> Events {
        vec![(None, self.position(self.offset, None))]
    }

    fn out_of_range_outcome(
        &self,
        current: &TopicMetadata,
        (earliest, latest): (Result<i64, ClientError>, Result<i64, ClientError>),
    ) -> Outcome {
        let (earliest, latest, offset) = (earliest?, latest?, self.offset);
        let leader_epoch = current.partition(self.partition).map_or(-1, |partition| partition.leader_epoch);
        let start = self.position(earliest, None);
        match self.epoch {
            _ if offset < earliest => {
                let missed = Missed::new(&self.topic.name, self.partition, offset..earliest, MissCause::Deleted);
                Ok(vec![(Some(BatchEvent::Missed(Missed { latest: Some(latest), ..missed })), start)])
            }
            // The log is from before that epoch, and nothing tells how much of it the reader has seen.
            Some(epoch) if (0..epoch).contains(&leader_epoch) && offset > earliest => {
                Ok(self.missed(earliest..offset, MissCause::Truncated, start))
            }
            Some(_) => Ok(self.without_epoch()),
            None => {
                let (topic, partition) = (self.topic.name.clone(), self.partition);
                Err(ReadError::OffsetOutOfRange { topic, partition, offset, earliest, latest })
            }
        }
    }
}
