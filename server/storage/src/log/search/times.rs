//! The index of times. A file has the zones of its range, and the footer of a slice has one for each chunk.

use std::{io, ops::Range};

use bytes::Bytes;
use tidemark_record::{BatchHeader, Record, Records, batch, builder};
use tidemark_wire::{payload::PayloadClock, zone::Zone};

use super::{
    Candidates, IndexFile, Span,
    thin::{INFLATED_BYTES_MAX, is_abort, whole_batches},
};

/// A zone of a file ends with the batch that reaches this size.
const ZONE_BYTES: usize = if cfg!(test) { 512 } else { 64 << 10 };
/// A query reads a timestamp beyond the year 9999 as a count in another unit.
const TIMESTAMP_END: i64 = 253_402_300_800_000;

/// Passes each record of a batch in `bytes` to `visit`, with its times. Returns `None` if they cannot all be known.
pub(super) fn for_each_record(
    (bytes, header, batch): (&Bytes, &BatchHeader, &[u8]),
    clock: Option<&dyn PayloadClock>,
    mut visit: impl FnMut(Record<'_>, &[i64]),
) -> Option<()> {
    batch::verify(batch).ok()?;
    let records = match builder::inflated(header, batch, INFLATED_BYTES_MAX).ok()? {
        std::borrow::Cow::Borrowed(records) => bytes.slice_ref(records),
        std::borrow::Cow::Owned(records) => records.into(),
    };
    let mut times = Vec::new();
    for record in Records::new(&records, header.records_count) {
        let record = record.ok()?;
        let timestamp_ms = header.timestamp_of(record.timestamp_delta);
        times.clear();
        if clock.is_some_and(|clock| !clock.read(&records, &record, timestamp_ms, &mut times)) {
            return None;
        }
        visit(record, if times.is_empty() { std::slice::from_ref(&timestamp_ms) } else { &times });
    }
    Some(())
}

/// Returns the zones of the whole batches with these offsets. Each but the last has at least `zone_bytes`.
pub(crate) fn zones(
    bytes: &Bytes,
    offsets: Range<i64>,
    clock: Option<&dyn PayloadClock>,
    zone_bytes: usize,
) -> Vec<Zone> {
    let mut zones = Vec::new();
    let mut zone = Zone::new(offsets.start);
    let mut filled = 0;
    for (header, batch) in whole_batches(bytes, offsets.start, offsets.end) {
        if filled >= zone_bytes {
            zones.push(zone);
            zone = Zone::new(zone.end);
            filled = 0;
        }
        zone.has_unused |= header.base_offset > zone.end || header.is_control() && is_abort(&header, batch);
        let add = |_: Record<'_>, times: &[i64]| {
            times.iter().for_each(|ms| if *ms < TIMESTAMP_END { zone.add(*ms) } else { zone.add_all_times() });
        };
        if !header.is_control() && for_each_record((bytes, &header, batch), clock, add).is_none() {
            zone.add_all_times();
        }
        zone.end = header.next_offset();
        filled += batch.len();
    }
    zones.push(zone);
    zones
}

/// Returns the entries of a file for the batches with these offsets.
pub(crate) fn entries(bytes: &Bytes, offsets: Range<i64>, clock: Option<&dyn PayloadClock>) -> Vec<u64> {
    zones(bytes, offsets, clock, ZONE_BYTES).iter().flat_map(Zone::to_words).collect()
}

pub(crate) fn search(file: &IndexFile, span: Span, wanted: &Range<i64>, needs_gaps: bool) -> io::Result<Candidates> {
    let zones: Vec<_> = file.read_all()?.as_chunks().0.iter().map(Zone::from_words).collect();
    Ok(candidates(span.start, &zones, wanted, needs_gaps))
}

pub(crate) fn candidates(start: i64, zones: &[Zone], wanted: &Range<i64>, needs_gaps: bool) -> Candidates {
    let starts = [start].into_iter().chain(zones.iter().map(|zone| zone.end));
    let runs = starts.zip(zones).filter(|(_, zone)| zone.may_have(wanted) || needs_gaps && zone.has_unused);
    Candidates::new(start..zones.last().map_or(start, |last| last.end), runs.map(|(start, zone)| start..zone.end))
}
