//! Reads a lane from its end. Logs can only be read forwards, so it scans the offsets below those that it has returned,
//! and keeps as many of the last records as fit.

use std::collections::VecDeque;

use super::{
    Event,
    lane::Lane,
    scan::{Damage, Item, Step},
};
use crate::{MissCause, Position};

/// The number of offsets in the first scan.
const SPAN_FIRST: i64 = 16;
/// A scan has this many times the offsets of the previous one, if all of its records fitted.
const SPAN_GROWTH: i64 = 4;

#[derive(Debug)]
pub(super) struct Backward {
    /// The first offset of the lane's range.
    pub floor: i64,
    /// The position of the oldest event that was returned, or the end of the range.
    pub returned_from: Position,
    /// The last events of the current scan, oldest first.
    found: VecDeque<Item>,
    pub found_bytes: usize,
    /// Whether the current scan has dropped earlier events.
    is_trimmed: bool,
}

impl Lane {
    /// Turns a lane that has read nothing into one that reads its range from the end.
    pub(super) fn backwards(mut self) -> Self {
        let (floor, end) = (self.scan.position.offset.max(self.offsets.start), self.offsets.end);
        let returned_from = Position { offset: end, leader_epoch: None, ..self.scan.position };
        let returned_from = if floor < end { returned_from } else { self.scan.position };
        let found = VecDeque::new();
        self.backward = Some(Box::new(Backward { floor, returned_from, found, found_bytes: 0, is_trimmed: false }));
        self.must_check = false;
        self.scan_below(end, SPAN_FIRST);
        self
    }

    /// Begins a scan of up to `span` offsets below `end`.
    pub(super) fn scan_below(&mut self, end: i64, span: i64) {
        let Some(backward) = &mut self.backward else { return };
        (backward.found, backward.found_bytes, backward.is_trimmed) = (VecDeque::new(), 0, false);
        self.offsets = end.saturating_sub(span).max(backward.floor)..end;
        self.restart(Position { offset: self.offsets.start, leader_epoch: None, ..self.scan.position });
    }

    pub(super) fn decode_backward(&mut self, step: &mut Step<'_, '_>) -> Result<(), Damage> {
        let Some(backward) = &mut self.backward else { return Ok(()) };
        let (room, known) = (step.room, backward.found.len());
        step.takes_first = true;
        let decoded = self.scan.decode((self.partition, &self.offsets), step, &mut backward.found);
        backward.found_bytes += backward.found.range(known..).map(|item| item.bytes).sum::<usize>();
        while backward.found_bytes > room && backward.found.len() > 1 {
            backward.found_bytes -= backward.found.pop_front().map_or(0, |item| item.bytes);
            backward.is_trimmed = true;
        }
        decoded?;
        if self.is_read() {
            self.finish_scan();
        }
        Ok(())
    }

    /// Makes the events of the scan the next ones, and begins the scan below them.
    fn finish_scan(&mut self) {
        let Some(backward) = &mut self.backward else { return };
        let mut end = match backward.found.front() {
            Some(first) if backward.is_trimmed => first.position.offset,
            _ => self.offsets.start,
        };
        let span = match backward.is_trimmed {
            true => self.offsets.end - end,
            false => (self.offsets.end - end).saturating_mul(SPAN_GROWTH),
        };
        if let Some(Item { event: Event::Missed(missed), position, .. }) = backward.found.front_mut()
            && !backward.is_trimmed
            && missed.offsets.start == end
            && end > backward.floor
        {
            // The missed offsets may begin before the scan, and they are reported together.
            if missed.cause == MissCause::Deleted {
                (missed.offsets.start, position.offset, end) = (backward.floor, backward.floor, backward.floor);
            } else if missed.cause == MissCause::Gap {
                end = missed.offsets.end;
                backward.found.pop_front();
            }
        }
        self.items = backward.found.drain(..).rev().collect();
        self.scan_below(end, span.max(1));
    }
}
