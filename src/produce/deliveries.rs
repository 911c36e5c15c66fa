//! Tracks the outcome of records: how many were acknowledged, their offsets, and the lines that failed.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::Write,
};

use futures_util::FutureExt;
use serde_json::{Value, json};
use tidemark_client::{Delivery, KafkaError, ProduceError, RecordPosition};

use crate::failure::Failure;

/// The maximum number of line ranges that an error lists.
const GROUPS_MAX: usize = 8;
/// An allowance for the batch and record headers, which count towards the topic's size limit.
const OVERHEAD_BYTES: usize = 512;

/// The records written to one partition, with the first and last offset if the broker reported them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct PartitionTotals {
    records: u64,
    offsets: Option<(i64, i64)>,
}

/// A record that was queued.
#[derive(Debug)]
struct QueuedRecord {
    line: u64,
    bytes: usize,
    delivery: Delivery,
}

/// Deliveries in the order of the lines.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    topic: String,
    waiting: VecDeque<QueuedRecord>,
    written: BTreeMap<i32, PartitionTotals>,
    /// The written record with the oldest timestamp.
    oldest: Option<RecordPosition>,
    /// The last line that was written.
    last_written: u64,
    failed: BTreeSet<u64>,
    /// The error of the first failed line.
    failure: Option<ProduceError>,
    /// Whether a failed record may have been written anyway.
    maybe_written: bool,
    /// Size of the largest record that is above the topic's limit.
    too_large: Option<usize>,
    /// The last line that was tried.
    last: u64,
}

impl Deliveries {
    pub(super) fn new(topic: &str) -> Self {
        Self { topic: topic.to_owned(), ..Self::default() }
    }

    /// Tracks a queued record.
    pub(super) fn push(&mut self, line: u64, bytes: usize, delivery: Delivery) {
        self.last = line;
        self.waiting.push_back(QueuedRecord { line, bytes, delivery });
    }

    /// Records a failed line.
    pub(super) fn refused(&mut self, line: u64, error: ProduceError) {
        self.last = self.last.max(line);
        self.maybe_written |= error.maybe_written();
        if self.failed.first().is_none_or(|first| line < *first) {
            self.failure = Some(error);
        }
        self.failed.insert(line);
    }

    /// Collects the completed deliveries without waiting. Returns false once a record has failed.
    pub(super) fn take_ready(&mut self) -> bool {
        while let Some(QueuedRecord { line, bytes, delivery }) = self.waiting.front_mut() {
            let (line, bytes) = (*line, *bytes);
            let Some(outcome) = delivery.now_or_never() else { break };
            self.waiting.pop_front();
            self.note(line, bytes, outcome);
        }
        self.failed.is_empty()
    }

    /// Waits for the remaining deliveries.
    pub(super) async fn finish(&mut self) {
        while let Some(QueuedRecord { line, bytes, delivery }) = self.waiting.pop_front() {
            let outcome = delivery.await;
            self.note(line, bytes, outcome);
        }
    }

    fn note(&mut self, line: u64, bytes: usize, outcome: Result<RecordPosition, ProduceError>) {
        match outcome {
            Ok(position) => {
                self.last_written = self.last_written.max(line);
                self.oldest =
                    self.oldest.filter(|oldest| oldest.timestamp_ms <= position.timestamp_ms).or(Some(position));
                let written = self.written.entry(position.partition).or_default();
                written.records += 1;
                if let Some(offset) = position.offset {
                    let (first, last) = written.offsets.unwrap_or((offset, offset));
                    written.offsets = Some((first.min(offset), last.max(offset)));
                }
            }
            Err(error) => {
                if error.kafka_error().is_some_and(|error| error.code == KafkaError::MESSAGE_TOO_LARGE) {
                    self.too_large = self.too_large.max(Some(bytes));
                }
                self.refused(line, error);
            }
        }
    }

    /// Returns the written record with the oldest timestamp.
    pub(super) fn oldest(&self) -> Option<RecordPosition> {
        self.oldest
    }

