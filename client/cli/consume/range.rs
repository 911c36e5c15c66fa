//! Resolves `--from` and `--to` to offsets in each partition when the command starts.

use tidemark_client::{
    Admin, Isolation,
    admin::{ListedOffset, OffsetSpec},
};

use crate::{failure::Failure, position::Position};

/// The offsets `from..end` of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Range {
    pub partition: i32,
    /// The offset of the first fetch. It is always inside the log.
    pub start: i64,
    /// Records below this offset are skipped. It exceeds `start` only if the requested offset does not exist yet.
    pub from: i64,
    /// Exclusive.
    pub end: i64,
    /// The log start offset when the command started.
    pub earliest: i64,
    /// The end of the log when the command started.
    pub latest: i64,
}

impl Range {
    /// Returns the number of offsets, which is an upper bound for the number of records.
    pub(super) fn offsets(&self) -> u64 {
        self.end.saturating_sub(self.start.max(self.from)).max(0) as u64
    }

    /// Makes the range empty.
    pub(super) fn empty(&mut self) {
        (self.start, self.from) = (self.end, self.end);
    }

    /// Moves the start to an offset inside the range.
    pub(super) fn begin_at(&mut self, offset: i64) {
        (self.start, self.from) = (offset, offset);
    }

    fn new(partition: i32, log: (i64, i64), from: Option<i64>, to: Option<i64>) -> Self {
        let (earliest, latest) = log;
        let from = from.unwrap_or(latest);
        Self {
            partition,
            start: from.clamp(earliest, latest.max(earliest)),
            from,
            end: to.unwrap_or(latest).min(latest),
            earliest,
            latest,
        }
    }
}

/// Looks up the bounds of each partition and the offsets of the two positions. No range extends past the current end.
pub(super) async fn resolve(
    admin: &Admin,
    topic: &str,
    partitions: &[i32],
    span: std::ops::Range<Position>,
    now_ms: i64,
    isolation: Isolation,
) -> Result<Vec<Range>, Failure> {
    let ask = async |spec: OffsetSpec| -> Result<Vec<ListedOffset>, Failure> {
        let requested: Vec<_> = partitions.iter().map(|partition| (topic, *partition, spec)).collect();
        let responses = admin.list_offsets_for(&requested, isolation).await;
        responses.into_iter().map(|(_, _, offset)| offset.map_err(Failure::from)).collect()
    };
    let earliest = ask(OffsetSpec::Earliest).await?;
    let latest = ask(OffsetSpec::Latest).await?;
    let place = async |position: Position| -> Result<Vec<Option<i64>>, Failure> {
        let offset = |found: &ListedOffset| found.offset;
        Ok(match position {
            Position::Earliest => earliest.iter().map(offset).collect(),
            Position::Latest => latest.iter().map(offset).collect(),
            Position::Offset(offset) => vec![Some(offset); partitions.len()],
            Position::Time(moment) => {
                ask(OffsetSpec::Timestamp(moment.resolve(now_ms))).await?.iter().map(offset).collect()
            }
        })
    };
    let (from, to) = (place(span.start).await?, place(span.end).await?);
    let known = |offsets: &[ListedOffset], place: usize| offsets.get(place).and_then(|found| found.offset).unwrap_or(0);
    let range = |(place, partition): (usize, &i32)| {
        Range::new(*partition, (known(&earliest, place), known(&latest, place)), from[place], to[place])
    };
    Ok(partitions.iter().enumerate().map(range).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_stay_inside_the_log() {
        let range = Range::new(0, (10, 20), Some(5), Some(25));
        assert_eq!((range.start, range.end, range.offsets()), (10, 20, 10));
        let range = Range::new(0, (10, 20), Some(12), Some(15));
        assert_eq!((range.start, range.end, range.offsets()), (12, 15, 3));
        let empty = Range::new(0, (10, 20), Some(15), Some(12));
        assert_eq!(empty.offsets(), 0);
    }

    #[test]
    fn a_time_without_a_record_is_the_end() {
        let range = Range::new(0, (10, 20), None, None);
        assert_eq!((range.start, range.end), (20, 20));
    }

    #[test]
    fn a_future_offset_is_awaited_and_earlier_records_are_skipped() {
        let range = Range::new(0, (10, 20), Some(30), None);
        assert_eq!((range.start, range.from, range.offsets()), (20, 30, 0));
    }
}
