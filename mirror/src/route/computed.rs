//! Runs a route whose rows depend on several records, or that has several rows for one. A position alone cannot say how
//! far such a route is, so each transaction has all rows up to a checkpoint, and that checkpoint.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{
    BatchProducer, Bound, Client, Compression, Cursor, Event, Isolation, MissCause, PartitionBatches, Position, Record,
    TopicReaderConfig, partition_by_key,
};
use tidemark_query::{FollowError, Follower};
use tidemark_record::{BatchBuilder, dedup::STAMP_HEADER};
use tokio::time::{Instant, sleep_until};

use super::{RouteConfig, RouteProgress, RouteStatus, checkpoint::Checkpoint, runner::FETCH_BYTES};
use crate::{
    relay::{
        batches::{build, rebuilt_bytes_max, record_bytes},
        error::FlowError,
        session::{Stop, stopped},
    },
    settings::TopicSettings,
};

/// The shortest time between two commits, and between two updates of the status.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long progress without rows waits for its commit, which writes all open windows. A restart reads it again.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// The size of the rows after which they are committed although more records wait.
const ROWS_BYTES_MAX: usize = 4 << 20;

pub(super) struct Computed<'a> {
    route: &'a RouteConfig,
    follower: Follower,
    checkpoint: Checkpoint,
    partitions: usize,
    batch_bytes_max: usize,
    /// The rows since the last commit, by the target's partition.
    rows: BTreeMap<i32, Vec<Record>>,
    rows_bytes: usize,
    committed: Instant,
    /// The next commit of rows waits for this, so that commits take a small part of the time.
    commit_pause: Duration,
    has_warned: bool,
}

impl From<FollowError> for FlowError {
    fn from(error: FollowError) -> Self {
        Self::Conflict(format!("source: {error}"))
    }
}

impl<'a> Computed<'a> {
    /// The caller must have fenced the earlier runs.
    pub async fn open(route: &'a RouteConfig, reader: Client, writer: &Client) -> Result<Self, FlowError> {
        let (checkpoint, parts) = Checkpoint::read(writer, &route.state_topic).await?;
        let stored: Cursor = match checkpoint.cursor.as_str() {
            "" => (0..).zip(route.starts.iter().copied().map(Position::at)).collect(),
            text => text.parse().map_err(|_| FollowError::State("its position is invalid".to_owned()))?,
        };
        let all = 0..reader.topic(&route.source).await?.partitions.len() as i32;
        let config = TopicReaderConfig {
            partitions: Some(all.clone().collect()),
            from: Bound::Cursor(all.map(|index| (index, stored.position(index).unwrap_or(Position::at(0)))).collect()),
            isolation: Isolation::ReadCommitted,
            fetch_bytes: FETCH_BYTES as usize,
            memory_bytes: 4 * FETCH_BYTES as usize,
            ..TopicReaderConfig::default()
        };
        let mut follower = Follower::open(reader.clone(), &route.source, config, route.filter.open(&reader)).await?;
        parts.iter().try_for_each(|(name, bytes)| follower.restore(name, bytes))?;
        let partitions = writer.topic(&route.target).await?.partitions.len().max(1);
        let batch_bytes_max =
            TopicSettings::describe(&writer.admin(), &route.target).await?.batch_bytes_max().unwrap_or(usize::MAX);
        let (committed, (rows, rows_bytes, commit_pause, has_warned)) = (Instant::now(), Default::default());
        Ok(Self {
            route,
            follower,
            checkpoint,
            partitions,
            batch_bytes_max,
            rows,
            rows_bytes,
            committed,
            commit_pause,
            has_warned,
        })
    }

    /// Runs until `stop`. After an error, the caller must open the route again.
    pub async fn run(
        &mut self,
        producer: &mut BatchProducer,
        progress: &RouteProgress,
        stop: &Stop,
    ) -> Result<(), FlowError> {
        // When something may have to be committed or shown.
        let (mut events, mut due) = (Vec::new(), Some(Instant::now() + INTERVAL));
        while !*stop.borrow() {
            // A step that looks up schemas would begin again if it were interrupted.
            let wake = due.filter(|_| self.follower.is_caught_up());
            let stepped = tokio::select! {
                        biased;
                        stepped = self.follower.step(&mut events) => stepped,
                        () = async { sleep_until(wake.unwrap_or(self.committed)).await }, if wake.is_some() => Ok(true),
                        () = stopped(stop) => break,
            };
            events.drain(..).for_each(|event| self.add(event));
            if let Err(error) = stepped {
                self.commit(producer).await?;
                progress.show(self.status());
                return Err(error.into());
            }
            let now = Instant::now();
            let is_full = self.rows_bytes > ROWS_BYTES_MAX;
            if !is_full && due.is_none_or(|due| now < due) {
                due = due.into_iter().chain([now + INTERVAL]).min();
                continue;
            }
            let commit_due =
                self.committed + if self.rows.is_empty() { CHECKPOINT_INTERVAL } else { self.commit_pause };
            if is_full || now >= commit_due {
                self.commit(producer).await?;
            }
            if self.rows.is_empty() {
                progress.show(self.status());
            }
            due = self.has_changed().then_some(commit_due);
        }
        self.commit(producer).await
    }

