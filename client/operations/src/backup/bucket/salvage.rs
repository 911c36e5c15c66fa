//! Finds the intact batches in a section of a damaged pack.

use std::ops::Range;

use bytes::Bytes;
use tidemark_record::{BatchHeader, batch};

use super::pack::Section;

/// Whether the offsets of a batch agree with those of its neighbours. Its checksum does not cover them.
fn is_in_place(offsets: &[Range<i64>], place: usize, end: i64) -> bool {
    let own = &offsets[place];
    let before = offsets[..place].last().map(|before| before.end);
    let after = offsets.get(place + 1).map(|after| after.start);
    // Compaction leaves gaps, but hardly only one after the first batch.
    let is_only_gap =
        || place == 0 && offsets.len() > 2 && offsets[1..].windows(2).all(|pair| pair[0].end == pair[1].start);
    let fits_gap = after.is_some_and(|after| before.unwrap_or(0) <= own.start && own.end <= after && own.end < end);
    before == Some(own.start) || own.end == after.unwrap_or(end) || fits_gap && !is_only_gap()
}

/// Whether a batch does not begin where the last one ends, as after compaction. It could then have been anywhere in the gap.
pub(super) fn skips_offsets(mut run: &[u8]) -> bool {
    let mut end = None;
    while let Ok(header) = BatchHeader::parse(run) {
        if end.is_some_and(|end| end != header.base_offset) {
            return true;
        }
        end = Some(header.next_offset());
        run = run.get(header.size_in_bytes()..).unwrap_or_default();
    }
    false
}

/// Returns the runs of intact batches, with `None` for damage. A header that cannot be read ends them.
pub(super) fn intact_batches(bytes: &Bytes, section: &Section) -> Vec<Option<Bytes>> {
    let (mut offsets, mut places) = (Vec::new(), Vec::new());
    let mut position = 0;
    while let Ok(header) = BatchHeader::parse(&bytes[position..])
        && position + header.size_in_bytes() <= bytes.len()
    {
        offsets.push(header.base_offset..header.base_offset.saturating_add(i64::from(header.last_offset_delta) + 1));
        places.push(position..position + header.size_in_bytes());
        position += header.size_in_bytes();
    }
    let mut runs = Vec::from([Range::default()]);
    for (place, range) in places.into_iter().enumerate() {
        if !is_in_place(&offsets, place, section.end) || batch::verify(&bytes[range.clone()]).is_err() {
            runs.push(range.end..range.end);
        } else if let Some(run) = runs.last_mut() {
            run.end = range.end;
        }
    }
    if runs[0].len() == section.bytes as usize {
        return vec![Some(bytes.clone())];
    }
    runs.into_iter().flat_map(|run| [(!run.is_empty()).then(|| bytes.slice(run)), None]).collect()
}

#[cfg(test)]
mod tests {
    use tidemark_record::builder::sealed;

    use super::*;

    fn salvaged(bytes: Vec<u8>, end: i64) -> Vec<u8> {
        let length = bytes.len() as u32;
        let section = Section { series: 1, end, bytes: length, stored_bytes: length };
        intact_batches(&bytes.into(), &section).into_iter().flatten().flatten().collect()
    }

    fn batches(offsets: &[i64]) -> Vec<u8> {
        let batch = |&base_offset| sealed(BatchHeader { base_offset, last_offset_delta: 9, ..BatchHeader::EMPTY }, &[]);
        offsets.iter().flat_map(batch).collect()
    }

    #[test]
    fn a_batch_with_a_flipped_offset_never_returns() {
        let offsets = [100, 110, 120, 130, 140];
        for (place, bit) in (0..5).flat_map(|place| (0..64).map(move |bit| (place, bit))) {
            let mut flipped = offsets;
            flipped[place] ^= 1 << bit;
            let rest = salvaged(batches(&flipped), 150);
            let mut found = rest.chunks(batch::HEADER_LEN).map(|one| BatchHeader::parse(one).unwrap().base_offset);
            assert!(found.all(|offset| offset != offsets[place] && offsets.contains(&offset)), "{flipped:?}");
        }
        assert_eq!(salvaged(batches(&[100, 110, 99, 130, 140]), 150), batches(&[100, 110, 130, 140]));
    }

    #[test]
    fn the_gaps_of_compaction_are_no_damage() {
        let compacted = batches(&[3, 40, 50, 90]);
        assert_eq!(salvaged(compacted.clone(), 100), compacted);
    }
}
