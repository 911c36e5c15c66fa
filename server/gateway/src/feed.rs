//! Reads topics for a job. Every such job treats a gap and a damaged batch in the same way: it reports a loss, and goes on
//! with the next record that can be read.
//!
//! ```text
//! PREFIX/TOPIC-ID/PARTITION   the next offset of a job, in the table that it names
//! ```

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{
    BatchEvent, BatchReader, FetchLimits, Fetched, Isolation, MissCause, Position, ReadError, Record,
    wire::health::Loss,
};
use tidemark_jobs::{Job, Next, Turn};
use uuid::Uuid;

use crate::{LocalCluster, StateTable, TopicView};

/// The committed records of some partitions, for a job that keeps its positions by itself.
pub struct Feed {
    pub reader: BatchReader,
    cluster: Arc<LocalCluster>,
    /// What the records are, such as "commands". It also begins the ids of their losses.
    noun: &'static str,
    /// Whether it has reported a loss that may not be recorded yet.
    has_lost: AtomicBool,
}

impl Feed {
    pub fn new(cluster: Arc<LocalCluster>, noun: &'static str) -> Self {
        let limits = FetchLimits {
            bytes_max: 128 << 10,
            wait_max: Duration::from_secs(20),
            isolation: Isolation::ReadCommitted,
            inflated_bytes_max: 4 << 20,
            ..FetchLimits::default()
        };
        let reader = BatchReader::new(cluster.client.clone(), limits).interrupting_waits();
        Self { reader, cluster, noun, has_lost: AtomicBool::new(false) }
    }

    pub fn seek(&mut self, topic: &str, topic_id: Uuid, partition: i32, offset: i64) {
        self.reader.seek(topic, partition, Position { topic_id: Some(topic_id), ..Position::at(offset) });
    }

    /// Returns the next event, after which the reader's position is where it goes on. The future is safe to cancel.
    pub async fn next(&mut self) -> Result<BatchEvent, ReadError> {
        let event = self.reader.next().await;
        match &event {
            // The log has begun again. The job tells new records from old ones by their timestamps.
            BatchEvent::Failed { topic, partition, error: ReadError::OffsetOutOfRange { earliest, .. } } => {
                self.seek(topic, self.topic_id(topic, *partition), *partition, *earliest);
            }
            BatchEvent::Failed { error, .. } => return Err(error.clone()),
            // A copy's gap and a lost end have losses of their own.
            BatchEvent::Missed(missed) if missed.cause != MissCause::Deleted && missed.offsets.start > 0 => {
                tracing::warn!("{} may be lost: {missed}", self.noun);
            }
            _ => {}
        }
        Ok(event)
    }

    /// Returns the records that can be decoded, and reports the other batches.
    pub fn records<'a>(&'a self, fetched: &'a Fetched) -> impl Iterator<Item = Record> + 'a {
        let report = |damage| {
            self.has_lost.store(true, Relaxed);
            let message = self.cluster.report_damage(self.noun, fetched, &damage);
            tracing::warn!("{message}");
        };
        fetched.records_past_damage().filter_map(move |record| record.map_err(report).ok())
    }

    /// Reports that so many records below an offset were deleted too early.
    pub fn report_deleted(&self, (topic, index): (&str, i32), records: i64, end: i64) {
        let message = format!("up to {records} {} were deleted from {topic} before they were handled", self.noun);
        tracing::warn!("{message}");
        let id = format!("{}/{}/{index}", self.noun, self.topic_id(topic, index).simple());
        self.has_lost.store(true, Relaxed);
        self.cluster.broker.report_loss(Loss { version: end, ..Loss::counted(id, records, message) });
    }

    fn topic_id(&self, topic: &str, partition: i32) -> Uuid {
        self.reader.position(topic, partition).and_then(|position| position.topic_id).unwrap_or_default()
    }
}

/// The work of a job that follows topics from stored positions.
pub trait TopicJob: Sync {
    /// What the job needs to know of a topic.
    type Source: PartialEq + Send + Sync;
    /// What the records are, such as "responses".
    const NOUN: &str;
    /// Begins the keys of the positions.
    const PREFIX: &str;

