//! Decodes the fetched batches of one partition in steps of bounded memory and time, and selects their records.

use std::{collections::VecDeque, ops::Range};

use bytes::{Bytes, BytesMut};
use tidemark_record::{Compression, decoder::PIECE_BYTES};

use super::Event;
use crate::{
    Batch, Fetched, Header, LentRecord, Missed, Position, STREAMED_BATCH_BYTES_MAX, Visitor,
    reader::decode::{BatchRecords, Upcoming},
};

/// A step ends after it has decompressed or skipped this much.
const WORK_BYTES_MAX: usize = 4 << 20;

/// An event that waits for its turn.
#[derive(Debug)]
pub(super) struct Item {
    pub event: Event,
    /// A reader that starts here gets the event first.
    pub position: Position,
    pub bytes: usize,
}

/// The terms of one step of decoding.
pub(super) struct Step<'a, 'v> {
    pub timestamps: Option<&'a Range<i64>>,
    /// The memory that the step may still fill.
    pub room: usize,
    /// Whether the first record is decoded even if it exceeds the room.
    pub takes_first: bool,
    /// The bytes that the step has decompressed or skipped.
    pub work: usize,
    /// Gets the records in place of the queue.
    pub visit: Option<&'a mut Visitor<'v>>,
}

/// A batch that cannot be decoded: its base offset, and the cause.
pub(super) type Damage = (i64, String);

#[derive(Debug)]
enum Input {
    Batch(Batch),
    Missed(Box<Missed>, Position),
    /// The end of a response, which frees its bytes.
    Reached(Position, usize),
}

/// A forward pass over the offsets of one partition.
#[derive(Debug)]
pub(super) struct Scan {
    /// Everything before it has been decoded or skipped.
    pub position: Position,
    /// The offset after the input.
    pub fetched_until: i64,
    /// Whether a record was later than the selected timestamps.
    pub has_later_record: bool,
    input: VecDeque<Input>,
    pub input_bytes: usize,
    /// The batch that is being decoded, and the first offset that it had to deliver.
    current: Option<Box<(BatchRecords, i64)>>,
}

impl Scan {
    pub fn new(position: Position) -> Self {
        let (fetched_until, input) = (position.offset, VecDeque::new());
        Self { position, fetched_until, has_later_record: false, input, input_bytes: 0, current: None }
    }

    /// Drops the input. It must be fetched again from `position`.
    pub fn restart(&mut self, position: Position) {
        *self = Self { has_later_record: self.has_later_record, ..Self::new(position) };
    }

    pub fn has_input(&self) -> bool {
        self.current.is_some() || !self.input.is_empty()
    }

    pub fn is_inside_batch(&self) -> bool {
        self.current.is_some()
    }

    pub fn bytes(&self) -> usize {
        self.input_bytes + self.current.as_ref().map_or(0, |current| current.0.decoder.memory_bytes())
    }

    pub fn add_batches(&mut self, fetched: Fetched, next: Position) {
        let bytes = fetched.response_bytes + fetched.batches.len() * size_of::<Input>();
        self.input.extend(fetched.batches.into_iter().map(Input::Batch).chain([Input::Reached(next, bytes)]));
        (self.fetched_until, self.input_bytes) = (next.offset, self.input_bytes + bytes);
    }

    pub fn add_missed(&mut self, missed: Missed, next: Position) {
        self.input.push_back(Input::Missed(Box::new(missed), next));
        self.fetched_until = next.offset;
    }

