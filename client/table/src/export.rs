//! Turns a range into the bytes of a table, piece by piece and in bounded memory.

use std::collections::VecDeque;

use futures_util::future::BoxFuture;
use serde_json::{Map, Value};
use tidemark_client::{Client, Cursor, MissCause};
use tidemark_query::Decoder;
use tokio::task::yield_now;

use crate::{
    ExportConfig, ExportError, OlderRecords, Report, Shape, TableRange,
    days::DayRows,
    held::{Held, Kept},
    report::MISSED_MAX,
    source::Source,
    writer::Writer,
};

/// A piece ends after this many steps or offsets, even if it is empty.
const PIECE_STEPS: usize = 16_384;
const PIECE_OFFSETS: u64 = 131_072;
/// While it fills the rows of days, other tasks may run after this many steps.
const TURN_STEPS: u64 = 256;

enum State {
    /// The columns are not decided yet. They will include the known ones.
    Sampling(Box<Held>, Option<Shape>),
    /// The rows that were held come first.
    Writing(Box<Writer>, VecDeque<Kept>),
}

/// An export in progress. Its rows are sorted by topic, partition and offset. Latest values come newest first, and
/// summaries by window and group.
pub struct Export {
    source: Source,
    /// The range before anything was read.
    whole: TableRange,
    state: State,
    is_read: bool,
    bytes: u64,
    has_ended: bool,
    /// The counts so far.
    pub report: Report,
}

impl Export {
    /// Prepares an export. It reads nothing yet.
    ///
    /// # Errors
    /// The range begins at a cursor that has missed records.
    pub fn new(client: Client, config: ExportConfig, range: TableRange, shape: &Shape) -> Result<Self, ExportError> {
        let writer = Writer::new(&config, &range, shape.clone(), false);
        Self::in_state(client, config, range, State::Writing(Box::new(writer), VecDeque::new()))
    }

    /// Prepares an export that finds its columns while it reads, and adds them to the known ones.
    #[doc(hidden)]
    pub fn sampling(
        client: Client,
        config: ExportConfig,
        range: TableRange,
        known: Option<Shape>,
    ) -> Result<Self, ExportError> {
        let held = Held::new(&config);
        Self::in_state(client, config, range, State::Sampling(Box::new(held), known))
    }

    fn in_state(
        client: Client,
        config: ExportConfig,
        mut range: TableRange,
        state: State,
    ) -> Result<Self, ExportError> {
        let mut report = Report { remarks: std::mem::take(&mut range.notes), ..Report::default() };
        range.missed.drain(..).try_for_each(|missed| report.miss(missed, config.goes_past_missed()))?;
        let source = Source::new(client, config, range.clone());
        Ok(Self { source, whole: range, state, is_read: false, bytes: 0, has_ended: false, report })
    }

