//! Transactions of several producers, interleaved, against a plain model: the last stable offset and the aborted
//! transactions follow the log's end through truncations, restarts, rolls, deleted segments and damaged files.

use std::collections::BTreeSet;

use tidemark_record::{EndTransactionMarker, TransactionResult};

use super::*;

const PRODUCERS: i64 = 4;

/// One frame, as the model knows it.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Data { producer_id: i64 },
    End { producer_id: i64, result: TransactionResult },
    Other,
}

#[derive(Debug, Clone, Copy)]
struct ModelBatch {
    index: u64,
    base: i64,
    next: i64,
    kind: Kind,
}

/// Producer, first offset, and the marker's offset with how it ended.
type Transaction = (i64, i64, Option<(i64, TransactionResult)>);

/// The expected state of the log.
#[derive(Default)]
struct Model {
    frames: Vec<ModelBatch>,
    /// Deleted frames, which the log may still know through its snapshots and indexes.
    forgotten: Vec<ModelBatch>,
    sequences: [i32; PRODUCERS as usize],
    committed: i64,
    start: i64,
}

impl Model {
    fn transactions(&self) -> Vec<Transaction> {
        Self::within(&self.frames)
    }

    fn within(frames: &[ModelBatch]) -> Vec<Transaction> {
        let mut all: Vec<Transaction> = Vec::new();
        for frame in frames {
            match frame.kind {
                Kind::Data { producer_id } => {
                    if !all.iter().any(|(id, _, end)| *id == producer_id && end.is_none()) {
                        all.push((producer_id, frame.base, None));
                    }
                }
                Kind::End { producer_id, result } => {
                    let open = all.iter_mut().find(|(id, _, end)| *id == producer_id && end.is_none());
                    if let Some((_, _, end)) = open {
                        *end = Some((frame.base, result));
                    }
                }
                Kind::Other => {}
            }
        }
        all
    }

    fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        self.stable_by(&self.transactions(), high_watermark)
    }

    fn stable_by(&self, transactions: &[Transaction], high_watermark: i64) -> i64 {
        let open = |end: &Option<(i64, TransactionResult)>| end.is_none_or(|(marker, _)| marker >= high_watermark);
        let first = transactions.iter().filter(|(_, _, end)| open(end)).map(|(_, first, _)| *first).min();
        first.map_or(high_watermark, |first| first.max(self.start).min(high_watermark))
    }

    fn aborted(&self, from: i64, to: i64) -> Vec<(i64, i64, i64)> {
        aborted_of(&self.transactions(), from, to)
    }

    fn check(&self, log: &Log) {
        let left = self.transactions();
        for agrees in [Self::open_ones_agree, Self::aborted_ones_agree] {
            let Err(wrong) = agrees(self, log, &left) else { continue };
            // Any state that the log retains from deleted frames must be correct too.
            let whole = Self::within(&[&self.forgotten[..], &self.frames].concat());
            assert!(agrees(self, log, &whole).is_ok(), "{wrong}");
        }
    }

    /// Checks the log against the open transactions in the list.
    fn open_ones_agree(&self, log: &Log, transactions: &[Transaction]) -> Result<(), String> {
        let end = log.log_end_offset();
        for high_watermark in [self.committed, (self.committed + end) / 2, end] {
            let (found, wanted) =
                (log.last_stable_offset(high_watermark), self.stable_by(transactions, high_watermark));
            unless(found == wanted, || format!("at {high_watermark} of {end}: {found}, not {wanted}"))?;
        }
        Ok(())
    }

    /// Checks the log against the aborted transactions in the list.
    fn aborted_ones_agree(&self, log: &Log, transactions: &[Transaction]) -> Result<(), String> {
        let end = log.log_end_offset();
        for (from, to) in [(self.start, end), (self.start, (self.start + end) / 2), ((self.start + end) / 2, end)] {
            let (found, wanted) =
                (reported(&log.aborted_between(from, to).unwrap()), aborted_of(transactions, from, to));
            unless(found == wanted, || format!("from {from} to {to}: {found:?}, not {wanted:?}"))?;
        }
        let upper = log.last_stable_offset(self.committed);
        let slices = log.read(self.start, 200, true, upper).unwrap();
        let reported = reported(&log.aborted_in(self.start, &slices).unwrap());
        let read = read_batches(log, self.start, upper);
        let reach = read.iter().scan(0, |bytes, (base, batch)| {
            *bytes += batch.len();
            (*bytes <= slices.bytes).then(|| base + count(batch))
        });
        let Some(reach) = reach.last() else { return Ok(()) };
        let (needed, known) = (aborted_of(transactions, self.start, reach), aborted_of(transactions, self.start, end));
        let fits = needed.iter().all(|one| reported.contains(one)) && reported.iter().all(|one| known.contains(one));
        unless(fits, || format!("a reader is told {reported:?}, not {needed:?}"))
    }

    fn note(&mut self, appended: &AppendedFrame, kind: Kind) {
        let (index, base, next) = (appended.index, appended.base_offset, appended.last_offset + 1);
        self.frames.push(ModelBatch { index, base, next, kind });
    }

    fn append(&mut self, log: &mut Log, bytes: &[u8], kind: Kind) {
        let header = batch::verify(bytes).unwrap();
        let fresh = log.check_producer(bytes, &header, &ProducerConditions::default());
        assert_eq!(fresh, Ok(SequenceCheck::Fresh));
        let appended = append(log, bytes, 0);
        self.note(&appended, kind);
    }

    fn data(&mut self, log: &mut Log, producer_id: i64, records: i32) {
        let sequence = &mut self.sequences[producer_id as usize];
        let mut builder = BatchBuilder::new().producer(producer_id, 0, *sequence).transactional();
        (0..records).for_each(|_| builder.append_plain(5, None, Some(&[b'v'; 30])));
        *sequence += records;
        self.append(log, &builder.build().unwrap(), Kind::Data { producer_id });
    }

    fn end(&mut self, log: &mut Log, producer_id: i64, result: TransactionResult) {
        let bytes = EndTransactionMarker { result, coordinator_epoch: 0 }.batch(producer_id, 0, 5);
        self.append(log, &bytes, Kind::End { producer_id, result });
    }

    /// Models a rebuild from frames after the first segments were deleted. As in Kafka, a producer without remaining
    /// batches starts afresh.
    fn forget_below(&mut self, first: i64, log: &Log) {
        self.forgotten.extend(self.frames.extract_if(.., |frame| frame.next <= first));
        self.sequences = [0; PRODUCERS as usize];
        for known in log.producers() {
            self.sequences[known.producer_id as usize] = known.last_sequence + 1;
        }
    }

    /// Without a snapshot the state is rebuilt from frames, so a transaction that began in a deleted segment appears to
    /// begin later.
    fn forget_if_rescanned(&mut self, log: &Log) {
        let known = log.producers().into_iter().filter(|known| known.current_txn_start_offset >= 0);
        let open: BTreeSet<_> = known.map(|known| (known.producer_id, known.current_txn_start_offset)).collect();
        let wanted = self.transactions().into_iter().filter(|(_, _, end)| end.is_none());
        // A transaction with an uncommitted marker shows only in the last stable offset.
        let stable = |high_watermark| log.last_stable_offset(high_watermark) == self.last_stable_offset(high_watermark);
        let mut sequences = [0; PRODUCERS as usize];
        log.producers().iter().for_each(|known| sequences[known.producer_id as usize] = known.last_sequence + 1);
        let same = sequences == self.sequences
            && all_aborted(log, self.start) == self.aborted(self.start, i64::MAX)
            && open == wanted.map(|(id, first, _)| (id, first)).collect()
            && (self.committed..=log.log_end_offset()).all(stable);
        if !same {
            self.forget_below(log.first_offset(), log);
        }
    }

    /// Truncates up to `frames` uncommitted frames.
    fn truncate(&mut self, log: &mut Log, frames: usize) {
        let removable = self.frames.iter().rev().take(frames).take_while(|frame| frame.base >= self.committed).count();
        let removed = self.frames.split_off(self.frames.len() - removable);
        let Some(first) = removed.first() else { return };
        log.truncate(first.index).unwrap();
        for frame in removed {
            if let Kind::Data { producer_id } = frame.kind {
                self.sequences[producer_id as usize] -= (frame.next - frame.base) as i32;
            }
        }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Data { producer_id: i64, records: i32 },
    End { producer_id: i64, commit: bool },
    Plain,
    Internal,
    Commit { part: i64 },
    Truncate { frames: usize },
    LogStart { part: i64 },
    Delete,
    Capture,
    Reopen,
    ReopenByScan,
    Send,
    Damage { at: u64 },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let producer = 0..PRODUCERS;
    let step = prop_oneof![
        12 => (producer.clone(), 1..4).prop_map(|(producer_id, records)| Step::Data { producer_id, records }),
        8 => (producer, any::<bool>()).prop_map(|(producer_id, commit)| Step::End { producer_id, commit }),
        2 => Just(Step::Plain),
        2 => Just(Step::Internal),
        3 => (0_i64..5).prop_map(|part| Step::Commit { part }),
        3 => (1_usize..12).prop_map(|frames| Step::Truncate { frames }),
        1 => (0_i64..4).prop_map(|part| Step::LogStart { part }),
        1 => Just(Step::Delete),
        2 => Just(Step::Capture),
        2 => Just(Step::Reopen),
        1 => Just(Step::ReopenByScan),
        1 => Just(Step::Send),
        1 => (0_u64..2000).prop_map(|at| Step::Damage { at }),
    ];
    proptest::collection::vec(step, 1..120)
}

/// Corrupts one byte in a transaction index.
fn damage(disk: &SharedDisk, at: u64) {
    let mut files = disk.read_dir(Path::new(DIR)).unwrap();
    files.retain(|entry| entry.name.ends_with(".txnindex") && entry.len > 0);
    let Some(entry) = files.get(at as usize % files.len().max(1)) else { return };
    let file = disk.open(&Path::new(DIR).join(&entry.name), OpenMode::ReadWrite).unwrap();
    // Choose a byte whose corruption is detectable: the version or the first byte of the last offset.
    let at = at % (entry.len / 34) * 34 + [0, 18][at as usize % 2];
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[IoSlice::new(&[byte[0] ^ 0xff])], at).unwrap();
}