    /// Returns the number of acknowledged records.
    pub(super) fn records(&self) -> u64 {
        self.written.values().map(|written| written.records).sum()
    }

    /// Returns an error with the failed lines, the cause and the line to resume from, if any line failed.
    pub(super) fn failure(&self) -> Option<Failure> {
        let error = self.failure.as_ref()?;
        let first = *self.failed.first()?;
        let maybe_written = if self.maybe_written { "; possibly written anyway" } else { "" };
        let failure = Failure::new(format!("{}: {error}{maybe_written}", lines(&self.failed)));
        let resume = if first > self.last_written {
            format!("continue from line {first}, the first that was not written")
        } else if groups(&self.failed).count() <= GROUPS_MAX {
            format!("continue after line {}; all others up to there were written", self.last)
        } else {
            format!(
                "continue from line {first}, the first that was not written; some later lines were written and will be duplicated"
            )
        };
        Some(failure.next(self.larger_limit().map_or(resume.clone(), |raise| format!("{raise}; then {resume}"))))
    }

    /// Returns the error for a single message, without line numbers.
    pub(super) fn failure_of_message(&self) -> Option<Failure> {
        let failure = Failure::from(self.failure.clone()?);
        Some(match self.larger_limit() {
            Some(raise) => failure.next(raise),
            None => failure,
        })
    }

    /// Returns advice if a record exceeded the topic's size limit.
    fn larger_limit(&self) -> Option<String> {
        let bytes = (self.too_large? + OVERHEAD_BYTES).next_multiple_of(1024);
        let set = format!("tidemark topic config set {} max.message.bytes={bytes}", self.topic);
        Some(format!("raise the topic's limit with `{set}`, or try --compression zstd"))
    }

    pub(super) fn json(&self) -> Value {
        let partitions = self.written.iter().map(|(partition, written)| {
            let (first, last) = written.offsets.unzip();
            json!({"partition": partition, "records": written.records, "first_offset": first, "last_offset": last})
        });
        json!({
            "topic": self.topic,
            "records": self.records(),
            "partitions": partitions.collect::<Vec<_>>(),
            "failed_lines": self.failed.len(),
            "first_failed_line": self.failed.first(),
        })
    }

    pub(super) fn summary(&self, acknowledged: bool) -> String {
        let records = self.records();
        let verb = if acknowledged { "written to" } else { "sent to" };
        let mut text = format!("{records} {} {verb} {}", if records == 1 { "record" } else { "records" }, self.topic);
        for (partition, written) in &self.written {
            let _ = match written.offsets {
                Some((first, last)) if first == last => write!(text, "\n  partition {partition}: offset {first}"),
                Some((first, last)) => write!(text, "\n  partition {partition}: offsets {first} to {last}"),
                None => write!(text, "\n  partition {partition}: {} records", written.records),
            };
        }
        text
    }
}

/// Returns the first and last number of each run of consecutive numbers.
fn groups(numbers: &BTreeSet<u64>) -> impl Iterator<Item = (u64, u64)> {
    let firsts = numbers.iter().copied().filter(|number| !numbers.contains(&(number - 1)));
    let mut lasts = numbers.iter().copied().filter(|number| !numbers.contains(&(number + 1)));
    firsts.map(move |first| (first, lasts.next().unwrap_or(first)))
}

