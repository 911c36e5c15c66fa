//! Reads the partitions of a consumer, and applies its reset policy. The next fetch runs while the caller processes the
//! previous one.

use std::collections::{BTreeMap, HashMap, VecDeque};

use uuid::Uuid;

use super::{ConsumerEvent, OffsetReset, membership::StartOffset};
use crate::{
    BatchEvent, BatchReader, Client, ClientError, FetchLimits, Fetched, KafkaError, MissCause, Missed, Position,
    ReadError, error::Subject, reader::is_temporary,
};

/// The assigned partitions and their positions.
#[derive(Debug)]
pub(super) struct Fetcher {
    reader: BatchReader,
    reset: OffsetReset,
    partitions: BTreeMap<(String, i32), Progress>,
    /// Reports that are returned before any records.
    missed: VecDeque<Missed>,
    /// Reports that the user has taken, but has not passed on yet.
    pub(super) held: Vec<Missed>,
    /// Records that the user has put back. They are returned before any others.
    unread: Option<Fetched>,
    /// The topics whose records were read in any assignment, by name.
    topic_ids: HashMap<String, Uuid>,
}

#[derive(Debug)]
struct Progress {
    /// `None` if the group has no committed offset.
    committed: Option<i64>,
    /// The position after the last event that was returned.
    position: Position,
    /// The end of the log at the last fetch.
    end: i64,
}

impl Fetcher {
    pub(super) fn new(client: Client, limits: FetchLimits, reset: OffsetReset) -> Self {
        let (reader, partitions, missed) = (BatchReader::new(client, limits), BTreeMap::new(), VecDeque::new());
        Self { reader, reset, partitions, missed, held: Vec::new(), unread: None, topic_ids: HashMap::new() }
    }

    /// Replaces the assignment and discards buffered records.
    pub(super) fn assign(&mut self, places: &[StartOffset]) {
        self.reader.retain(|_, _| false);
        self.partitions.clear();
        self.add(places);
    }

    /// Extends the assignment. The other partitions keep their positions.
    pub(super) fn add(&mut self, places: &[StartOffset]) {
        for StartOffset { topic, partition, offset, committed, skipped_from } in places {
            // The offsets of a group are deleted with their topic, so a missing one may belong to a new topic.
            let topic_id = self.topic_ids.get(topic).copied().filter(|_| !committed);
            let (committed, position) = (committed.then_some(*offset), Position { topic_id, ..Position::at(*offset) });
            self.partitions.insert((topic.clone(), *partition), Progress { committed, position, end: *offset });
            let skipped = skipped_from.map(|from| Missed::new(topic, *partition, from..*offset, MissCause::Reset));
            self.missed.extend(skipped);
        }
        self.discard_fetches();
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, i32)> {
        self.partitions.keys().map(|(topic, partition)| (topic.as_str(), *partition))
    }

    /// Returns the positions that are not committed.
    pub(super) fn uncommitted(&self) -> Vec<(String, i32, i64)> {
        let uncommitted = self.partitions.iter().filter_map(|((topic, partition), progress)| {
            let offset = self.before_waiting_report(topic, *partition, progress.position.offset);
            (progress.committed != Some(offset)).then(|| (topic.clone(), *partition, offset))
        });
        uncommitted.collect()
    }

    /// Returns `offset`, or the start of the missed records before it if their report has not arrived yet. A commit must
    /// not pass them, or the consumer that continues after a crash would not report them either.
    fn before_waiting_report(&self, topic: &str, partition: i32, offset: i64) -> i64 {
        let is_found_again =
            |missed: &&Missed| matches!(missed.cause, MissCause::Gap | MissCause::Deleted) || missed.latest.is_some();
        let ends_here =
            |missed: &&Missed| (&*missed.topic, missed.partition, missed.offsets.end) == (topic, partition, offset);
        let held = self.held.iter().filter(|missed| (&*missed.topic, missed.partition) == (topic, partition));
        let waiting = self.missed.iter().filter(ends_here).chain(held).filter(is_found_again);
        waiting.map(|missed| missed.offsets.start).fold(offset, i64::min)
    }

