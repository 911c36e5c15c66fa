//! Fetches the partitions of a consumer, with one request in flight per broker. The next fetch runs while the caller
//! processes the previous one.

use std::{
    collections::{BTreeMap, VecDeque},
    future::pending,
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::sleep;

use super::{OffsetReset, membership::StartOffset};
use crate::{
    Client, ClientError, FetchLimits, Fetched, KafkaError, ReadError,
    error::Subject,
    reader::{FetchPosition, fetch_from},
};

/// The assigned partitions and their positions.
#[derive(Debug)]
pub(super) struct Fetcher {
    client: Client,
    limits: FetchLimits,
    reset: OffsetReset,
    /// A partition moves to the end of the list when it has returned records, for fairness.
    partitions: Vec<Progress>,
    requested: FuturesUnordered<BoxFuture<'static, Vec<PartitionFetch>>>,
    ready: VecDeque<PartitionFetch>,
    /// Records that the user has put back. They are returned before any others.
    unread: Option<Fetched>,
}

#[derive(Debug)]
struct Progress {
    topic: String,
    partition: i32,
    /// `None` if the group has no committed offset.
    committed: Option<i64>,
    /// The offset after the last returned record.
    position: i64,
    /// A fetch is in flight, or its records are buffered.
    busy: bool,
    /// The number of consecutive failures.
    failures: u32,
}

/// The result of a fetch for one partition.
#[derive(Debug)]
struct PartitionFetch {
    topic: String,
    partition: i32,
    /// The fetch offset.
    offset: i64,
    /// `None` if the partition only waited and can be fetched again.
    fetched: Option<Result<Fetched, ReadError>>,
}

impl Fetcher {
    pub(super) fn new(client: Client, limits: FetchLimits, reset: OffsetReset) -> Self {
        let (partitions, requested, ready) = (Vec::new(), FuturesUnordered::new(), VecDeque::new());
        Self { client, limits, reset, partitions, requested, ready, unread: None }
    }

    /// Replaces the assignment and discards buffered records.
    pub(super) fn assign(&mut self, places: &[StartOffset]) {
        self.discard_fetches();
        let progress = |place: &StartOffset| Progress {
            topic: place.topic.clone(),
            partition: place.partition,
            committed: Some(place.offset).filter(|_| place.committed),
            position: place.offset,
            busy: false,
            failures: 0,
        };
        self.partitions = places.iter().map(progress).collect();
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, i32)> {
        self.partitions.iter().map(|one| (one.topic.as_str(), one.partition))
    }

    /// Returns the positions that are not committed.
    pub(super) fn uncommitted(&self) -> Vec<(String, i32, i64)> {
        let uncommitted = self.partitions.iter().filter(|one| one.committed != Some(one.position));
        uncommitted.map(|one| (one.topic.clone(), one.partition, one.position)).collect()
    }

    pub(super) fn committed(&mut self, topic: &str, partition: i32, offset: i64) {
        if let Some(progress) = self.find(topic, partition) {
            progress.committed = Some(offset);
        }
    }

    /// Moves the position of a partition, if it is assigned.
    pub(super) fn seek(&mut self, topic: &str, partition: i32, offset: i64) {
        if let Some(progress) = self.find(topic, partition) {
            progress.position = offset;
            // A fetch that waits at the old position would delay the first fetch at the new one.
            self.discard_fetches();
        }
    }

    /// Moves the position back to `offset`, and keeps the records from there on for the next call of `next`.
    pub(super) fn put_back(&mut self, mut fetched: Fetched, offset: i64) {
        fetched.skip_to(offset);
        if let Some(progress) = self.find(&fetched.topic, fetched.partition) {
            progress.position = fetched.offset;
            self.unread = Some(fetched).filter(|fetched| !fetched.batches().is_empty());
        }
    }

    pub(super) fn switch_client(&mut self, client: Client) {
        self.client = client;
        self.discard_fetches();
    }

    /// Cancels the fetches in flight and drops the records that were not returned yet. Positions do not change.
    fn discard_fetches(&mut self) {
        self.requested.clear();
        self.ready.clear();
        self.unread = None;
        self.partitions.iter_mut().for_each(|progress| progress.busy = false);
    }

    /// Returns the next records of any partition, and never resolves without partitions. The future is cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Fetched, ReadError> {
        if let Some(fetched) = self.unread.take()
            && let Some(progress) = self.find(&fetched.topic, fetched.partition)
        {
            progress.position = fetched.next_offset;
            return Ok(fetched);
        }
        loop {
            if let Some(response) = self.ready.pop_front() {
                let Some(fetched) = self.take(response) else { continue };
                if self.ready.is_empty() {
                    // Prefetch while the caller processes these records.
                    self.ask();
                    if let Some(Some(responses)) = self.requested.next().now_or_never() {
                        self.ready.extend(responses);
                    }
                }
                return fetched;
            }
            self.ask();
            match self.requested.next().await {
                Some(responses) => self.ready.extend(responses),
                None => pending().await,
            }
        }
    }

    /// Applies a fetch result. Returns `None` if there is nothing to return to the caller.
    fn take(&mut self, response: PartitionFetch) -> Option<Result<Fetched, ReadError>> {
        let (client, reset) = (self.client.clone(), self.reset);
        let progress = self.find(&response.topic, response.partition)?;
        progress.busy = false;
        // A seek during the fetch makes the result obsolete.
        let fetched = response.fetched.filter(|_| progress.position == response.offset)?;
        match fetched {
            Ok(fetched) => {
                (progress.position, progress.failures) = (fetched.next_offset, 0);
                if fetched.batches().is_empty() {
                    return None;
                }
                self.partitions.sort_by_key(|one| one.partition == response.partition && one.topic == response.topic);
                Some(Ok(fetched))
            }
            Err(ReadError::OffsetOutOfRange { offset, earliest, latest, .. }) if reset != OffsetReset::None => {
                progress.position = match reset {
                    OffsetReset::Latest => latest,
                    // Use the nearest valid offset.
                    OffsetReset::Timestamp(_) if offset > latest => latest,
                    _ => earliest,
                };
                let (topic, partition, to) = (&response.topic, response.partition, progress.position);
                tracing::warn!(topic, partition, offset, to, "the offset is outside of the log");
                None
            }
            Err(ReadError::Client(error)) if passes(&error) => {
                progress.failures += 1;
                progress.busy = true;
                tracing::debug!(%error, failures = progress.failures, "a fetch failed; retrying");
                let pause = client.cluster().retry().pause(progress.failures);
                client.cluster().invalidate(&response.topic);
                let emptied = PartitionFetch { fetched: None, ..response };
                self.requested.push(sleep(pause).map(|()| vec![emptied]).boxed());
                None
            }
            Err(error) => Some(Err(error)),
        }
    }

    /// Starts fetches for the idle partitions, and looks up the leaders that are not known.
    fn ask(&mut self) {
        let cluster = self.client.cluster();
        let (mut by_leader, mut unknown) =
            (BTreeMap::<i32, Vec<FetchPosition>>::new(), BTreeMap::<&str, Vec<(i32, i64)>>::new());
        for one in self.partitions.iter_mut().filter(|one| !one.busy) {
            one.busy = true;
            let metadata = cluster.cached(&one.topic);
            let leader = metadata.as_ref().and_then(|topic| topic.partition(one.partition)?.leader);
            match metadata.zip(leader) {
                Some((topic, leader)) => {
                    let place = FetchPosition { topic, partition: one.partition, offset: one.position };
                    by_leader.entry(leader).or_default().push(place);
                }
                None => unknown.entry(&one.topic).or_default().push((one.partition, one.position)),
            }
        }
        for (leader, places) in by_leader {
            self.requested.push(fetch(self.client.clone(), leader, places, self.limits.clone()).boxed());
        }
        for (topic, places) in unknown {
            self.requested.push(refresh_leaders(self.client.clone(), topic.to_owned(), places).boxed());
        }
    }

    fn find(&mut self, topic: &str, partition: i32) -> Option<&mut Progress> {
        self.partitions.iter_mut().find(|one| one.partition == partition && one.topic == topic)
    }
}