    /// Adds the events of `offsets` to `items` until the step or the input ends. Returns the record that did not fit.
    pub fn decode(
        &mut self,
        (partition, offsets): (i32, &Range<i64>),
        step: &mut Step<'_, '_>,
        items: &mut VecDeque<Item>,
    ) -> Result<Option<Upcoming>, Damage> {
        let mut arena = BytesMut::new();
        while self.position.offset < offsets.end && step.work < WORK_BYTES_MAX {
            let Some((records, first)) = self.current.as_deref_mut() else {
                let Some(input) = self.input.pop_front() else {
                    // An idle partition holds no buffer.
                    self.input = VecDeque::new();
                    return Ok(None);
                };
                self.begin(input, offsets, step, items)?;
                if step.visit.is_some() && !items.is_empty() {
                    return Ok(None);
                }
                continue;
            };
            let header = records.header;
            let damage = |cause| (header.base_offset, cause);
            let leader_epoch = Some(header.partition_leader_epoch).filter(|epoch| *epoch >= 0);
            let topic_id = self.position.topic_id;
            let at = |offset: i64| Position { topic_id, offset: offset.min(header.next_offset()), leader_epoch };
            if let Some(visit) = &mut step.visit {
                let wanted = offsets.start.max(*first)..offsets.end;
                let lent = records.lend(&wanted, step.timestamps, visit);
                step.work += lent.bytes;
                self.has_later_record |= lent.has_later_record;
                if lent.next_offset > self.position.offset {
                    self.position = at(lent.next_offset);
                }
                if lent.is_stopped {
                    return Ok(None);
                }
            }
            let Some(upcoming) = records.peek().map_err(damage)?.filter(|upcoming| upcoming.offset < offsets.end)
            else {
                (self.position, self.current) = (at(offsets.end), None);
                continue;
            };
            let is_in_time = step.timestamps.is_none_or(|wanted| wanted.contains(&upcoming.timestamp_ms));
            if upcoming.offset < offsets.start.max(*first) || !is_in_time {
                self.has_later_record |= step.timestamps.is_some_and(|wanted| upcoming.timestamp_ms >= wanted.end);
                records.skip(&upcoming).map_err(damage)?;
            } else if let Some(visit) = &mut step.visit {
                // This record lies across the end of what was decompressed.
                if !visit(LentRecord::of(&records.take(&upcoming, |bytes| bytes).map_err(damage)?)) {
                    step.work = WORK_BYTES_MAX;
                }
            } else if upcoming.bytes() + size_of::<Item>() > step.room && !step.takes_first {
                self.position = at(upcoming.offset);
                return Ok(Some(upcoming));
            } else {
                let is_own = upcoming.bytes() > PIECE_BYTES && header.compression() != Some(Compression::None);
                let store = |bytes: Bytes| if is_own { bytes } else { copy(&mut arena, &bytes, step.room) };
                let record = records.take(&upcoming, store).map_err(damage)?;
                let bytes = upcoming.bytes() + size_of::<Item>() + record.headers.len() * size_of::<Header>();
                items.push_back(Item { event: Event::Record(partition, record), position: at(upcoming.offset), bytes });
                (step.room, step.takes_first) = (step.room.saturating_sub(bytes), false);
            }
            step.work += upcoming.bytes();
            if upcoming.offset >= self.position.offset {
                self.position = at(upcoming.offset.saturating_add(1));
            }
        }
        Ok(None)
    }

    fn begin(
        &mut self,
        input: Input,
        offsets: &Range<i64>,
        step: &Step<'_, '_>,
        items: &mut VecDeque<Item>,
    ) -> Result<(), Damage> {
        match input {
            Input::Batch(Batch { header, .. })
                if step.timestamps.is_some_and(|wanted| (0..wanted.start).contains(&header.max_timestamp)) => {}
            Input::Batch(batch) => {
                let records = BatchRecords::new(&batch, STREAMED_BATCH_BYTES_MAX);
                let records = records.map_err(|cause| (batch.header.base_offset, cause))?;
                self.current = Some(Box::new((records, self.position.offset)));
            }
            Input::Missed(mut missed, next) => {
                missed.offsets = missed.offsets.start.max(offsets.start)..missed.offsets.end.min(offsets.end);
                if !missed.offsets.is_empty() {
                    let bytes = size_of::<Item>();
                    items.push_back(Item { event: Event::Missed(*missed), position: self.position, bytes });
                }
                self.position = Position { offset: next.offset.min(offsets.end), ..next };
            }
            Input::Reached(next, bytes) => {
                self.position = Position { offset: next.offset.min(offsets.end), ..next };
                self.input_bytes -= bytes;
            }
        }
        Ok(())
    }
}

/// Copies a record next to the previous one, so that it keeps neither its response nor skipped records in memory.
fn copy(arena: &mut BytesMut, bytes: &[u8], room: usize) -> Bytes {
    if arena.capacity() < bytes.len() {
        *arena = BytesMut::with_capacity(room.min(PIECE_BYTES).max(bytes.len()));
    }
    arena.extend_from_slice(bytes);
    arena.split().freeze()
}
