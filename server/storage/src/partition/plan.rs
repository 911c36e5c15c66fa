//! Asks the indexes of a partition what a search must read next. A file on the disk answers first, and then the slice.

use std::{ops::Range, sync::Arc};

use tidemark_wire::{payload::ClockId, wanted_keys::WantedKeys, wanted_records::WantedRecords, zone::Zone};

use super::{FetchError, Partition, indexing::Index};
use crate::{
    log::search::{Candidates, Kind, Lookup, keys, latest, times},
    os::cached::when_cached,
};

/// The next step of a search.
pub(super) enum Step {
    /// Nothing before this offset is wanted.
    Skip(i64),
    /// Nothing before the batch at the start is wanted, and the batches up to the end may be.
    Read(Range<i64>),
    /// An index lacks the offsets up to this one.
    Scan(Index, i64),
}

/// What a search wants of one index.
#[derive(Clone)]
enum Question {
    Keys(Arc<[u32]>),
    Times(Range<i64>),
    /// The offsets of the whole read.
    Latest(Range<i64>),
}

/// An index, with its last answer.
#[derive(Clone)]
struct Source {
    index: Index,
    question: Question,
    answer: Candidates,
}

#[derive(Clone)]
pub(super) struct Plan<'a> {
    partition: &'a Partition,
    times: Option<Source>,
    /// The index of keys or of latest records, which know single batches.
    batches: Option<Source>,
}

impl<'a> Plan<'a> {
    pub fn new(partition: &'a Partition, keys: Option<&WantedKeys>, records: Option<&WantedRecords>) -> Self {
        let clock = partition.topic_clock().id();
        let records = records.filter(|wanted| wanted.clock == clock);
        let source =
            |kind, question| Some(Source { index: partition.index(kind)?, question, answer: Candidates::default() });
        let has_stable_latest = clock == ClockId::TIMESTAMP || !partition.settings.load().compacted;
        let batches = match (keys, records.and_then(|wanted| wanted.latest_among.clone())) {
            (Some(keys), _) => source(Kind::Keys, Question::Keys(keys::hashes_of(keys, partition.needs_gaps()).into())),
            (_, Some(offsets)) if has_stable_latest => source(Kind::Latest, Question::Latest(offsets)),
            _ => None,
        };
        let times = records.and_then(|wanted| source(Kind::Times, Question::Times(wanted.times.clone()?)));
        Self { partition, times, batches }
    }

    pub fn is_empty(&self) -> bool {
        self.times.is_none() && self.batches.is_none()
    }

    /// Returns the offsets of the latest records, if only those are wanted.
    pub fn latest(&self) -> Option<&Candidates> {
        self.batches.as_ref().filter(|source| source.index.kind == Kind::Latest).map(|source| &source.answer)
    }

    pub async fn next(&mut self, from: i64) -> Result<Step, FetchError> {
        let by_time = match &mut self.times {
            Some(source) => source.next(self.partition, from).await?,
            None => Step::Read(from..i64::MAX),
        };
        let (source, end, is_known) = match (by_time, &mut self.batches) {
            (Step::Read(run), _) if run.start > from => return Ok(Step::Skip(run.start)),
            (Step::Read(run), Some(source)) => (source, run.end, true),
            // To index the times would read what the other index can skip.
            (Step::Scan(_, end), Some(source)) => (source, end, false),
            (step, _) => return Ok(step),
        };
        Ok(match (source.next(self.partition, from).await?, &mut self.times) {
            (Step::Read(run), _) if run.start < end => Step::Read(run.start..run.end.min(end)),
            (Step::Read(_), _) if is_known => Step::Skip(end),
            // The next file of times may be from before a power cut, and then begins within a batch.
            (Step::Read(run), Some(times)) => match times.next(self.partition, run.start).await? {
                Step::Skip(to) | Step::Read(Range { start: to, .. }) if to > run.start => Step::Skip(to),
                _ => Step::Read(run),
            },
            (step, _) => step,
        })
    }
}

