//! The rows of one pass of a summary, and the blocks of offsets that later passes must read again.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_client::{Cursor, RawRecord, Record};
use tidemark_query::{GroupKey, Groups, Outdated, Reading, Shortcut, Taken};

use crate::{OlderRecords, Part};

/// The number of a part, and that of a block in it.
pub(crate) type BlockId = (usize, i64);

pub(crate) type Cursors = BTreeMap<Arc<str>, Cursor>;

/// The windows of a block's records that still need a row.
pub(crate) struct Block {
    /// The earliest that the current pass has not taken.
    pub waiting: Option<i64>,
    /// The latest that it has taken.
    pub taken: i64,
}

/// The rows of one pass.
pub(crate) struct Rows {
    pub groups: Groups,
    /// The first row of this pass, unless it is the first pass, and the first that has found no room.
    pub from: Option<GroupKey>,
    pub to: Option<GroupKey>,
    pub bytes_max: usize,
    /// The rows that are wanted, unless all are, and whether their counters need the other rows of their groups.
    pub only: Option<(Arc<Outdated>, bool)>,
    /// The position of the follower whose rows these are in each topic. No later record may count.
    pub follower_at: Option<Arc<Cursors>>,
    pub has_readings: bool,
}

impl Rows {
    #[inline]
    fn add(&mut self, reading: Reading<'_, '_>, block: &mut Block) {
        let key = &reading.key;
        let start = reading.key.start_ms;
        self.has_readings = true;
        if self
            .only
            .as_ref()
            .is_some_and(|(only, needs_all)| !only.contains(key) && !(*needs_all && only.has_group(key)))
        {
            return;
        }
        if self.to.as_ref().is_some_and(|to| key >= to) {
            block.waiting = Some(block.waiting.map_or(start, |known| known.min(start)));
        } else if self.from.as_ref().is_none_or(|from| key >= from) {
            block.taken = block.taken.max(start);
            self.groups.add(reading);
            while self.groups.bytes() > self.bytes_max
                && let Some(last) = self.groups.discard_last()
            {
                self.to = Some(last);
            }
        }
    }
}

/// Adds the records of one step, most of which share their block.
pub(crate) struct Adder<'a> {
    pub rows: &'a mut Rows,
    pub blocks: &'a mut BTreeMap<BlockId, Block>,
    pub block_offsets: i64,
    pub part: (usize, &'a Part),
    /// The first offset of the last record's block, and that block, which is not in the map meanwhile.
    pub block: Option<(i64, Block)>,
    pub older: Option<&'a mut OlderRecords>,
}

impl Adder<'_> {
    /// Returns what takes the readings of a record.
    #[inline]
    pub fn of(&mut self, record: &Record) -> impl FnMut(Reading<'_, '_>) {
        let offset = record.offset;
        let timestamp_ms = record.timestamp_ms;
        self.enter_block(offset);
        let mut older = self.older.as_deref_mut();
        let part = self.part.1;
        let rows = &mut *self.rows;
        let block = &mut self.block;
        move |reading| {
            if let Some(older) = older.take() {
                older.check((&part.topic, part.partition, offset), timestamp_ms);
            }
            if let Some((_, block)) = block {
                rows.add(reading, block);
            }
        }
    }

    /// Returns whether the shortcut has handled a record. It adds only to rows that this pass has taken.
    #[inline]
    pub fn take(&mut self, shortcut: &mut Shortcut, record: &RawRecord<'_>) -> bool {
        let taken = shortcut.summarize(record, &mut self.rows.groups);
        if let Some(Taken::Added(start_ms)) = taken {
            self.rows.has_readings = true;
            self.enter_block(record.offset);
            self.block.iter_mut().for_each(|(_, block)| block.taken = block.taken.max(start_ms));
            let place = (self.part.1.topic.as_str(), self.part.1.partition, record.offset);
            self.older.iter_mut().for_each(|older| older.check(place, record.timestamp_ms));
        }
        taken.is_some()
    }

    #[inline]
    fn enter_block(&mut self, offset: i64) {
        if self.block.as_ref().is_none_or(|(start, _)| !(*start..start + self.block_offsets).contains(&offset)) {
            self.file_block();
            let number = offset / self.block_offsets;
            let known = self.blocks.remove(&(self.part.0, number));
            self.block = Some((number * self.block_offsets, known.unwrap_or(Block { waiting: None, taken: i64::MIN })));
        }
    }

    pub fn file_block(&mut self) {
        self.blocks.extend(self.block.take().map(|(start, block)| ((self.part.0, start / self.block_offsets), block)));
    }
}
