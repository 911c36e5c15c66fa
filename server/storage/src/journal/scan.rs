//! Scans the journal's records in order, and distinguishes damage from a torn tail.

use super::{
    error::JournalError,
    file::{FILE_HEADER_LEN, FileHeader, JournalFile},
    record::{Header, Lsn, RECORD_HEADER_LEN, ReplicaId, TornTail},
};
use crate::os::{checksum, zeros};

/// Bytes read ahead at once.
const WINDOW: usize = 256 * 1024;

/// A range of the stream that was synced but can no longer be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Damage {
    /// First bad byte.
    pub from: Lsn,
    /// The first good byte after the range.
    pub to: Lsn,
    /// The replica and Raft index of the bad record, if its header is intact.
    pub entry: Option<(ReplicaId, u64)>,
    /// The only affected replica, if the range is a single record with an intact header.
    pub only: Option<ReplicaId>,
}

impl Damage {
    /// Describes a damaged range. `named` is the header of its first record, if intact.
    pub(super) fn of(from: Lsn, to: Lsn, named: Option<&Header>) -> Self {
        let about = named.and_then(|header| Some((header.about()?, header)));
        let entry = about.map(|(replica, header)| (replica, header.index));
        let only = about.filter(|(_, header)| from.0 + header.record_len() == to.0).map(|(replica, _)| replica);
        Self { from, to, entry, only }
    }
}

/// One file of the stream with its header.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub file: JournalFile,
    pub header: FileHeader,
    /// The header was reconstructed from the records, because the stored one is torn or corrupt.
    pub salvaged: bool,
}

impl Part {
    /// Whether the file has been truncated.
    pub fn cut_off(&self) -> bool {
        self.file.len < self.header.len
    }
}

/// A good record: its header; the payload is in the scanner.
pub(super) struct ValidRecord {
    pub header: Header,
    pub end: Lsn,
}

/// Reads records one by one.
pub(super) struct Scanner<'a> {
    parts: &'a [Part],
    part: usize,
    at: Lsn,
    /// The checksum that the next record must refer to. `None` directly after damage.
    chain: Option<u32>,
    boot_epoch: u32,
    window: Vec<u8>,
    window_at: u64,
    payload: Vec<u8>,
    /// Damage that no good record follows.
    at_end: Option<Damage>,
    /// The lowest boot epoch that a record after the start of the scan can have.
    oldest_boot_epoch: u32,
    /// Records that are not known to be synced exist past the end of the stream.
    any_behind: bool,
    torn: Option<TornTail>,
    synced: Lsn,
}

impl<'a> Scanner<'a> {
    /// Starts at `from`, which is inside `parts` or at the end of the last one. `oldest_boot_epoch` is that of the
    /// preceding records.
    pub fn new(parts: &'a [Part], (from, previous): (Lsn, u32), oldest_boot_epoch: u32) -> Self {
        let part = parts.iter().rposition(|part| part.header.start <= from).unwrap_or(0);
        Self {
            parts,
            part,
            at: from,
            chain: Some(previous),
            boot_epoch: 0,
            window: Vec::new(),
            window_at: 0,
            payload: Vec::new(),
            at_end: None,
            oldest_boot_epoch,
            any_behind: false,
            torn: None,
            synced: Lsn(0),
        }
    }

    /// The position of the next record and the checksum that it would refer to.
    pub fn position(&self) -> (Lsn, u32) {
        (self.at, self.chain.unwrap_or(0))
    }

    /// Damage that the stream ends with.
    pub fn damage_at_end(&self) -> Option<Damage> {
        self.at_end
    }

    /// The torn tail, unless the stream ends cleanly.
    pub fn torn(&self) -> Option<TornTail> {
        self.torn
    }

    /// The highest sync mark in the records read so far.
    pub fn synced(&self) -> Lsn {
        self.synced
    }

    /// The part that holds the position.
    pub fn part(&self) -> usize {
        self.part
    }

    /// The payload of the record returned last.
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// The next good record, and the damage skipped to reach it. `None` at the end of the stream.
    pub fn next(&mut self) -> Result<Option<(ValidRecord, Option<Damage>)>, JournalError> {
        if let Some(good) = self.try_record()? {
            return Ok(Some((good, None)));
        }
        // This loops if a file was truncated directly after its header.
        while self.enter_next_part(|header, at| header.start == at) {
            if let Some(good) = self.try_record()? {
                return Ok(Some((good, None)));
            }
        }
        let from = self.at;
        let named = self.header_at(from)?.filter(|header| Some(header.previous) == self.chain);
        if !self.find_synced_beyond(from)? {
            self.at = from;
            self.detect_torn_tail(named.as_ref())?;
            return Ok(None);
        }
        let damage = Damage::of(from, self.at, named.as_ref());
        self.chain = None;
        match self.try_record()? {
            Some(good) => Ok(Some((good, Some(damage)))),
            // The header is intact but the payload is not. Continue after it, and merge adjacent damage.
            None => match self.next()? {
                Some((good, more)) => {
                    let to = more.map_or(good.header.lsn, |more| more.to);
                    Ok(Some((good, Some(Damage::of(from, to, named.as_ref())))))
                }
                None => {
                    self.at_end = Some(damage);
                    Ok(None)
                }
            },
        }
    }