/// Formats line numbers as `line 2` or `lines 2, 5 to 9, 12`.
fn lines(numbers: &BTreeSet<u64>) -> String {
    let mut text = if numbers.len() == 1 { "line".to_owned() } else { "lines".to_owned() };
    let mut separator = " ";
    for (first, last) in groups(numbers).take(GROUPS_MAX) {
        let _ = match last - first {
            0 => write!(text, "{separator}{first}"),
            _ => write!(text, "{separator}{first} to {last}"),
        };
        separator = ", ";
    }
    match groups(numbers).nth(GROUPS_MAX) {
        Some((first, _)) => format!("{text} and {} more", numbers.range(first..).count()),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32, offset: Option<i64>) -> Result<RecordPosition, ProduceError> {
        Ok(RecordPosition { partition, offset, timestamp_ms: 0 })
    }

    #[test]
    fn the_summary_lists_partitions_and_offsets() {
        let mut deliveries = Deliveries::new("t");
        for (line, (partition, offset)) in [(1, Some(9)), (0, Some(4)), (1, Some(10))].into_iter().enumerate() {
            deliveries.note(line as u64, 1, at(partition, offset));
        }
        let summary = "3 records written to t\n  partition 0: offset 4\n  partition 1: offsets 9 to 10";
        assert_eq!(deliveries.summary(true), summary);
        let partition = json!({"partition": 1, "records": 2, "first_offset": 9, "last_offset": 10});
        assert_eq!((&deliveries.json()["records"], &deliveries.json()["partitions"][1]), (&json!(3), &partition));
    }

    #[test]
    fn without_acknowledgements_there_are_no_offsets() {
        let mut deliveries = Deliveries::new("t");
        deliveries.note(1, 1, at(0, None));
        assert_eq!(deliveries.summary(false), "1 record sent to t\n  partition 0: 1 records");
    }

    #[test]
    fn all_failed_lines_are_reported_with_the_first_error() {
        let mut deliveries = Deliveries::default();
        assert!(deliveries.failure().is_none());
        let refused = |partition| ProduceError::NoSuchPartition { topic: "t".to_owned(), partition, partitions: 1 };
        deliveries.refused(12, refused(12));
        for line in [2, 5, 6, 7] {
            deliveries.note(line, 1, Err(refused(line as i32)));
        }
        deliveries.note(13, 1, at(0, Some(1)));
        deliveries.last = 13;
        let message = deliveries.failure().unwrap().to_string();
        assert!(message.contains("lines 2, 5 to 7, 12: topic t has no partition 2"), "{message}");
        assert!(message.contains("after line 13; all others"), "{message}");
    }

    #[test]
    fn the_advice_resumes_at_the_first_failed_line() {
        let timeout = |partition| ProduceError::Timeout {
            topic: "t".to_owned(),
            partition,
            after: std::time::Duration::from_secs(120),
            cause: String::new(),
            maybe_written: false,
        };
        let mut deliveries = Deliveries::new("t");
        deliveries.last = 200_000;
        (1..72_121).for_each(|line| deliveries.note(line, 1, at(0, None)));
        (72_121..=200_000).for_each(|line| deliveries.note(line, 1, Err(timeout(0))));
        let message = deliveries.failure().unwrap().to_string();
        assert!(
            message.contains("lines 72121 to 200000: ") && message.contains("continue from line 72121, "),
            "{message}"
        );
        // Every second line went to a partition without a leader.
        let mut deliveries = Deliveries::new("t");
        (1..=1000).for_each(|line| deliveries.note(line, 1, if line % 2 == 0 { Err(timeout(1)) } else { at(0, None) }));
        let message = deliveries.failure().unwrap().to_string();
        assert!(message.contains("lines 2, 4, 6, 8, 10, 12, 14, 16 and 492 more: "), "{message}");
        assert!(message.contains("continue from line 2, ") && message.contains("duplicated"), "{message}");
    }

    #[test]
    fn an_oversized_record_suggests_a_sufficient_limit() {
        let error = KafkaError::new(KafkaError::MESSAGE_TOO_LARGE);
        let refused = ProduceError::Refused { topic: "t".to_owned(), partition: 0, error, maybe_written: false };
        let mut deliveries = Deliveries::new("t");
        deliveries.note(1, 2_000_000, Err(refused));
        let command = "`tidemark topic config set t max.message.bytes=2000896`";
        for message in [deliveries.failure(), deliveries.failure_of_message()] {
            let message = message.unwrap().to_string();
            assert!(message.contains(command), "{message}");
        }
    }
}
