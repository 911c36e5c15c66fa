//! Computes the summary of a range exactly, in whatever order its records are, and in bounded memory.
//!
//! A pass keeps the first rows that fit into the memory. It notes which blocks of offsets have records for later rows,
//! and the next pass reads only those. A range that is roughly sorted by time is thus read at most about twice.

use std::collections::BTreeMap;

use tidemark_client::{Client, MissCause, Position, Record};
use tidemark_query::{GroupKey, Groups, RecordFilter};

use crate::{
    ExportConfig, ExportError, OlderRecords, Part, Report, TableRange,
    scan::{Found, Scan},
};

const BLOCK_OFFSETS_MIN: u64 = 8192;
const BLOCKS_MAX: u64 = 32_768;

/// The number of a part, and that of a block in it.
type BlockId = (usize, i64);

/// The windows of a block's records that still need a row.
struct Block {
    /// The earliest that the current pass has not taken.
    waiting: Option<i64>,
    /// The latest that it has taken.
    taken: i64,
}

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
    groups: Groups,
    /// The first row of this pass, unless it is the first pass, and the first that has found no room.
    from: Option<GroupKey>,
    to: Option<GroupKey>,
    block_offsets: i64,
    blocks: BTreeMap<BlockId, Block>,
    /// What the pass may still have to read, with the earliest window last. The first pass reads whole parts.
    unread: Vec<(i64, BlockId)>,
    scan: Option<(usize, Part, Scan)>,
    offsets_read: u64,
}

impl Summaries {
    /// Prepares the summary that the query of `config` asks for. It reads nothing yet.
    pub fn new(client: Client, config: ExportConfig, range: TableRange) -> Self {
        let (filter, groups) =
            (RecordFilter::new(config.query.clone(), config.decoder(&client)), Groups::new(&config.query));
        let block_offsets = (range.offsets() / BLOCKS_MAX).max(BLOCK_OFFSETS_MIN) as i64;
        let filled = range.parts.iter().enumerate().filter(|(_, part)| part.start.offset != part.end);
        let (unread, (from, to, blocks, scan, offsets_read)) =
            (filled.rev().map(|(index, _)| (i64::MIN, (index, 0))).collect(), Default::default());
        Self { client, config, range, filter, groups, from, to, block_offsets, blocks, unread, scan, offsets_read }
    }

    /// Returns how many offsets the first pass has read.
    pub fn offsets_read(&self) -> u64 {
        let current = self.scan.as_ref().filter(|_| self.from.is_none());
        self.offsets_read
            + current.map_or(0, |(_, part, scan)| part.offsets().saturating_sub(scan.reader.offsets_left()))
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
            self.unread.pop_if(|(start, _)| self.to.as_ref().is_none_or(|to| *start <= to.start_ms))
        {
            let mut part = self.range.parts[id.0].clone();
            if self.blocks.remove(&id).is_some() {
                let start = id.1 * self.block_offsets;
                part.start = Position { topic_id: part.start.topic_id, ..Position::at(start.max(part.start.offset)) };
                part.end = part.end.min(start.saturating_add(self.block_offsets));
            }
            let scan = Scan::open(&self.client, &self.config, &self.range, &part).await?;
            self.scan = Some((id.0, part, scan));
        } else if let Some(row) = self.groups.take_first(&self.config.query) {
            return Ok(SummaryStep::Row(row));
        } else if let Some(to) = self.to.take() {
            self.begin_pass(to);
        } else {
            return Ok(SummaryStep::End);
        }
        Ok(SummaryStep::Read)
    }

    fn begin_pass(&mut self, from: GroupKey) {
        for block in self.blocks.values_mut() {
            if std::mem::replace(&mut block.taken, i64::MIN) >= from.start_ms {
                block.waiting = Some(from.start_ms);
            }
        }
        self.unread = self.blocks.iter().filter_map(|(id, block)| Some((block.waiting?, *id))).collect();
        self.unread.sort_unstable_by(|one, other| other.cmp(one));
        self.from = Some(from);
    }

    async fn read(&mut self, report: &mut Report) -> Result<(), ExportError> {
        let (is_first, Some((index, part, scan))) = (self.from.is_none(), &mut self.scan) else { return Ok(()) };
        let record = match scan.next(&self.client, part).await? {
            Some(Found::Record(record)) => record,
            Some(Found::Missed(missed)) if is_first || missed.cause != MissCause::Gap => {
                return report.miss(missed, self.config.allows_missed);
            }
            Some(_) => return Ok(()),
            None => {
                if is_first {
                    self.offsets_read += part.offsets();
                    report.take_counts(&self.filter);
                }
                self.scan = None;
                return Ok(());
            }
        };
        let block = self
            .blocks
            .entry((*index, record.offset / self.block_offsets))
            .or_insert(Block { waiting: None, taken: i64::MIN });
        let mut unchecked = is_first.then_some((record.offset, record.timestamp_ms));
        let summarized = self.filter.summarize(&part.topic, part.partition, record, |reading| {
            if let Some((offset, timestamp_ms)) = unchecked.take() {
                self.range.older.check((&part.topic, part.partition, offset), timestamp_ms);
            }
            let start = reading.key.start_ms;
            if self.to.as_ref().is_some_and(|to| reading.key >= *to) {
                block.waiting = Some(block.waiting.map_or(start, |known| known.min(start)));
            } else if self.from.as_ref().is_none_or(|from| reading.key >= *from) {
                block.taken = block.taken.max(start);
                self.groups.add(reading);
                while self.groups.bytes() > self.config.summary_bytes_max
                    && let Some(last) = self.groups.discard_last()
                {
                    self.to = Some(last);
                }
            }
        });
        Ok(summarized.await?)
    }
}
