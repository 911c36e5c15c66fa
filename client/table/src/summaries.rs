//! Computes the summary of a range exactly, in whatever order its records are, and in bounded memory.
//!
//! A pass keeps the first rows that fit into the memory. It notes which blocks of offsets have records for later rows,
//! and the next pass reads only those. A range that is roughly sorted by time is thus read at most about twice.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemark_client::{Bound, Client, LentRecord, MissCause, Position, Record};
use tidemark_query::{GroupKey, Groups, Outdated, RecordFilter, Refusals, Shortcut, note_of_resets};

use crate::{
    ExportConfig, ExportError, OlderRecords, Part, Report, TableRange,
    earlier::Earlier,
    scan::{Found, Scan},
    summary_pass::{Adder, Block, BlockId, Cursors, Rows},
};

const BLOCK_OFFSETS_MIN: u64 = 8192;
const BLOCKS_MAX: u64 = 32_768;

/// One step of [`Summaries`].
#[derive(Debug)]
pub enum SummaryStep {
    /// A record was read.
    Read,
    /// The next row by window and group, as a record with a JSON object.
    Row(Record),
    /// All rows have been returned.
    End,
}

/// A summary in progress.
pub struct Summaries {
    client: Client,
    config: ExportConfig,
    range: TableRange,
    filter: RecordFilter,
    rows: Rows,
    block_offsets: i64,
    blocks: BTreeMap<BlockId, Block>,
    /// What the pass may still have to read, with the earliest window last. The first pass reads whole parts.
    unread: Vec<(i64, BlockId)>,
    scan: Option<(usize, Part, Scan)>,
    shortcut: Option<Box<Shortcut>>,
    /// The search for the readings from which the counters of this pass count, until it has ended.
    earlier: Option<Box<Earlier>>,
    /// The counters whose last reading is in a corrected row, so that the row of their next one is wanted too.
    unsettled: BTreeSet<u64>,
    pub(crate) refusals: Refusals,
    offsets_read: u64,
}

impl Summaries {
    /// Prepares the summary that the query of `config` asks for. It reads nothing yet.
    pub fn new(client: Client, config: ExportConfig, range: TableRange) -> Self {
        let mut filter = config.filter(&client);
        filter.select_times(range.payload_times.clone());
        let groups = Groups::new(&config.query);
        let bytes_max = config.summary_bytes_max;
        let filled = range.parts.iter().enumerate().filter(|(_, part)| part.start.offset != part.end);
        Self {
            filter,
            rows: Rows { groups, from: None, to: None, bytes_max, only: None, follower_at: None, has_readings: false },
            block_offsets: (range.offsets() / BLOCKS_MAX).max(BLOCK_OFFSETS_MIN) as i64,
            blocks: BTreeMap::new(),
            unread: filled.rev().map(|(index, _)| (i64::MIN, (index, 0))).collect(),
            scan: None,
            shortcut: None,
            earlier: Earlier::new(&client, &config, &range),
            unsettled: BTreeSet::new(),
            refusals: Refusals::default(),
            offsets_read: 0,
            client,
            config,
            range,
        }
    }

    /// Computes only these rows.
    pub(crate) fn restrict(&mut self, only: Arc<Outdated>, follower_at: Arc<Cursors>, refusals: Refusals) {
        self.rows.follower_at = Some(follower_at);
        self.refusals = refusals;
        self.rows.only = Some((only, self.config.query.has_counters()));
    }

    /// Whether the row of a counter's next reading must still be found.
    pub(crate) fn has_unsettled_counters(&self) -> bool {
        !self.unsettled.is_empty()
    }

    /// Goes on with the range that follows the one that has ended.
    pub(crate) fn continue_in(self, range: TableRange, refusals: Refusals) -> Self {
        let next = Self::new(self.client, self.config, range);
        Self { rows: Rows { from: None, to: None, ..self.rows }, unsettled: self.unsettled, refusals, ..next }
    }

    fn wants_first_row(&mut self) -> bool {
        let Some(((only, _), key)) = self.rows.only.as_ref().zip(self.rows.groups.first_key()) else { return true };
        let follows_correction = self.rows.groups.first_counters().filter(|id| self.unsettled.remove(id)).count() > 0;
        let is_outdated = only.contains(key);
        if (is_outdated || follows_correction) && !self.rows.groups.admit_first(only, &mut self.refusals) {
            return false;
        }
        self.unsettled.extend(self.rows.groups.first_counters().filter(|_| is_outdated));
        is_outdated || follows_correction
    }

    /// Returns how many offsets the first pass has read.
    pub fn offsets_read(&self) -> u64 {
        let current = self.scan.as_ref().filter(|_| self.rows.from.is_none());
        self.offsets_read
            + current.map_or(0, |(_, part, scan)| part.offsets().saturating_sub(scan.reader().offsets_left()))
    }

    /// Returns the summarised records that are older than the start of the range.
    pub fn older(&self) -> &OlderRecords {
        &self.range.older
    }