    /// Returns the next bytes, which may be none, or `None` after the last. The future must not be dropped.
    ///
    /// # Errors
    /// The table cannot be completed. The bytes so far must not be taken for one.
    #[expect(clippy::should_implement_trait, reason = "the method is asynchronous")]
    pub fn next(&mut self) -> BoxFuture<'_, Result<Option<Vec<u8>>, ExportError>> {
        Box::pin(async move {
            if self.has_ended {
                return Ok(None);
            }
            let pause_at = self.offsets_read() + PIECE_OFFSETS;
            for _ in 0..PIECE_STEPS {
                if !self.step().await? {
                    return Box::pin(self.finish()).await.map(Some);
                }
                if self.source.config.is_strict {
                    self.source.update(&mut self.report);
                    self.report.require_fit()?;
                }
                match &mut self.state {
                    State::Writing(writer, _) if writer.is_full() => {
                        let piece = writer.flush().await?;
                        self.bytes += piece.len() as u64;
                        return Ok(Some(piece));
                    }
                    _ if self.source.offsets_read() >= pause_at => break,
                    _ => {}
                }
            }
            Ok(Some(Vec::new()))
        })
    }

    /// Adds the rows of a [sampling](Self::sampling) export to `rows`, and writes no bytes. It stops early when `rows` is
    /// full, when the log has lost records, or with an error. [`Self::cursor`] then follows the last row that it has added.
    /// The future must not be dropped.
    #[doc(hidden)]
    pub async fn fill(&mut self, rows: &mut DayRows) -> Result<(), ExportError> {
        let mut result = Ok(());
        let mut lent = Some(Box::new(std::mem::take(rows)));
        for step in 1_u64.. {
            let mut is_full = false;
            if let State::Writing(writer, _) = &mut self.state {
                lent.take().into_iter().for_each(|rows| writer.lend(rows));
                is_full = writer.is_full();
            }
            let missed = &self.report.missed;
            let is_rewritten =
                missed.last().is_some_and(|last| !matches!(last.cause, MissCause::Deleted | MissCause::Gap));
            self.is_read |= is_full || is_rewritten || missed.len() >= MISSED_MAX;
            let offsets_read = self.offsets_read();
            match self.step().await {
                Ok(true) => {}
                Ok(false) => break,
                // The rows that are held could not be written, so nothing counts as read.
                Err(error) if self.is_read => {
                    self.source =
                        Source::new(self.source.client.clone(), self.source.config.clone(), self.whole.clone());
                    *rows = lent.map(|lent| *lent).unwrap_or_default();
                    return Err(error);
                }
                Err(error) => {
                    self.is_read = true;
                    result = Err(error);
                }
            }
            if step % TURN_STEPS == 0 || self.offsets_read() > offsets_read + TURN_STEPS {
                yield_now().await;
            }
        }
        self.source.end_part();
        self.source.update(&mut self.report);
        if let State::Writing(writer, _) = &mut self.state {
            *rows = writer.take_back().map(|lent| *lent).unwrap_or_default();
        }
        result
    }

    /// Whether the last bytes have been returned.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns how many offsets of the range have been read.
    pub fn offsets_read(&self) -> u64 {
        self.source.offsets_read()
    }

    /// Returns where a later export continues this one after its end, if the range has one topic.
    pub fn cursor(&self) -> Option<Cursor> {
        self.source.range.cursor(|part| part.start).filter(|_| !self.source.config.query.is_summary())
    }

    /// Returns the counts of the report, and `before_from` if records are older than the start of the range. `untimed`
    /// appears if records lack the time that their topic names.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let rare = [
            ("before_from", self.older().map_or(0, OlderRecords::records)),
            ("untimed", self.report.tally.untimed().records),
        ];
        self.report.counts().into_iter().chain(rare.into_iter().filter(|(_, count)| *count > 0))
    }

    /// Returns the sentences that explain the counts.
    pub fn notes(&self) -> Vec<String> {
        self.older()
            .and_then(OlderRecords::note)
            .into_iter()
            .chain(self.report.notes(&self.source.config.query))
            .collect()
    }

    /// Returns the columns so far, once they are decided.
    #[doc(hidden)]
    pub fn shape(&self) -> Option<&Shape> {
        if let State::Writing(writer, _) = &self.state { Some(&writer.shape) } else { None }
    }

    #[doc(hidden)]
    pub fn decoder(&mut self) -> Option<&mut Decoder> {
        self.source.decoder.as_mut()
    }

    fn older(&self) -> Option<&OlderRecords> {
        self.source.older().or(if let State::Writing(writer, _) = &self.state { Some(&writer.older) } else { None })
    }

    /// Handles some records. Returns false at the end of the table.
    async fn step(&mut self) -> Result<bool, ExportError> {
        let Self { source, report, .. } = self;
        match &mut self.state {
            State::Sampling(held, _) if self.is_read || held.is_full() => Box::pin(self.begin_writing()).await?,
            State::Sampling(held, _) => {
                let stepped = source
                    .step(report, &mut |range, entry, report| {
                        held.add(range, entry, report);
                        !held.is_full()
                    })
                    .await;
                held.dropped = source.dropped();
                self.is_read = !stepped?;
            }
            State::Writing(writer, held) if !held.is_empty() => {
                held.pop_front().into_iter().for_each(|kept| writer.add(&source.range, kept.entry(), report));
            }
            State::Writing(..) if self.is_read || self.bytes >= source.config.bytes_max => return Ok(false),
            State::Writing(writer, held) => {
                held.shrink_to_fit();
                let stepped = source
                    .step(report, &mut |range, entry, report| {
                        writer.add(range, entry, report);
                        !writer.is_full()
                    })
                    .await;
                self.is_read = !stepped?;
            }
        }
        Ok(true)
    }

    async fn begin_writing(&mut self) -> Result<(), ExportError> {
        let State::Sampling(held, known) = &mut self.state else { return Ok(()) };
        let Source { client, config, range, .. } = &self.source;
        if !self.is_read && !config.has_large_sample() {
            held.samples.glance(client, config, range, self.source.unread()).await?;
        }
        let shape = held.samples.shape(client, config, &self.whole, known.as_ref()).await?;
        let rows = std::mem::take(&mut held.rows);
        self.state = State::Writing(Box::new(Writer::new(config, range, shape, true)), rows);
        Ok(())
    }

    async fn finish(&mut self) -> Result<Vec<u8>, ExportError> {
        self.source.end_part();
        self.has_ended = true;
        self.source.update(&mut self.report);
        let Source { client, config, .. } = &self.source;
        if !config.is_incremental {
            if self.report.rows == 0 && !config.query.is_summary() {
                self.report.remarks.extend(self.whole.explain_empty(client, &config.filter(client)).await);
            }
            let changes = self.shape().map(|shape| shape.changes_since(&Shape::default()));
            self.report.remarks.extend(changes.into_iter().flatten());
        }
        let mut footer: Map<_, _> = self.counts().map(|(name, count)| (name.into(), count.into())).collect();
        footer.insert("notes".into(), self.notes().into());
        footer.extend(self.cursor().map(|cursor| ("next_cursor".into(), cursor.to_string().into())));
        match &mut self.state {
            State::Writing(writer, _) => writer.finish(Value::Object(footer).to_string()).await,
            State::Sampling(..) => Ok(Vec::new()),
        }
    }
}
