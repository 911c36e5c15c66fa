//! Rewrites the tail of the journal at startup.
//!
//! After a failed sync the kernel marks the pages as clean. They can still be read, but no sync writes them, and a
//! power cut loses them. Only the sync marks show which syncs succeeded. The same bytes go to the same positions, so an
//! interruption is harmless. `recovery` syncs them afterwards.

use std::io::IoSlice;

use super::{
    error::JournalError,
    file::{FILE_HEADER_LEN, at},
    record::{Lsn, RECORD_HEADER_LEN},
    scan::Part,
};

/// Bytes read and written at once.
const PIECE: usize = 1 << 20;

/// Rewrites the bytes between `synced` and `end`, including file headers in that range and the zeros after the last
/// record.
pub(super) fn write_again(parts: &[Part], synced: Lsn, end: Lsn) -> Result<(), JournalError> {
    for (place, part) in parts.iter().enumerate() {
        let start = part.header.start;
        let upto = parts.get(place + 1).map_or(end, |next| next.header.start);
        if upto < synced {
            continue;
        }
        let offset = |lsn: Lsn| FILE_HEADER_LEN.saturating_add(lsn.0.saturating_sub(start.0));
        // A header is synced together with the first records.
        let from = if start < synced { offset(synced) } else { 0 };
        copy_onto_itself(part, from, offset(upto).saturating_add(RECORD_HEADER_LEN as u64))?;
    }
    Ok(())
}

fn copy_onto_itself(part: &Part, mut from: u64, to: u64) -> Result<(), JournalError> {
    let (file, path, to) = (&part.file.file, &part.file.path, to.min(part.file.len));
    let mut bytes = vec![0; PIECE.min(to.saturating_sub(from) as usize)];
    while from < to {
        let piece = &mut bytes[..PIECE.min((to - from) as usize)];
        part.file.read(piece, from)?;
        at(path, file.write_all_at(&[IoSlice::new(piece)], from))?;
        from += piece.len() as u64;
    }
    Ok(())
}