impl Source {
    async fn next(&mut self, partition: &Partition, from: i64) -> Result<Step, FetchError> {
        if !self.answer.known.contains(&from) {
            self.answer = match self.ask_file(partition, from).await? {
                Ok(answer) => answer,
                Err(end) => match self.ask_slice(partition, from).await? {
                    Some(answer) => answer,
                    None => return Ok(self.scan(from, end)),
                },
            };
        }
        Ok(self.answer.next(from).map_or(Step::Skip(self.answer.known.end), Step::Read))
    }

    fn scan(&self, from: i64, end: i64) -> Step {
        match &self.question {
            Question::Latest(offsets) if from >= offsets.end => Step::Read(from..i64::MAX),
            Question::Latest(offsets) => Step::Scan(self.index.clone(), end.min(offsets.end)),
            _ => Step::Scan(self.index.clone(), end),
        }
    }

    /// Without a file, it returns the offset at which the next one begins.
    async fn ask_file(&self, partition: &Partition, from: i64) -> Result<Result<Candidates, i64>, FetchError> {
        let index = &self.index;
        let needs_gaps = partition.needs_gaps();
        let lookup = match &self.question {
            Question::Keys(hashes) => {
                let hashes = hashes.clone();
                partition.look_up(index, from, move |file, span| keys::search(file, span, from, &hashes)).await?
            }
            Question::Times(wanted) => {
                let wanted = wanted.clone();
                partition.look_up(index, from, move |file, span| times::search(file, span, &wanted, needs_gaps)).await?
            }
            Question::Latest(offsets) => return self.ask_latest(partition, from, offsets).await,
        };
        Ok(match lookup {
            Lookup::Found(_, answer) => Ok(answer),
            Lookup::Unknown { end } => Err(end),
        })
    }

    async fn ask_latest(
        &self,
        partition: &Partition,
        from: i64,
        offsets: &Range<i64>,
    ) -> Result<Result<Candidates, i64>, FetchError> {
        loop {
            let log_start = partition.log_start_offset();
            let start = offsets.start.max(log_start);
            match partition.look_up(&self.index, from, move |file, span| latest::search(file, span, start)).await? {
                Lookup::Found(span, Some(answer)) if span.end <= offsets.end => return Ok(Ok(answer)),
                // Retention has deleted a latest record before older ones of its key.
                Lookup::Found(span, None) if start == log_start => self.index.remove(span).await,
                Lookup::Found(span, _) => return Ok(Ok(Candidates::all(span.start..span.end))),
                Lookup::Unknown { end } => return Ok(Err(end)),
            }
        }
    }

    /// Returns `None` unless the offset is only in a slice whose index can be read.
    async fn ask_slice(&self, partition: &Partition, from: i64) -> Result<Option<Candidates>, FetchError> {
        let Some((cache, slices)) = partition.slices_from(from)? else { return Ok(None) };
        let slice = slices[0].slice;
        let needs_gaps = partition.needs_gaps();
        let clock = partition.topic_clock().id();
        match &self.question {
            Question::Latest(_) => Ok(None),
            Question::Keys(hashes) => Ok(when_cached(|| cache.chunks_with_keys(&slices, hashes)).await),
            Question::Times(wanted)
                if clock == ClockId::TIMESTAMP && slice.max_timestamp < wanted.start && !needs_gaps =>
            {
                Ok(Some(Candidates::new(slice.start..slice.end, [])))
            }
            Question::Times(wanted) => {
                let Some(zones) = when_cached(|| cache.zones(&slices, clock)).await else { return Ok(None) };
                // The file is tiny, and saves later questions a request for each slice.
                let entries: Vec<_> = zones.iter().flat_map(Zone::to_words).collect();
                partition.store_entries(&self.index, slice.start..slice.end, || entries).await?;
                Ok(Some(times::candidates(slice.start, &zones, wanted, needs_gaps)))
            }
        }
    }
}
