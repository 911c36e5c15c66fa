//! Computes the rows of a follower's closed windows again, after late records have changed them. The follower waits
//! meanwhile, so each such row has exactly the records up to its position.

use std::{collections::BTreeSet, ops::Range, sync::Arc, time::Duration};

use tidemark_client::{
    Bound, Client, Event, Header, Isolation, MissCause, Position, TopicReaderConfig, admin::OffsetSpec,
};
use tidemark_query::{Follower, Outdated, Refusals, SchemaSource};
use tokio::time::Instant;

use crate::{ExportConfig, ExportError, Part, Report, Summaries, SummaryStep, TableRange, summary_pass::Cursors};

/// The header of a row that replaces any earlier one for its window and its group.
const CORRECTED: &str = "corrected";
/// The follower runs this many times as long as the last corrections took, within a limit.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A follower that does not catch up gets its corrections this often.
const PATIENCE: Duration = Duration::from_secs(600);
/// The search for the next reading of a counter grows in these steps.
const FIRST_STEP_MS: i64 = 600_000;
const GROWTH: i64 = 6;

/// A follower with its corrections.
#[doc(hidden)]
pub struct Corrected {
    pub follower: Follower,
    client: Client,
    config: ExportConfig,
    isolation: Isolation,
    /// The times outside of which the follower takes no record.
    times: Range<i64>,
    /// Compaction removes records anywhere, so no window of these topics can be computed again.
    compacted: BTreeSet<String>,
    current: Option<Box<Round>>,
    not_before: Instant,
}

struct Round {
    begun: Instant,
    outdated: Arc<Outdated>,
    /// What the follower must be told at the end.
    end_ms: i64,
    parts: Vec<Part>,
    cursors: Arc<Cursors>,
    unread: Vec<Range<i64>>,
    /// The end of the times that are being read, and how far the next search for the readings of counters goes beyond it.
    reached_ms: i64,
    step_ms: i64,
    /// A summary has these while it runs.
    refusals: Refusals,
    summaries: Option<(Summaries, Report)>,
}

impl Corrected {
    /// `range` and `schemas` are those of the follower, which may begin to read earlier.
    pub fn new(
        client: Client,
        mut follower: Follower,
        range: &TopicReaderConfig,
        schemas: Option<SchemaSource>,
        compacted: BTreeSet<String>,
    ) -> Self {
        let config =
            ExportConfig { query: follower.query().clone(), schemas, allows_missed: true, ..ExportConfig::default() };
        let times = match &config.query {
            query if query.payload_time().is_some() => tidemark_query::times_between(range),
            query => range.timestamps().filter(|_| !query.has_own_window_time()),
        };
        let mut times = times.unwrap_or(i64::MIN..i64::MAX);
        if let Bound::Timestamp(start_ms) = range.from
            && config.query.handles_earlier_readings()
        {
            // A row for an earlier window would have only a part of its records.
            follower.skip_before(start_ms);
            times.start = start_ms;
        }
        Self {
            follower,
            client,
            config,
            isolation: range.isolation,
            times,
            compacted,
            current: None,
            not_before: Instant::now(),
        }
    }

    /// Whether it waits for new records. Only then may the future of a step be dropped.
    pub fn is_idle(&self) -> bool {
        self.current.is_none() && self.follower.is_caught_up() && !self.is_due()
    }

    /// Whether it has returned only a part of the outdated rows.
    pub fn is_correcting(&self) -> bool {
        self.current.is_some()
    }

    fn is_due(&self) -> bool {
        self.follower.has_due_corrections()
            && Instant::now() >= self.not_before + if self.follower.is_caught_up() { Duration::ZERO } else { PATIENCE }
    }

    /// As [`Follower::step`].
    pub async fn step(&mut self, events: &mut Vec<Event>) -> Result<bool, ExportError> {
        if self.current.is_none() && !self.is_due() {
            return Ok(self.follower.step(events).await?);
        }
        let round = match self.current.take() {
            Some(round) => round,
            None => Box::pin(self.begin()).await?,
        };
        self.current = Box::pin(self.continue_with(round, events)).await?;
        Ok(true)
    }