    /// Determines whether a torn tail follows the end. `named` is the header at that position, if intact.
    fn detect_torn_tail(&mut self, named: Option<&Header>) -> Result<(), JournalError> {
        let len = named.map_or(0, Header::record_len);
        let more = self.any_behind || !self.is_blank(Lsn(self.at.0.saturating_add(len)))?;
        let only = named.filter(|_| !more).and_then(Header::about);
        self.torn = (named.is_some() || more).then_some(TornTail { only });
        Ok(())
    }

    /// Whether the place of a header holds only zeros, up to the end of the file.
    fn is_blank(&mut self, at: Lsn) -> Result<bool, JournalError> {
        let offset = self.file_offset(at);
        let left = self.parts.get(self.part).map_or(0, |part| part.file.len.saturating_sub(offset));
        let mut bytes = [0; RECORD_HEADER_LEN];
        let bytes = &mut bytes[..RECORD_HEADER_LEN.min(usize::try_from(left).unwrap_or(usize::MAX))];
        Ok(!self.read(bytes, offset)? || bytes.iter().all(|byte| *byte == 0))
    }

    fn enter_next_part(&mut self, fits: impl Fn(&FileHeader, Lsn) -> bool) -> bool {
        match self.parts.get(self.part + 1) {
            Some(next) if fits(&next.header, self.at) && next.header.boot_epoch >= self.boot_epoch => {
                self.part += 1;
                self.window.clear();
                true
            }
            _ => false,
        }
    }

    fn try_record(&mut self) -> Result<Option<ValidRecord>, JournalError> {
        let (Some(header), Some(part)) = (self.header_at(self.at)?, self.parts.get(self.part)) else { return Ok(None) };
        if self.chain.is_some_and(|chain| chain != header.previous) || header.boot_epoch < self.boot_epoch {
            return Ok(None);
        }
        let end = Lsn(self.at.0 + header.record_len());
        let mut payload = std::mem::take(&mut self.payload);
        payload.resize(header.payload_len as usize, 0);
        let position = self.file_offset(self.at) + RECORD_HEADER_LEN as u64;
        let whole = self.read(&mut payload, position)?;
        let good = whole && checksum::crc32c(&payload) == header.payload_crc;
        self.payload = payload;
        if !good {
            return Ok(None);
        }
        self.chain = Some(Header::chain(&header.encode(part.header.salt)));
        self.boot_epoch = header.boot_epoch;
        self.synced = self.synced.max(header.synced);
        self.at = end;
        Ok(Some(ValidRecord { header, end }))
    }

    /// The header at a position, if its checksum is valid and it carries that position.
    fn header_at(&mut self, at: Lsn) -> Result<Option<Header>, JournalError> {
        let mut bytes = [0; RECORD_HEADER_LEN];
        let offset = self.file_offset(at);
        let Some(part) = self.parts.get(self.part) else { return Ok(None) };
        if !self.read(&mut bytes, offset)? {
            return Ok(None);
        }
        Ok(Header::decode(&bytes, part.header.salt).filter(|header| header.lsn == at))
    }

    /// Advances to a later record whose sync mark proves that `from` was synced. Returns whether there is one.
    fn find_synced_beyond(&mut self, from: Lsn) -> Result<bool, JournalError> {
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::DamageTakenForTheEnd.is_planted() {
            return Ok(false);
        }
        let mut at = Lsn(from.0 + 8);
        let here = self.part;
        loop {
            let len = self.parts.get(self.part).map_or(0, |part| part.file.len);
            while self.file_offset(at).saturating_add(RECORD_HEADER_LEN as u64) <= len {
                if let Some(header) = self.header_at(at)?.filter(|header| header.boot_epoch >= self.boot_epoch) {
                    if header.synced > from {
                        self.at = at;
                        return Ok(true);
                    }
                    self.any_behind |= header.boot_epoch >= self.oldest_boot_epoch;
                }
                at.0 += 8;
            }
            self.at = from;
            if !self.enter_next_part(|header, at| header.start > at) {
                self.part = here;
                self.window.clear();
                return Ok(false);
            }
            at = self.parts[self.part].header.start;
        }
    }

    fn file_offset(&self, at: Lsn) -> u64 {
        self.parts.get(self.part).map_or(u64::MAX, |part| FILE_HEADER_LEN + at.0.saturating_sub(part.header.start.0))
    }

    /// Fills `out` from the current file; false where the file ends first.
    fn read(&mut self, out: &mut [u8], offset: u64) -> Result<bool, JournalError> {
        let Some(part) = self.parts.get(self.part) else { return Ok(false) };
        let end = offset.saturating_add(out.len() as u64);
        if end > part.file.len {
            return Ok(false);
        }
        if out.len() > WINDOW {
            part.file.read(out, offset)?;
            return Ok(true);
        }
        if offset < self.window_at || end > self.window_at + self.window.len() as u64 {
            zeros::resize(&mut self.window, WINDOW.min((part.file.len - offset) as usize));
            self.window_at = offset;
            part.file.read(&mut self.window, offset)?;
        }
        let start = (offset - self.window_at) as usize;
        out.copy_from_slice(&self.window[start..start + out.len()]);
        Ok(true)
    }
}