    pub(super) fn committed(&mut self, topic: &str, partition: i32, offset: i64) {
        if let Some(progress) = self.find(topic, partition) {
            progress.committed = Some(offset);
        }
    }

    /// Moves the position of a partition, if it is assigned.
    pub(super) fn seek(&mut self, topic: &str, partition: i32, offset: i64) {
        if let Some(progress) = self.find(topic, partition) {
            progress.position = Position::at(offset);
            // A fetch that waits at the old position would delay the first fetch at the new one.
            self.discard_fetches();
        }
    }

    /// Moves the position back to `offset`, and keeps the records from there on for the next call of `next`.
    pub(super) fn put_back(&mut self, mut fetched: Fetched, offset: i64) {
        fetched.skip_to(offset);
        let is_displacing = self.unread.is_some();
        let Some(progress) = self.find(&fetched.topic, fetched.partition) else { return };
        let is_latest = std::mem::replace(&mut progress.position.offset, fetched.offset) == fetched.next_offset;
        if is_latest && !is_displacing {
            self.unread = Some(fetched);
        } else {
            self.discard_fetches();
        }
    }

    /// Makes a report the next event again.
    pub(super) fn put_back_missed(&mut self, missed: Missed) {
        self.missed.push_front(missed);
    }

    pub(super) fn switch_client(&mut self, client: Client) {
        self.reader.switch_client(client);
        self.discard_fetches();
    }

    /// Cancels the fetches in flight and drops the records that were not returned yet. Positions do not change.
    fn discard_fetches(&mut self) {
        self.reader.cancel();
        self.unread = None;
        for ((topic, partition), progress) in &self.partitions {
            self.reader.seek(topic, *partition, progress.position);
        }
    }

    /// Returns the next event of any partition, and never resolves without partitions. The future is cancel-safe.
    pub(super) async fn next(&mut self) -> Result<ConsumerEvent, ReadError> {
        if let Some(missed) = self.missed.pop_front() {
            return Ok(ConsumerEvent::Missed(missed));
        }
        loop {
            let event = match self.unread.take() {
                Some(fetched) => BatchEvent::Batches(fetched),
                None => self.reader.next().await,
            };
            if let Some(event) = self.apply(event)? {
                self.reader.prefetch();
                return Ok(event);
            }
        }
    }

    /// Moves a partition past an event. Returns `None` if there is nothing to tell the caller.
    fn apply(&mut self, event: BatchEvent) -> Result<Option<ConsumerEvent>, ReadError> {
        let (topic, partition) = (event.topic().to_owned(), event.partition());
        let progress = self.partitions.get_mut(&(topic.clone(), partition));
        let Some((progress, mut next)) = progress.zip(self.reader.position(&topic, partition)) else { return Ok(None) };
        let offset = progress.position.offset;
        let told = match event {
            BatchEvent::Batches(fetched) => {
                progress.end = fetched.high_watermark;
                (!fetched.batches().is_empty()).then_some(ConsumerEvent::Records(fetched))
            }
            BatchEvent::Missed(missed) if self.reset == OffsetReset::None => {
                self.reader.seek(&topic, partition, progress.position);
                return Err(refusal(&missed, offset, progress.end));
            }
            BatchEvent::Missed(mut missed) => {
                if let Some(latest) = missed.latest.filter(|_| self.reset == OffsetReset::Latest) {
                    next.offset = next.offset.max(latest);
                    (missed.offsets.end, missed.cause) = (next.offset, MissCause::Reset);
                    self.reader.seek(&topic, partition, next);
                }
                // Every partition notices a new topic, and one report is enough.
                let is_known =
                    missed.cause == MissCause::Recreated && self.topic_ids.get(&topic) == next.topic_id.as_ref();
                (!is_known).then_some(ConsumerEvent::Missed(missed))
            }
            BatchEvent::Failed { error: ReadError::OffsetOutOfRange { earliest, latest, .. }, .. }
                if self.reset != OffsetReset::None =>
            {
                next.offset = if self.reset == OffsetReset::Earliest { earliest } else { latest };
                self.reader.seek(&topic, partition, next);
                let lost = latest.min(offset)..offset;
                Some(ConsumerEvent::Missed(Missed::new(&topic, partition, lost, MissCause::Truncated)))
            }
            // A deleted topic may be created again or removed from the assignment.
            BatchEvent::Failed { error, .. } if is_temporary(&error) => return Ok(None),
            BatchEvent::Failed { error, .. } => return Err(error),
        };
        progress.position = next;
        self.topic_ids.extend(next.topic_id.map(|id| (topic, id)));
        Ok(told)
    }

