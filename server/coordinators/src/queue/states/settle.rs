//! Applies acknowledgements: those of members, which succeed together, and those of tokens, which succeed one by one.

use std::ops::Range;

use tidemark_wire::{
    queue::{EXPIRE, FINISHED, HeldLock, LOCK_LOST, RETURN, SETTLED, WHOLE_TOKEN},
    share::{ACCEPT, AcknowledgedRange, REJECT, RELEASE, RENEW},
};

use super::states::{Cause, Holder, Letters, Moment, RecordStates, Run, State, len};
use crate::queue::QueueError;

/// How many ranges of settled records are remembered, so that a repeated request succeeds.
const RECEIPTS_MAX: usize = 4096;
/// How many tokens are remembered that must acquire nothing.
const WITHDRAWN_MAX: usize = 64;

/// Records that a token has settled.
#[derive(Debug, Clone)]
pub(super) struct Receipt {
    offsets: Range<i64>,
    token: i64,
    action: i8,
}

impl RecordStates {
    /// Applies all acknowledgements or none. The ranges must ascend, and have one type or one for each offset. As in
    /// Kafka, offsets below the start offset are ignored.
    pub fn acknowledge(
        &mut self,
        holder: &Holder,
        ranges: &[AcknowledgedRange],
        at: Moment<'_>,
    ) -> Result<(), QueueError> {
        let mut settled = Vec::new();
        for range in ranges {
            if range.last_offset >= self.next_offset {
                let unknown = QueueError::Invalid("the acknowledged records have not been fetched");
                return Err(if self.runs.is_empty() { QueueError::NotLocked } else { unknown });
            }
            let mut start = range.first_offset;
            for alike in range.types.chunk_by(i8::eq) {
                let end = if range.types.len() == 1 { range.last_offset + 1 } else { start + alike.len() as i64 };
                if alike[0] == RENEW && !at.settings.may_renew {
                    return Err(QueueError::RenewalDisabled);
                }
                let mut rest = start.max(self.start_offset())..end;
                while !rest.is_empty() {
                    let run =
                        self.run_at(rest.start).filter(|run| run.is_held_by(holder)).ok_or(QueueError::NotLocked)?;
                    settled.push((run.within(&rest), alike[0]));
                    rest.start = run.offsets.end;
                }
                start = end;
            }
        }
        settled.into_iter().for_each(|(run, action)| self.apply(run, action, None, at));
        self.tidy();
        Ok(())
    }

    /// Applies one action to each record whose lock its token holds, and returns the result for each.
    pub fn settle(
        &mut self,
        locks: &[HeldLock],
        action: i8,
        duration_ms: Option<u64>,
        at: Moment<'_>,
    ) -> Result<Vec<i8>, QueueError> {
        if action == RENEW && !at.settings.may_renew {
            return Err(QueueError::RenewalDisabled);
        }
        let mut results = Vec::with_capacity(locks.len());
        for &HeldLock { offset, token } in locks {
            let is_same = |receipt: &Receipt| (receipt.token, receipt.action) == (token, action);
            results.push(match self.run_at(offset) {
                _ if (action, offset) == (RETURN, WHOLE_TOKEN) => {
                    self.withdraw(Holder::Token(token));
                    SETTLED
                }
                Some(run) if run.is_held_by(&Holder::Token(token)) => {
                    self.apply(run.within(&(offset..offset + 1)), action, duration_ms, at);
                    self.remember(offset, token, action);
                    SETTLED
                }
                _ if self.dead.is_held_by(offset, token) => {
                    self.settle_dead(offset, action, duration_ms, at);
                    self.remember(offset, token, action);
                    SETTLED
                }
                _ if self.receipts.iter().any(|receipt| is_same(receipt) && receipt.offsets.contains(&offset)) => {
                    SETTLED
                }
                None if offset < self.next_offset => FINISHED,
                _ => LOCK_LOST,
            });
        }
        self.tidy();
        Ok(results)
    }

    fn remember(&mut self, offset: i64, token: i64, action: i8) {
        match self.receipts.front_mut() {
            _ if action == RENEW => {}
            Some(last) if (last.token, last.action, last.offsets.end) == (token, action, offset) => {
                last.offsets.end += 1
            }
            _ => {
                self.receipts.truncate(RECEIPTS_MAX - 1);
                self.receipts.push_front(Receipt { offsets: offset..offset + 1, token, action });
            }
        }
    }

    pub fn has_withdrawn(&self, holder: &Holder) -> bool {
        self.withdrawn.contains(holder)
    }

    /// Undoes a request whose response has not reached its worker. The request itself may still arrive.
    fn withdraw(&mut self, holder: Holder) {
        self.change_all(&mut |states, run| Some(if run.is_held_by(&holder) { states.returned(run) } else { run }));
        self.dead.free(|taken| taken.token.is_some_and(|token| Holder::Token(token) == holder));
        self.withdrawn.truncate(WITHDRAWN_MAX - 1);
        self.withdrawn.push_front(holder);
    }

    fn apply(&mut self, mut run: Run, action: i8, duration_ms: Option<u64>, at: Moment<'_>) {
        let offsets = run.offsets.clone();
        let left = match (action, &mut run.state) {
            (RENEW, State::Locked { until_ms, .. }) => {
                *until_ms = at.now_ms + duration_ms.unwrap_or(at.settings.numbers.lock_ms as u64) + 1;
                Some(run)
            }
            (RETURN, _) => Some(self.returned(run)),
            (EXPIRE, _) => {
                self.count_dead(Letters { offsets: run.offsets, attempts: run.failures, cause: Cause::Expired }, at);
                None
            }
            (RELEASE, _) => self.fail(run, duration_ms, at),
            (REJECT, _) => {
                self.count_dead(
                    Letters { offsets: run.offsets, attempts: run.failures + 1, cause: Cause::Rejected },
                    at,
                );
                None
            }
            _ => {
                *if action == ACCEPT { &mut self.counts.accepted } else { &mut self.counts.skipped } += len(&offsets);
                self.sequence += 1;
                self.drop_holds(offsets.clone());
                None
            }
        };
        self.replace(&offsets, left);
    }

    /// Passes all these locks to another token, for which they never expire, or passes none.
    pub fn pass_locks(&mut self, locks: &[HeldLock], to: i64) -> Result<(), QueueError> {
        let held = |&HeldLock { offset, token }: &HeldLock| {
            let run = self.run_at(offset).filter(|run| run.is_held_by(&Holder::Token(token)))?;
            Some(Run {
                state: State::Locked { holder: Holder::Token(to), until_ms: u64::MAX },
                ..run.within(&(offset..offset + 1))
            })
        };
        let (dead, others): (Vec<_>, Vec<_>) =
            locks.iter().partition(|lock| self.dead.is_held_by(lock.offset, lock.token));
        for run in others.into_iter().map(held).collect::<Option<Vec<_>>>().ok_or(QueueError::NotLocked)? {
            self.replace(&run.offsets.clone(), Some(run));
        }
        dead.into_iter().for_each(|lock| self.dead.lock(lock.offset, to, u64::MAX));
        self.tidy();
        Ok(())
    }

    /// Releases the records of a member whose session has ended.
    pub fn release_all(&mut self, holder: &Holder, at: Moment<'_>) {
        self.change_all(&mut |states, run| if run.is_held_by(holder) { states.fail(run, None, at) } else { Some(run) });
    }
}