/// Whether a retry may succeed. A deleted topic may be created again or removed from the assignment.
fn passes(error: &ClientError) -> bool {
    error.retryable() || error.kafka_error().is_some_and(KafkaError::metadata_stale)
}

async fn fetch(client: Client, leader: i32, places: Vec<FetchPosition>, limits: FetchLimits) -> Vec<PartitionFetch> {
    let fetched = match fetch_from(client.cluster(), leader, &places, &limits, limits.bytes_max).await {
        Ok(fetched) => fetched,
        Err(error) => places.iter().map(|_| Err(error.clone().into())).collect(),
    };
    let response = |(place, fetched): (FetchPosition, _)| {
        let FetchPosition { topic, partition, offset } = place;
        PartitionFetch { topic: topic.name.clone(), partition, offset, fetched: Some(fetched) }
    };
    places.into_iter().zip(fetched).map(response).collect()
}

/// Refreshes the leaders of a topic.
async fn refresh_leaders(client: Client, topic: String, places: Vec<(i32, i64)>) -> Vec<PartitionFetch> {
    let found = client.topic(&topic).await;
    let response = |(partition, offset)| {
        let error = match &found {
            Ok(found) if found.partition(partition).is_some_and(|found| found.leader.is_some()) => None,
            Ok(_) => {
                let subject = Subject::Partition(topic.clone(), partition);
                Some(ClientError::kafka(subject, KafkaError::new(KafkaError::LEADER_NOT_AVAILABLE)))
            }
            Err(error) => Some(error.clone()),
        };
        PartitionFetch { topic: topic.clone(), partition, offset, fetched: error.map(|error| Err(error.into())) }
    };
    places.into_iter().map(response).collect()
}

#[cfg(test)]
mod tests {
    use tidemark_record::BatchBuilder;

    use super::*;
    use crate::fake_broker::{FakeCluster, TOPIC};

    /// Returns where a consumer at `offset` continues in a log with the records 3 and 4.
    async fn continues(reset: OffsetReset, offset: i64) -> i64 {
        let cluster = FakeCluster::new();
        for offset in [3, 4] {
            let mut builder = BatchBuilder::new().base_offset(offset);
            builder.append_plain(1000, None, Some(b"value"));
            cluster.state().log.push(builder.build().unwrap());
        }
        (cluster.state().log_start, cluster.state().next_offset) = (3, 5);
        let client = Client::connect(cluster.config()).await.unwrap();
        let mut fetcher = Fetcher::new(client, FetchLimits::default(), reset);
        fetcher.assign(&[StartOffset { topic: TOPIC.to_owned(), partition: 0, offset, committed: true }]);
        while fetcher.partitions[0].position == offset {
            fetcher.ask();
            let responses = fetcher.requested.next().await.unwrap();
            responses.into_iter().for_each(|response| drop(fetcher.take(response)));
        }
        fetcher.partitions[0].position
    }

    #[tokio::test]
    async fn an_offset_out_of_range_follows_the_reset_policy() {
        // Offset 9 stands for a topic that was created again with fewer records.
        for (reset, below, above) in
            [(OffsetReset::Earliest, 3, 3), (OffsetReset::Latest, 5, 5), (OffsetReset::Timestamp(0), 3, 5)]
        {
            assert_eq!((continues(reset, 1).await, continues(reset, 9).await), (below, above), "{reset:?}");
        }
    }
}