    fn has_changed(&self) -> bool {
        !self.rows.is_empty() || self.follower.cursor().to_string() != self.checkpoint.cursor
    }

    fn add(&mut self, event: Event) {
        match event {
            Event::Record(partition, mut row) => {
                row.headers.retain(|header| header.name != STAMP_HEADER);
                let partition = match &row.key {
                    Some(key) if partition < 0 => partition_by_key(key, self.partitions as i32),
                    _ => partition.max(0) % self.partitions as i32,
                };
                self.rows_bytes += size_of::<Record>() + bytes_of(&row);
                self.rows.entry(partition).or_default().push(row);
            }
            Event::Missed(missed) => {
                tracing::warn!(route = self.route.name, "{missed}");
                if matches!(missed.cause, MissCause::Deleted | MissCause::Gap) {
                    self.checkpoint.missed_offsets += missed.offsets.end - missed.offsets.start;
                }
            }
        }
    }

    async fn commit(&mut self, producer: &mut BatchProducer) -> Result<(), FlowError> {
        if !self.has_changed() {
            return Ok(());
        }
        let (begun, mut writes) = (Instant::now(), Vec::new());
        for (partition, rows) in std::mem::take(&mut self.rows) {
            writes.push(batches((&self.route.target, partition), rows, (Compression::None, self.batch_bytes_max))?);
        }
        self.checkpoint.cursor = self.follower.cursor().to_string();
        let state = self.checkpoint.records(self.follower.save(), producer.environment().now_ms());
        writes.push(batches((&self.route.state_topic, 0), state, (Compression::Lz4, usize::MAX))?);
        if let Some(rejection) = producer.write(writes).await?.into_iter().find_map(|outcome| outcome.rejection) {
            producer.abort().await?;
            return Err(FlowError::Conflict(format!("target: {rejection}")));
        }
        producer.commit().await?;
        (self.rows_bytes, self.committed, self.commit_pause) =
            (0, Instant::now(), (4 * begun.elapsed()).min(20 * INTERVAL));
        Ok(())
    }

    fn status(&mut self) -> RouteStatus {
        let (cursor, notes, [late_records, records_without_room]) =
            (self.follower.cursor(), self.follower.notes(), self.follower.left_out());
        if self.follower.failures() > 0 && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(route = self.route.name, "{}", notes.join("; "));
        }
        let positions = cursor.partitions().filter_map(|partition| Some(cursor.position(partition)?.offset)).collect();
        let missed_offsets = self.checkpoint.missed_offsets;
        RouteStatus { positions, notes, missed_offsets, late_records, records_without_room, ..RouteStatus::default() }
    }
}

fn headers_of(record: &Record) -> impl ExactSizeIterator<Item = (&[u8], Option<&[u8]>)> + Clone {
    record.headers.iter().map(|header| (&*header.name, header.value.as_deref()))
}

fn bytes_of(record: &Record) -> usize {
    record_bytes(record.key.as_deref(), record.value.as_deref(), headers_of(record))
}

fn batches(
    (topic, partition): (&str, i32),
    records: Vec<Record>,
    (codec, bytes_max): (Compression, usize),
) -> Result<PartitionBatches, FlowError> {
    let (mut full, mut builder) = (Vec::new(), BatchBuilder::new());
    for record in records {
        if builder.records_count() > 0 && builder.size_in_bytes() + bytes_of(&record) > rebuilt_bytes_max(bytes_max) {
            full.push(std::mem::take(&mut builder));
        }
        builder.append(record.timestamp_ms, record.key.as_deref(), record.value.as_deref(), headers_of(&record));
    }
    let built = full.into_iter().chain([builder]).map(|builder| build(builder.compression(codec, None)));
    let batches = built.collect::<Result<_, _>>().map_err(|cause| FlowError::Conflict(cause.to_string()))?;
    Ok(PartitionBatches { topic: topic.to_owned(), partition, batches })
}