    /// Does one step. `report` gets what could not be read, before the first row. The future must not be dropped.
    ///
    /// # Errors
    /// The records or their schemas cannot be read.
    pub async fn step(&mut self, report: &mut Report) -> Result<SummaryStep, ExportError> {
        if self.scan.is_some() {
            self.read(report).await?;
        } else if let Some((_, id)) =
            self.unread.pop_if(|(start, _)| self.rows.to.as_ref().is_none_or(|to| *start <= to.start_ms))
        {
            let mut part = self.range.parts[id.0].clone();
            if self.blocks.remove(&id).is_some() {
                let start = id.1 * self.block_offsets;
                part.start = Position { topic_id: part.start.topic_id, ..Position::at(start.max(part.start.offset)) };
                part.end = part.end.min(start.saturating_add(self.block_offsets));
            }
            let scan = Scan::open(&self.client, &self.config, &self.range, &part).await?;
            let place = (part.topic.as_str(), part.partition);
            self.shortcut = Shortcut::new(&self.config.query, place, self.range.payload_times.as_ref()).map(Box::new);
            self.scan = Some((id.0, part, scan));
        } else if let Some(earlier) = &mut self.earlier {
            if !Box::pin(earlier.step(&self.client, &self.config, &self.range, &mut self.rows)).await? {
                self.earlier = None;
            }
        } else if self.rows.groups.first_key().is_some() {
            let is_wanted = self.wants_first_row();
            let row = self.rows.groups.take_first(&self.config.query).filter(|_| is_wanted);
            self.rows.groups.limit_counters(self.config.summary_bytes_max / 2);
            return Ok(row.map_or(SummaryStep::Read, SummaryStep::Row));
        } else if let Some(to) = self.rows.to.take() {
            self.begin_pass(to);
        } else {
            self.add_remarks(report).await;
            return Ok(SummaryStep::End);
        }
        Ok(SummaryStep::Read)
    }

    async fn add_remarks(&mut self, report: &mut Report) {
        let [resets, beginnings] = self.rows.groups.resets_and_beginnings();
        if resets > 0 {
            report.remark(note_of_resets(resets));
        }
        if beginnings > 0 && matches!(self.range.bounds.from, Bound::Timestamp(_)) {
            let counters =
                if beginnings == 1 { "1 counter has".to_owned() } else { format!("{beginnings} counters have") };
            report.remark(format!(
                "{counters} no reading in the weeks before the range, so INCREASE begins at the first in it"
            ));
        }
        if !self.rows.has_readings && self.rows.only.is_none() {
            report.remarks.extend(self.range.explain_empty(&self.client, &self.filter).await);
        }
    }

    fn begin_pass(&mut self, from: GroupKey) {
        for block in self.blocks.values_mut() {
            if std::mem::replace(&mut block.taken, i64::MIN) >= from.start_ms {
                block.waiting = Some(from.start_ms);
            }
        }
        self.unread = self.blocks.iter().filter_map(|(id, block)| Some((block.waiting?, *id))).collect();
        self.unread.sort_unstable_by(|one, other| other.cmp(one));
        self.rows.from = Some(from);
        self.rows.bytes_max =
            self.config.summary_bytes_max - self.rows.groups.limit_counters(self.config.summary_bytes_max / 2);
        self.earlier = Earlier::new(&self.client, &self.config, &self.range);
    }

    async fn read(&mut self, report: &mut Report) -> Result<(), ExportError> {
        let Self { client, config, range, filter, rows, block_offsets, blocks, shortcut, .. } = self;
        let Some((index, part, scan)) = &mut self.scan else { return Ok(()) };
        let is_first = rows.from.is_none();
        let lends = filter.decoder().is_none();
        let mut older = std::mem::take(&mut range.older);
        let checks_age = is_first && !config.query.has_clock(&part.topic);
        let mut adder = Adder {
            rows,
            blocks,
            block_offsets: *block_offsets,
            part: (*index, part),
            block: None,
            older: checks_age.then_some(&mut older),
        };
        let mut visit = |lent: LentRecord<'_>| {
            if shortcut.as_mut().is_none_or(|shortcut| !adder.take(shortcut, &lent.raw)) {
                let record = lent.into_record();
                filter.summarize_decoded((&part.topic, part.partition), record, adder.of(record));
            }
            true
        };
        let mut found = scan.next(client, (config, range, part), if lends { Some(&mut visit) } else { None }).await;
        if let Ok(Some(Found::Record(record))) = &mut found
            && let Err(error) = filter.summarize(&part.topic, part.partition, record.clone(), adder.of(record)).await
        {
            found = Err(error.into());
        }
        adder.file_block();
        shortcut.iter().for_each(|shortcut| shortcut.add_to(&mut filter.tally));
        range.older = older;
        match found? {
            Some(Found::Missed(missed)) if is_first || missed.cause != MissCause::Gap => {
                report.miss(missed, config.allows_missed)?
            }
            Some(Found::Excused(note)) if is_first => report.remark(note),
            Some(_) => {}
            None => {
                if is_first {
                    self.offsets_read += part.offsets();
                    report.take_counts(filter);
                }
                self.scan = None;
            }
        }
        Ok(())
    }
}
