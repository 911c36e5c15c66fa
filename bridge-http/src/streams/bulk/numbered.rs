//! Numbers the records of an upload, and tells the repeated ones from the new ones and from those of another file.

use tidemark_client::{IdempotentWriter, StampedRecord};
use tidemark_gateway::Progress;
use tidemark_record::dedup::Sequence;

use super::{
    stamped::Destination,
    writer::{Outcome, Outcomes},
};
use crate::{
    http::error::Problem,
    records::input::Input,
    streams::identity::{self, StoredRecord},
};

/// Records with their indexes in the chunk.
type Records = Vec<(usize, StampedRecord)>;

pub(super) struct Numbering {
    id: u128,
    epoch: i64,
    /// The number of the next chunk's first line.
    next: i64,
    /// What the producer had written before this upload, and the highest number of that.
    progress: Progress,
    known: Option<i64>,
    /// A partition that has a record of the epoch.
    partition: Option<i32>,
}

impl Numbering {
    /// Checks the producer's epoch and first number.
    pub(super) async fn open(to: &Destination, id: u128, epoch: i64, next: i64) -> Result<Self, Problem> {
        let progress = Progress::load(&to.bridge.session, &to.topic, id).await?;
        let known = progress.check(epoch, next)?;
        let partition = (0..to.partition_count).find(|partition| progress.has_reached(*partition, epoch, 0));
        Ok(Self { id, epoch, next, progress, known, partition })
    }

    /// Writes the valid records of a chunk of `lines` lines.
    pub(super) async fn write(&mut self, to: &Destination, inputs: Vec<(usize, Input)>, lines: usize) -> Outcomes {
        let (first, end) = (self.next, self.next + lines as i64);
        self.next = end;
        let stamp = |(index, input): (usize, Input)| {
            let sequence = Sequence { epoch: self.epoch, number: first + index as i64, resume_at: first };
            (index, identity::stamp(input, self.id, Some(sequence), to.bridge.now_ms()))
        };
        let mut repeats: Records = inputs.into_iter().map(stamp).collect();
        let mut new =
            repeats.split_off(repeats.partition_point(|(index, _)| Some(first + *index as i64) <= self.known));
        // Repeats are compared first, so that nothing of a different file is appended.
        let (mut outcomes, missing) = self.compare(to, repeats).await;
        if has_failed(&outcomes) {
            return outcomes;
        }
        new.splice(..0, missing);
        // The record before invalid last lines counts their numbers, so it is written after all others.
        let last =
            new.pop_if(|(index, _)| *index + 1 < lines && outcomes.last().is_none_or(|(repeat, _)| repeat < index));
        allow_resuming_after_each(&mut new, to.partition_count);
        outcomes.extend(to.append(new).await);
        let mut is_end_stored = false;
        if let Some((index, mut record)) = last.filter(|_| !has_failed(&outcomes)) {
            record.stamp.sequence.iter_mut().for_each(|sequence| sequence.resume_at = end);
            outcomes.extend(to.append(vec![(index, record)]).await);
            is_end_stored = matches!(outcomes.last(), Some((_, Outcome::Done(Ok(stored)))) if !stored.is_repeat);
        }
        for (index, outcome) in &outcomes {
            if let Outcome::Done(Ok(stored)) = outcome {
                self.partition = Some(stored.position.partition);
                is_end_stored |= index + 1 == lines;
            }
        }
        if let Some(partition) = self.partition.filter(|_| !is_end_stored && !has_failed(&outcomes)) {
            // If this fails, the next request gets 409 with the number that it may use.
            let _ = to.bridge.session.idempotent.skip(&to.topic, partition, self.id, self.epoch, end).await;
        }
        outcomes
    }

    /// Returns the outcomes of the records that the topic has, and the other records.
    async fn compare(&self, to: &Destination, repeats: Records) -> (Outcomes, Records) {
        let (indexes, records): (Vec<_>, Vec<_>) = repeats.into_iter().unzip();
        let (mut outcomes, mut missing) = (Outcomes::new(), Records::new());
        let Some(&first) = indexes.first() else { return (outcomes, missing) };
        let attempts = match to.attempts().of_numbers(&self.progress, &records).await {
            Ok(attempts) => attempts,
            Err(error) => return (vec![(first, Outcome::Fatal(error.into()))], missing),
        };
        for ((index, record), attempt) in indexes.into_iter().zip(records).zip(attempts) {
            match attempt.map(|(partition, verdict)| StoredRecord::of(verdict, partition)) {
                None => missing.push((index, record)),
                Some(Ok(stored)) => outcomes.push((index, Outcome::Done(Ok(stored)))),
                Some(Err(problem)) => {
                    // The upload ends at the first record that has no result.
                    outcomes.push((missing.first().map_or(index, |(index, _)| *index), Outcome::Fatal(problem)));
                    break;
                }
            }
        }
        (outcomes, missing)
    }
}

/// Records for one partition are written in order, so none is outstanding before any of them.
fn allow_resuming_after_each(records: &mut Records, partition_count: i32) {
    let mut partitions = records.iter().map(|(_, record)| IdempotentWriter::partition_of(record, partition_count));
    let first = partitions.next();
    if partitions.all(|partition| Some(partition) == first) {
        let sequences = records.iter_mut().filter_map(|(_, record)| record.stamp.sequence.as_mut());
        sequences.for_each(|sequence| sequence.resume_at = sequence.number + 1);
    }
}

fn has_failed(outcomes: &Outcomes) -> bool {
    outcomes.iter().any(|(_, outcome)| matches!(outcome, Outcome::Fatal(_)))
}