fn story(steps: Vec<Step>) {
    let mut disk: SharedDisk = Arc::new(MemoryDisk::new());
    let mut log = Log::create(disk.clone(), Path::new(DIR), identity(), config()).unwrap();
    let mut model = Model::default();
    for step in steps {
        match step {
            Step::Data { producer_id, records } => model.data(&mut log, producer_id, records),
            Step::End { producer_id, commit } => {
                let result = if commit { TransactionResult::Commit } else { TransactionResult::Abort };
                model.end(&mut log, producer_id, result);
            }
            Step::Plain => model.append(&mut log, &records_of(2, 5, Compression::None), Kind::Other),
            Step::Internal => {
                let appended = log.append_internal(InternalKind::Blank, &[], 0).unwrap();
                model.note(&appended, Kind::Other);
            }
            Step::Commit { part } => {
                model.committed += (log.log_end_offset() - model.committed) * part / 4;
                log.settle(model.committed);
            }
            Step::Truncate { frames } => {
                model.truncate(&mut log, frames);
                model.forget_if_rescanned(&log);
            }
            Step::LogStart { part } => {
                model.start = log.set_log_start(model.start + (model.committed - model.start) * part / 4);
            }
            Step::Delete => drop(log.delete_old_segments().unwrap()),
            Step::Capture => log.capture().unwrap().sync().unwrap(),
            Step::Reopen => {
                let end = log.end();
                log.capture().unwrap().sync().unwrap();
                log = reopen(&disk, Some(&end), model.start);
                log.settle(model.committed);
            }
            Step::ReopenByScan => {
                // Rebuild the state from the frames alone.
                let first = log.first_offset();
                log = reopen(&disk, None, model.start);
                model.forget_below(first, &log);
                log.settle(model.committed);
            }
            Step::Send => {
                log.capture().unwrap().sync().unwrap();
                (disk, log) = copied(&log, log.next_index(), config());
                log.restore_log_start(model.start);
                log.settle(model.committed);
            }
            Step::Damage { at } => {
                let end = log.end();
                log.capture().unwrap().sync().unwrap();
                damage(&disk, at);
                log = reopen(&disk, Some(&end), model.start);
                log.settle(model.committed);
                model.forget_if_rescanned(&log);
            }
        }
        model.check(&log);
    }
}

fn all_aborted(log: &Log, from: i64) -> Vec<(i64, i64, i64)> {
    reported(&log.aborted_between(from, i64::MAX).unwrap())
}

fn reported(found: &[AbortedTransaction]) -> Vec<(i64, i64, i64)> {
    found.iter().map(|found| (found.producer_id, found.first_offset, found.last_offset)).collect()
}

/// Returns the producer, first offset and marker offset of each aborted transaction.
fn aborted_of(transactions: &[Transaction], from: i64, to: i64) -> Vec<(i64, i64, i64)> {
    let aborted = transactions.iter().filter_map(|(id, first, end)| match end {
        Some((marker, TransactionResult::Abort)) => Some((*id, *first, *marker)),
        _ => None,
    });
    let mut aborted: Vec<_> = aborted.filter(|(_, first, marker)| *marker >= from && *first < to).collect();
    aborted.sort_by_key(|(_, _, marker)| *marker);
    aborted
}

fn unless(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    #[ignore = "it takes long: .ci/run suites"]
    fn transactions_follow_a_plain_model(steps in steps()) {
        story(steps);
    }
}

/// Each entry has Kafka's format: 34 bytes, big-endian.
#[test]
fn the_index_has_kafkas_bytes_and_goes_with_its_segment() {
    let disk: SharedDisk = Arc::new(MemoryDisk::new());
    let mut log = Log::create(disk.clone(), Path::new(DIR), identity(), config()).unwrap();
    let mut model = Model::default();
    model.data(&mut log, 1, 2);
    model.data(&mut log, 2, 1);
    model.end(&mut log, 1, TransactionResult::Abort);
    model.end(&mut log, 2, TransactionResult::Commit);
    let path = Path::new(DIR).join("00000000000000000000.txnindex");
    let file = disk.open(&path, OpenMode::Read).unwrap();
    let mut bytes = [0; 34];
    assert_eq!(file.size().unwrap(), 34, "a commit leaves no entry");
    file.read_exact_at(&mut bytes, 0).unwrap();
    let numbers: Vec<i64> = bytes[2..].chunks(8).map(|field| i64::from_be_bytes(field.try_into().unwrap())).collect();
    assert_eq!((&bytes[..2], numbers.as_slice()), (&[0, 0][..], &[1, 0, 3, 2][..]));
    while log.segment_count() < 2 {
        model.append(&mut log, &records_of(5, 5, Compression::None), Kind::Other);
    }
    model.committed = log.log_end_offset();
    log.settle(model.committed);
    model.start = log.set_log_start(model.committed);
    log.delete_old_segments().unwrap();
    assert!(!disk.exists(&path));
    model.check(&log);
}
