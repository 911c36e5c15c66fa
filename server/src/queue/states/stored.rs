//! The stored form of the states. It consists of varints, because each write repeats all ranges. A lock is stored as an
//! available record, so a new leader repeats the attempt without counting it.

use std::ops::Range;

use tidemark_record::varint;
use tidemark_wire::queue::{DELAY_MS_MAX, QueueCounts};

use super::states::{Cause, Letters, RecordStates, Run, State, len};

/// No stored offset or count is larger, so their sums cannot overflow.
const NUMBER_MAX: i64 = 1 << 61;

impl RecordStates {
    /// `now_ms` is the monotonic time, and `wall_ms` the same moment on the wall clock.
    pub fn encode(&self, now_ms: u64, wall_ms: i64) -> Vec<u8> {
        let unlocked = |run: &Run| match run.state {
            State::Delayed { .. } => run.clone(),
            _ => Run { offsets: run.offsets.clone(), state: State::Available, ..*run },
        };
        let mut runs: Vec<Run> = self.runs.iter().map(unlocked).collect();
        runs.dedup_by(|next, run| run.join(next));
        let mut out = Vec::with_capacity(64 + 6 * runs.len());
        let mut write = |numbers: &[i64]| numbers.iter().for_each(|number| varint::write_i64(&mut out, *number));
        let batch_epoch = self.batch_epoch.map_or(0, |epoch| i64::from(epoch) + 1);
        write(&[self.queue_id, self.next_offset, batch_epoch, self.letter_number, self.redrive_number, wall_ms.max(0)]);
        write(&self.counts.values());
        write(&[self.lost.below_number, self.lost.from_offset]);
        write(&[runs.len() as i64, self.letters.len() as i64]);
        let mut end = 0;
        for run in runs {
            let delay_ms =
                if let State::Delayed { until_ms } = run.state { until_ms.saturating_sub(now_ms) } else { 0 };
            let failures = i64::from(run.failures) << 1 | i64::from(run.is_redriven);
            write(&[run.offsets.start - end, len(&run.offsets), failures, delay_ms as i64]);
            end = run.offsets.end;
        }
        for letters in &self.letters {
            write(&[letters.offsets.start, len(&letters.offsets), letters.attempts.into(), letters.cause as i64]);
        }
        out
    }

    /// Returns `None` if the bytes are damaged. A wrong wall clock can shorten a delay, and never makes it longer than
    /// it was at the write.
    pub fn decode(mut bytes: &[u8], now_ms: u64, wall_ms: i64) -> Option<Self> {
        let rest = &mut bytes;
        let [queue_id, next_offset, batch_epoch, letter_number, redrive_number, written_ms] = read(rest)?;
        let batch_epoch = Some(i32::try_from(batch_epoch - 1).ok()?).filter(|epoch| *epoch >= 0);
        let counts = QueueCounts::of_values(read(rest)?);
        let mut states =
            Self { queue_id, next_offset, batch_epoch, letter_number, redrive_number, counts, ..Self::default() };
        [states.lost.below_number, states.lost.from_offset] = read(rest)?;
        let ([runs, letters], passed_ms, mut end) = (read(rest)?, (wall_ms.max(0) - written_ms).max(0), 0);
        let range = |start: i64, len: i64, end_max: i64| -> Option<Range<i64>> {
            (len > 0 && start + len <= end_max).then_some(start..start + len)
        };
        for _ in 0..runs {
            let [gap, len, failures, delay_ms] = read(rest)?;
            let state = match delay_ms.min(DELAY_MS_MAX.into()) - passed_ms {
                ..=0 => State::Available,
                left_ms => State::Delayed { until_ms: now_ms + left_ms as u64 },
            };
            let (offsets, is_redriven) = (range(end + gap, len, next_offset)?, failures & 1 == 1);
            end = offsets.end;
            let failures = i16::try_from(failures >> 1).ok().filter(|failures| *failures < i16::MAX)?;
            states.runs.push(Run { offsets, failures, is_redriven, state });
        }
        for _ in 0..letters {
            let [start, len, attempts, cause] = read(rest)?;
            let cause = *[Cause::Rejected, Cause::Exhausted, Cause::Expired].get(cause as usize)?;
            let offsets = range(start, len, start + i64::from(i32::MAX))?;
            states.letters.push(Letters { offsets, attempts: attempts.try_into().ok()?, cause });
        }
        states.tidy();
        rest.is_empty().then_some(states)
    }

    /// Creates the states of a new queue from a random number.
    pub fn new(random: u64) -> Self {
        Self { queue_id: (random % NUMBER_MAX as u64) as i64, ..Self::default() }
    }

    /// Begins delivery anew at an offset. The counts and the unwritten letters stay.
    pub fn reset(&mut self, offset: i64) {
        (self.next_offset, self.batch_epoch, self.runs) = (offset, None, Vec::new());
        self.sequence += 1;
        self.tidy();
    }

    /// Forgets the offsets that the log has lost from its end, because other records will get them.
    pub fn truncate(&mut self, end_offset: i64) {
        (self.next_offset, self.batch_epoch) = (end_offset, None);
        self.sequence += 1;
        // While letters of an earlier loss remain, both count as one.
        let earlier = if self.lost.below_number > self.redrive_number { self.lost.from_offset } else { i64::MAX };
        (self.lost.below_number, self.lost.from_offset) =
            (self.letter_number + self.unwritten_letters(), end_offset.min(earlier));
        self.keep_only(&(0..end_offset));
    }
}

fn read<const N: usize>(bytes: &mut &[u8]) -> Option<[i64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = varint::read_i64(bytes).filter(|number| (0..=NUMBER_MAX).contains(number))?;
    }
    Some(numbers)
}
