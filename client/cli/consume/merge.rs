//! Merges the ranges of several partitions by timestamp, oldest or newest first.
//!
//! Each partition keeps its own order, even if its timestamps do not increase.

use std::{cmp::Reverse, collections::BinaryHeap};

use futures_util::future::try_join_all;
use tidemark_client::{ReadError, Record};

use super::{cursor::Cursor, print::Printer, range::Range};
use crate::failure::Failure;

/// The cursors, ordered by the timestamp of their next record.
struct Merger {
    cursors: Vec<Cursor>,
    newest_first: bool,
    heap: BinaryHeap<(Reverse<i64>, Reverse<usize>)>,
    /// The cursor that returned the last record. It advances only when another record is needed.
    last_used: Option<usize>,
}

impl Merger {
    async fn new(mut cursors: Vec<Cursor>, newest_first: bool) -> Result<Self, ReadError> {
        // The first fetches run concurrently.
        let heads = try_join_all(cursors.iter_mut().map(Cursor::head)).await?;
        let mut merged = Self { cursors, newest_first, heap: BinaryHeap::new(), last_used: None };
        for (index, head) in heads.into_iter().enumerate() {
            merged.rank(index, head);
        }
        Ok(merged)
    }

    fn rank(&mut self, index: usize, head: Option<i64>) {
        let rank = |timestamp_ms: i64| if self.newest_first { timestamp_ms.saturating_neg() } else { timestamp_ms };
        self.heap.extend(head.map(|timestamp_ms| (Reverse(rank(timestamp_ms)), Reverse(index))));
    }

    async fn next(&mut self) -> Result<Option<(&Cursor, Record)>, ReadError> {
        if let Some(index) = self.last_used.take() {
            let head = self.cursors[index].head().await?;
            self.rank(index, head);
        }
        let Some((_, Reverse(index))) = self.heap.pop() else { return Ok(None) };
        self.last_used = Some(index);
        let cursor = &mut self.cursors[index];
        Ok(cursor.take().map(|record| (&*cursor, record)))
    }
}

/// Prints the merged records until they end or `--max` is reached.
pub(super) async fn merge(cursors: Vec<Cursor>, newest_first: bool, printer: &mut Printer) -> Result<(), Failure> {
    let mut merged = Merger::new(cursors, newest_first).await?;
    while !printer.is_full() {
        let Some((cursor, record)) = merged.next().await? else { break };
        printer.print(cursor.topic(), cursor.partition(), &record)?;
    }
    Ok(())
}

/// Shrinks the ranges to the last `count` records of all partitions together. `cursor` reads a range backwards.
pub(super) async fn last(ranges: &mut [Range], count: u64, cursor: impl Fn(Range) -> Cursor) -> Result<(), ReadError> {
    let cursors = ranges.iter().filter(|range| range.offsets() > 0 && count > 0).map(|range| cursor(*range)).collect();
    let mut merged = Merger::new(cursors, true).await?;
    ranges.iter_mut().for_each(Range::empty);
    for _ in 0..count {
        let Some((cursor, record)) = merged.next().await? else { break };
        let partition = cursor.partition();
        ranges.iter_mut().filter(|range| range.partition == partition).for_each(|range| range.begin_at(record.offset));
    }
    Ok(())
}