    /// Returns the topics. It is asked whenever the job is woken.
    fn sources(&self) -> BTreeMap<String, (TopicView, Self::Source)>;

    /// Handles records of the partition with this key. After a failure or a change of owner, they come again.
    fn handle(
        &self,
        source: &Self::Source,
        key: &str,
        records: Vec<Record>,
    ) -> impl Future<Output = Result<(), impl Display>> + Send;
}

struct Following<'a, T: TopicJob> {
    work: &'a T,
    positions: &'a StateTable,
    feed: Feed,
    sources: BTreeMap<String, (TopicView, T::Source)>,
}

#[doc(hidden)]
impl StateTable {
    /// Runs a job whose positions are in this table.
    pub fn follow_topics<'a, T: TopicJob>(&'a self, job: Job<'a>, work: &'a T) -> BoxFuture<'a, ()> {
        let begin = move || Following {
            work,
            positions: self,
            feed: Feed::new(self.cluster.clone(), T::NOUN),
            sources: BTreeMap::new(),
        };
        job.run_with(begin, |following, turn| following.step(turn).boxed())
    }
}

impl<T: TopicJob> Following<'_, T> {
    async fn step(&mut self, turn: &mut Turn<'_>) -> Result<Next, String> {
        if turn.take_news() {
            self.find_sources().await.map_err(|error| error.to_string())?;
        }
        let event = tokio::select! {
            biased;
            () = turn.woken() => return Ok(Next::Now),
            event = self.feed.next() => event.map_err(|error| error.to_string())?,
        };
        let partition = (event.topic(), event.partition());
        match &event {
            BatchEvent::Batches(fetched) => self.handle(fetched).await.inspect_err(|_| self.rewind(partition))?,
            BatchEvent::Missed(missed) if missed.cause == MissCause::Deleted => {
                self.feed.report_deleted(partition, missed.offsets.end - missed.offsets.start, missed.offsets.end);
            }
            _ => {}
        }
        Ok(Next::Now)
    }

    async fn find_sources(&mut self) -> Result<(), ReadError> {
        let mut sources = self.work.sources();
        sources.values_mut().for_each(|(view, _)| view.is_led_here = false);
        if sources != self.sources {
            self.positions.refresh().await?;
            self.feed.reader.cancel();
            self.feed.reader.retain(|_, _| false);
            let counts = Vec::from_iter(sources.iter().map(|(topic, (view, _))| (topic.clone(), view.partitions)));
            self.sources = sources;
            for (topic, count) in counts {
                (0..count).for_each(|index| self.rewind((&topic, index)));
            }
        }
        Ok(())
    }

    fn key(view: &TopicView, index: i32) -> String {
        format!("{}/{}/{index}", T::PREFIX, view.id.simple())
    }

    /// Goes to the stored position.
    fn rewind(&mut self, (topic, index): (&str, i32)) {
        let Some((view, _)) = self.sources.get(topic) else { return };
        let stored = self.positions.rows().get(&Self::key(view, index)).and_then(|row| row.first_chunk().copied());
        self.feed.seek(topic, view.id, index, stored.map_or(0, i64::from_be_bytes));
    }

    async fn handle(&mut self, fetched: &Fetched) -> Result<(), String> {
        let Some((view, source)) = self.sources.get(&fetched.topic) else { return Ok(()) };
        let key = Self::key(view, fetched.partition);
        let records = self.feed.records(fetched).collect();
        self.work.handle(source, &key, records).await.map_err(|error| error.to_string())?;
        if self.feed.has_lost.swap(false, Relaxed) {
            self.feed.cluster.broker.await_recorded_losses().await;
        }
        self.positions.create().await.map_err(|error| error.to_string())?;
        let row = Some(fetched.next_offset.to_be_bytes().to_vec().into());
        async { self.positions.put(key, row).await?.await }.await.map(drop).map_err(|error| error.to_string())
    }
}
