//! Numbers dead letters, and makes their originals available again. A letter gets its number before it is written, so
//! one that a new leader writes a second time is still redriven only once.

use std::ops::Range;

use tidemark_wire::queue::{APPENDED, LetterOrigin, RedriveRecordsResponse};

use super::states::{RecordStates, Run, len};

/// A redrive stops at this many ranges, because each write of the state repeats them all.
pub(super) const RUNS_MAX: usize = 20_000;

/// The letters whose offset may have another record now, because the log has lost its end.
#[derive(Debug, Clone, Copy, Default)]
pub struct LostOriginals {
    pub(super) below_number: i64,
    pub(super) from_offset: i64,
}

impl LostOriginals {
    pub fn includes(self, number: i64, offset: i64) -> bool {
        number < self.below_number && offset >= self.from_offset
    }
}

impl RecordStates {
    /// Forgets the first letters.
    pub fn letters_written(&mut self, mut count: i64) {
        self.letter_number += count;
        self.sequence += 1;
        self.letters.retain_mut(|letters| {
            let written = count.min(len(&letters.offsets));
            letters.offsets.start += written;
            count -= written;
            !letters.offsets.is_empty()
        });
        self.tidy();
    }

    fn is_gone(&self, number: i64, offset: i64, log_start_offset: i64) -> bool {
        offset != APPENDED && (offset < log_start_offset || self.lost.includes(number, offset))
    }

    /// Returns the numbers of the letters that have not been redriven, and whose originals have left the log.
    pub fn lost_originals(&self, letters: &[LetterOrigin], log_start_offset: i64) -> Vec<i64> {
        let open = self.redrive_number..self.letter_number + self.unwritten_letters();
        let lost = letters.iter().filter(|letter| {
            open.contains(&letter.number) && self.is_gone(letter.number, letter.offset, log_start_offset)
        });
        lost.map(|letter| letter.number).collect()
    }

    /// Makes finished records available.
    pub(super) fn reopen(&mut self, offsets: &Range<i64>) {
        let run = self.returned(Run { is_redriven: true, ..Run::available(offsets.clone()) });
        self.replace(offsets, Some(run));
        self.holds.examined_until = self.holds.examined_until.min(offsets.start);
    }

    /// Gives the originals of letters a new set of attempts.
    pub fn redrive(&mut self, letters: &[LetterOrigin], log_start_offset: i64) -> RedriveRecordsResponse {
        let (mut result, next_number) =
            (RedriveRecordsResponse::default(), self.letter_number + self.unwritten_letters());
        for &LetterOrigin { number, offset } in letters {
            match () {
                () if !(self.redrive_number..next_number).contains(&number) => continue,
                () if self.runs.len() >= RUNS_MAX && (offset != APPENDED || result.postponed > 0) => {
                    result.postponed += 1;
                    continue;
                }
                () if self.is_gone(number, offset, log_start_offset) => result.gone += 1,
                () => {
                    // After a reset, the record may be waiting already.
                    if offset < self.next_offset && self.run_at(offset).is_none() {
                        self.revive(offset..offset + 1);
                        self.reopen(&(offset..offset + 1));
                    }
                    self.counts.redriven += 1;
                    result.redriven += 1;
                }
            }
            self.redrive_number = number + 1;
            self.sequence += 1;
        }
        self.tidy();
        result
    }
}