    fn find(&mut self, topic: &str, partition: i32) -> Option<&mut Progress> {
        self.partitions.get_mut(&(topic.to_owned(), partition))
    }
}

/// Returns the error with which a consumer without a reset policy stays at `offset`. `end` is the last known end.
fn refusal(missed: &Missed, offset: i64, end: i64) -> ReadError {
    let Missed { topic, partition, offsets, .. } = missed.clone();
    let (earliest, latest) = match missed.cause {
        MissCause::Recreated => {
            let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_ID).with_message(Some(missed.to_string()));
            return ClientError::kafka(Subject::Partition(topic, partition), error).into_permanent().into();
        }
        MissCause::Truncated => (offsets.start, offsets.start),
        _ => (offsets.end, missed.latest.unwrap_or(end.max(offsets.end))),
    };
    ReadError::OffsetOutOfRange { topic, partition, offset, earliest, latest }
}

#[cfg(test)]
mod tests {
    use tidemark_record::BatchBuilder;

    use super::*;
    use crate::fake_broker::{FakeCluster, TOPIC};

    /// Starts a consumer at `offset` in a log with the records 3 and 4, and takes its report.
    async fn first_report(reset: OffsetReset, offset: i64) -> (Fetcher, Missed) {
        let cluster = FakeCluster::new();
        for offset in [3, 4] {
            let mut builder = BatchBuilder::new().base_offset(offset);
            builder.append_plain(1000, None, Some(b"value"));
            cluster.state().log.push(builder.build().unwrap());
        }
        (cluster.state().log_start, cluster.state().next_offset) = (3, 5);
        let client = Client::connect(cluster.config()).await.unwrap();
        let mut fetcher = Fetcher::new(client, FetchLimits::default(), reset);
        let topic = TOPIC.to_owned();
        fetcher.assign(&[StartOffset { topic, partition: 0, offset, committed: true, skipped_from: None }]);
        let Ok(ConsumerEvent::Missed(missed)) = fetcher.next().await else { panic!("nothing was reported") };
        (fetcher, missed)
    }

    #[tokio::test]
    async fn a_commit_does_not_pass_a_report_that_was_put_back() {
        for (reset, next) in [(OffsetReset::Earliest, 3), (OffsetReset::Latest, 5)] {
            let (mut fetcher, missed) = first_report(reset, 1).await;
            fetcher.put_back_missed(missed);
            assert_eq!(fetcher.uncommitted(), []);
            assert!(matches!(fetcher.next().await, Ok(ConsumerEvent::Missed(_))));
            assert_eq!(fetcher.uncommitted()[0].2, next);
        }
    }

    /// Returns where that consumer continues.
    async fn continues(reset: OffsetReset, offset: i64) -> i64 {
        let (fetcher, missed) = first_report(reset, offset).await;
        let continues = fetcher.uncommitted()[0].2;
        assert_eq!(missed.offsets, if offset < 3 { offset..continues } else { 5..offset });
        continues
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