    async fn begin(&mut self) -> Result<Box<Round>, ExportError> {
        let begun = Instant::now();
        let cursors = self.follower.cursors();
        let all = self.follower.summarized_partitions();
        let asked: Vec<_> =
            all.iter().map(|(topic, partition, _)| (topic.as_str(), *partition, OffsetSpec::Earliest)).collect();
        let listed = self.client.admin().list_offsets_for(&asked, self.isolation).await;
        let mut parts = Vec::new();
        for ((topic, partition, first), (.., listed)) in all.into_iter().zip(listed) {
            let Some(end) = cursors.get(topic.as_str()).and_then(|cursor| cursor.position(partition)) else { continue };
            let earliest = if self.compacted.contains(&topic) { end.offset } else { listed?.offset.unwrap_or(0) };
            let start = Position { topic_id: end.topic_id, ..Position::at(earliest.max(first)) };
            parts.push(Part { topic, partition, start, end: end.offset.max(start.offset), held_back: 0 });
        }
        let (outdated, end_ms) =
            self.follower.corrections(parts.iter().map(|part| (&*part.topic, part.partition, part.start.offset)));
        let mut spans = outdated.times();
        if self.config.query.has_own_window_time() && !spans.is_empty() {
            spans = vec![self.times.clone()];
        }
        spans.reverse();
        let outdated = Arc::new(outdated);
        Ok(Box::new(Round {
            begun,
            outdated,
            end_ms,
            parts,
            cursors: Arc::new(cursors),
            unread: spans,
            reached_ms: i64::MIN,
            step_ms: 0,
            refusals: Refusals::default(),
            summaries: None,
        }))
    }

    fn range(&self, round: &Round, span: &Range<i64>) -> TableRange {
        let from = Some(span.start.max(self.times.start)).filter(|ms| *ms > i64::MIN);
        let bounds = TopicReaderConfig {
            from: from.map_or(Bound::Earliest, Bound::Timestamp),
            to: Bound::Timestamp(span.end.min(self.times.end)),
            isolation: self.isolation,
            ..TopicReaderConfig::default()
        };
        TableRange::of(round.parts.clone(), bounds)
    }

    /// Returns the summary of the following windows, if they may have the next reading of a corrected counter.
    fn look_further(&self, round: &mut Round) -> Option<(Summaries, Report)> {
        let (summaries, report) = round.summaries.take().filter(|(summaries, _)| summaries.has_unsettled_counters())?;
        let until_ms = round.outdated.next_readings_until_ms?.min(self.times.end);
        let end_ms =
            self.config.query.end_of_window(round.reached_ms.saturating_add(round.step_ms).min(until_ms - 1))?;
        let span = Some(round.reached_ms..end_ms).filter(|span| span.start < until_ms)?;
        round.reached_ms = span.end;
        round.step_ms = round.step_ms.saturating_mul(GROWTH);
        Some((summaries.continue_in(self.range(round, &span), std::mem::take(&mut round.refusals)), report))
    }

    /// Returns the round unless it has ended.
    async fn continue_with(
        &mut self,
        mut round: Box<Round>,
        events: &mut Vec<Event>,
    ) -> Result<Option<Box<Round>>, ExportError> {
        let Some((summaries, report)) = &mut round.summaries else {
            // The search for the next reading of a counter may have covered further outdated rows.
            round.unread.retain(|span| span.end > round.reached_ms);
            let Some(span) = round.unread.pop().map(|span| span.start.max(round.reached_ms)..span.end) else {
                self.follower.finish_corrections(round.end_ms, &round.refusals);
                self.not_before = Instant::now() + (PAUSE_FACTOR * round.begun.elapsed()).min(PAUSE_MAX);
                return Ok(None);
            };
            round.reached_ms = span.end;
            round.step_ms = FIRST_STEP_MS;
            let mut summaries = Summaries::new(self.client.clone(), self.config.clone(), self.range(&round, &span));
            summaries.restrict(round.outdated.clone(), round.cursors.clone(), std::mem::take(&mut round.refusals));
            round.summaries = Some((summaries, Report::default()));
            return Ok(Some(round));
        };
        let step = summaries.step(report).await?;
        if report.missed.drain(..).any(|missed| missed.cause != MissCause::Gap) {
            // Retention has moved on meanwhile. The next round finds out which rows are still possible.
            self.not_before = Instant::now() + PAUSE_MAX / 60;
            return Ok(None);
        }
        match step {
            SummaryStep::Read => {}
            SummaryStep::Row(mut row) => {
                row.headers.push(Header { name: CORRECTED.into(), value: Some("true".into()) });
                events.push(Event::Record(-1, row));
            }
            SummaryStep::End => {
                round.refusals = std::mem::take(&mut summaries.refusals);
                round.summaries = self.look_further(&mut round);
            }
        }
        Ok(Some(round))
    }
}
