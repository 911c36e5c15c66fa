//! Reconstructs a torn, corrupt or unreadable file header from the file's records.
//!
//! A header is synced together with the file's first records, so a torn header is never followed by a synced record. If
//! a sync mark shows that a record in the file was synced, the header was corrupted later. Stale records in a reused
//! file all precede the start of the replay. `scan` handles damaged records.

use super::{
    error::JournalError,
    file::{FILE_HEADER_LEN, FileHeader, JournalFile},
    record::{Header, Lsn, RECORD_HEADER_LEN},
};

/// The size of one read.
const WINDOW: usize = 256 * 1024;

/// Where replay starts, and the checksum of the record before it.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplayStart {
    pub from: Lsn,
    pub previous: u32,
}

/// Derives the header from the file's records at or after the start of the replay. Returns `None` if none of them was
/// ever synced.
///
/// # Errors
/// Fails on an I/O error.
pub(super) fn header(
    file: &JournalFile,
    salts: &[u64],
    replay: ReplayStart,
) -> Result<Option<FileHeader>, JournalError> {
    find_salted(file, salts, |header, _| header.lsn >= replay.from)
}

/// Like [`header`], for a file whose last record ends exactly at the start of the replay.
pub(super) fn header_before(
    file: &JournalFile,
    salts: &[u64],
    replay: ReplayStart,
) -> Result<Option<FileHeader>, JournalError> {
    find_salted(file, salts, |header, salt| {
        let end = header.lsn.0.saturating_add(header.record_len());
        end == replay.from.0 && Header::chain(&header.encode(salt)) == replay.previous
    })
}

fn find_salted(
    file: &JournalFile,
    salts: &[u64],
    lives: impl Fn(&Header, u64) -> bool,
) -> Result<Option<FileHeader>, JournalError> {
    for (place, salt) in salts.iter().enumerate() {
        if !salts[..place].contains(salt)
            && let Some(found) = find(file, *salt, |header| lives(header, *salt))?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn find(file: &JournalFile, salt: u64, lives: impl Fn(&Header) -> bool) -> Result<Option<FileHeader>, JournalError> {
    let mut window = vec![0; WINDOW.min(file.len as usize)];
    let mut first = None;
    let mut offset = FILE_HEADER_LEN;
    while offset + RECORD_HEADER_LEN as u64 <= file.len {
        let len = WINDOW.min((file.len - offset) as usize);
        file.read(&mut window[..len], offset)?;
        for (place, bytes) in (0..).step_by(8).zip(window[..len].windows(RECORD_HEADER_LEN).step_by(8)) {
            let Some(header) = bytes.first_chunk().and_then(|head| Header::decode(head, salt)) else { continue };
            let before = offset + place - FILE_HEADER_LEN;
            let Some(start) = header.lsn.0.checked_sub(before).map(Lsn) else { continue };
            let implied = FileHeader { start, previous: 0, boot_epoch: header.boot_epoch, len: file.len, salt };
            if before == 0 {
                first = Some(FileHeader { previous: header.previous, ..implied });
            }
            if !lives(&header) {
                continue;
            }
            match first {
                Some(first) if first.start == start => return Ok(Some(first)),
                _ if header.synced > start => return Ok(Some(implied)),
                _ => {}
            }
        }
        // Overlap the windows, so that a header on the boundary is not missed.
        offset += (len - RECORD_HEADER_LEN + 8) as u64 / 8 * 8;
    }
    Ok(None)
}
