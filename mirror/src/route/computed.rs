//! Runs a route whose rows depend on several records, that has several rows for one, or that reads many topics. A position
//! alone cannot say how far such a route is, so each transaction has all rows up to a checkpoint, and that checkpoint.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{
    BatchProducer, Client, Compression, Cursor, Event, Header, MissCause, wire::topic_pattern::is_pattern,
};
use tidemark_query::FollowError;
use tidemark_table::{Corrected, ExportError};
use tokio::time::{Instant, sleep_until};

use super::{
    RouteConfig, RouteProgress, RouteStatus,
    checkpoint::Checkpoint,
    input::Input,
    rows::{Rows, batches},
};
use crate::relay::{
    error::FlowError,
    session::{Stop, stopped},
};

/// The shortest time between two commits, and between two updates of the status.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long progress without rows waits for its commit, which writes all open windows. A restart reads it again.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// The header that tells the copies from the topics of a pattern apart.
const SOURCE_HEADER: &str = "source-topic";

pub(super) struct Computed<'a> {
    route: &'a RouteConfig,
    input: Input,
    reader: Corrected,
    checkpoint: Checkpoint,
    /// The rows since the last commit.
    rows: Rows,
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

#[doc(hidden)]
impl From<ExportError> for FlowError {
    fn from(error: ExportError) -> Self {
        Self::Conflict(format!("source: {error}"))
    }
}

impl<'a> Computed<'a> {
    /// The caller must have fenced the earlier runs before it read the checkpoint.
    pub async fn open(
        route: &'a RouteConfig,
        input: Input,
        mut checkpoint: Checkpoint,
        [reader, writer]: [&Client; 2],
    ) -> Result<Self, FlowError> {
        let mut reader = input.follow(route, reader, &checkpoint).await?;
        for (name, bytes) in std::mem::take(&mut checkpoint.parts) {
            reader.follower.restore(&name, &bytes)?;
        }
        let rows = Rows::for_target(writer, &route.target).await?;
        Ok(Self {
            route,
            input,
            reader,
            checkpoint,
            rows,
            committed: Instant::now(),
            commit_pause: Duration::ZERO,
            has_warned: false,
        })
    }

    /// Runs until `stop`. After an error, the caller must open the route again.
    pub async fn run(
        &mut self,
        producer: &mut BatchProducer,
        progress: &RouteProgress,
        stop: &Stop,
    ) -> Result<(), FlowError> {
        if is_pattern(&self.route.source) {
            // A later run could not find the same first positions.
            self.commit(producer).await?;
        }
        let mut events = Vec::new();
        // When something may have to be committed or shown.
        let mut due = Some(Instant::now() + INTERVAL);
        while !*stop.borrow() {
            // A step that looks up schemas or corrects rows would begin again if it were interrupted.
            let wake = due.filter(|_| self.reader.is_idle());
            let stepped = tokio::select! {
                biased;
                stepped = self.reader.step(&mut events) => stepped,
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
            let is_full = self.rows.is_full();
            if !is_full && (self.reader.is_correcting() || due.is_none_or(|due| now < due)) {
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

    /// A topic that the creator may not read at the moment keeps its position.
    fn cursors(&self) -> BTreeMap<Arc<str>, Cursor> {
        let kept =
            self.checkpoint.cursors.iter().filter(|(topic, _)| self.input.sources.forbidden.contains_key(&***topic));
        kept.map(|(topic, cursor)| (topic.clone(), cursor.clone())).chain(self.reader.follower.cursors()).collect()
    }

    fn has_changed(&self) -> bool {
        !self.rows.is_empty() || self.checkpoint.is_new() || self.cursors() != self.checkpoint.cursors
    }

    fn add(&mut self, event: Event) {
        match event {
            Event::Record(partition, mut row) => {
                if let Some(topic) = self.reader.follower.last_topic().filter(|_| partition >= 0)
                    && row.headers.iter().all(|header| header.name != SOURCE_HEADER)
                {
                    row.headers.push(Header { name: SOURCE_HEADER.into(), value: Some(topic.to_owned().into()) });
                }
                self.rows.add(partition, row);
            }
            // A site's copy begins where the site's topic did.
            Event::Missed(missed) if missed.precedes_first_record() && is_pattern(&self.route.source) => {}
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
        let begun = Instant::now();
        let mut writes = self.rows.take()?;
        self.checkpoint.cursors = self.cursors();
        let state =
            self.checkpoint.records(&self.route.source, self.reader.follower.save(), producer.environment().now_ms());
        writes.push(batches((&self.route.state_topic, 0), state, (Compression::Lz4, usize::MAX))?);
        if let Some(rejection) = producer.write(writes).await?.into_iter().find_map(|outcome| outcome.rejection) {
            producer.abort().await?;
            return Err(FlowError::Conflict(format!("target: {rejection}")));
        }
        producer.commit().await?;
        self.committed = Instant::now();
        self.commit_pause = (4 * begun.elapsed()).min(20 * INTERVAL);
        Ok(())
    }

    fn status(&mut self) -> RouteStatus {
        let follower = &self.reader.follower;
        let notes = [self.input.notes(self.route), follower.notes()].concat();
        if follower.failures() > 0 && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(route = self.route.name, "{}", notes.join("; "));
        }
        let offsets = |cursor: Cursor| {
            Vec::from_iter(cursor.partitions().filter_map(|index| Some(cursor.position(index)?.offset)))
        };
        let mut topics = Vec::from_iter(follower.cursors().into_iter().map(|(topic, cursor)| (topic, offsets(cursor))));
        let positions = match is_pattern(&self.route.source) {
            true => vec![
                topics
                    .iter()
                    .flat_map(|(_, positions)| positions)
                    .fold(0, |sum: i64, offset| sum.saturating_add(*offset)),
            ],
            false => topics.pop().map(|(_, positions)| positions).unwrap_or_default(),
        };
        let [late_records, records_without_room] = follower.left_out();
        let problem = follower.problem().map(|problem| format!("{problem}; it reads the other partitions meanwhile"));
        let missed_offsets = self.checkpoint.missed_offsets;
        RouteStatus {
            positions,
            topics,
            problem,
            notes,
            missed_offsets,
            late_records,
            records_without_room,
            stopped: None,
        }
    }
}
