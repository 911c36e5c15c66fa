//! Compaction with transactions: `read_committed` consumers get the same values, aborted records are removed, and no
//! finished transaction reopens after a restart without derived files.

use tidemark_record::{EndTransactionMarker, TransactionResult};

use super::*;

#[derive(Debug, Clone)]
enum Step {
    /// Producer 0 is in no transaction.
    Send {
        producer: i64,
        key: u8,
        value: Option<u8>,
    },
    End {
        producer: i64,
        commit: bool,
    },
    Compact {
        small_map: bool,
        delete_retention_ms: i64,
    },
    Wait(i64),
    Reopen,
}

type Values = BTreeMap<i64, (u8, Option<u8>)>;

struct Story {
    disk: SharedDisk,
    log: Log,
    committed: Values,
    open: BTreeMap<i64, Values>,
    sequences: BTreeMap<i64, i32>,
    now_ms: i64,
}

impl Story {
    fn new() -> Self {
        let disk: SharedDisk = Arc::new(MemoryDisk::new());
        let log = Log::create(disk.clone(), Path::new(DIR), identity(), log_config()).unwrap();
        let (committed, open) = (Values::new(), BTreeMap::new());
        Self { disk, log, committed, open, sequences: BTreeMap::new(), now_ms: 1_000_000 }
    }

    fn append(&mut self, bytes: &bytes::Bytes) {
        self.log.append(bytes, &batch::verify(bytes).unwrap(), 1, self.now_ms).unwrap();
        self.log.settle(self.log.log_end_offset());
        self.now_ms += 10;
    }

    fn send(&mut self, producer: i64, key: u8, value: Option<u8>) {
        let sequence = self.sequences.entry(producer).or_default();
        let mut builder = BatchBuilder::new();
        if producer > 0 {
            // A coordinator's batches have no sequence.
            let sequence = if producer == 1 { -1 } else { *sequence };
            builder = builder.producer(producer, 0, sequence).transactional();
        }
        *sequence += 1;
        builder.append_plain(
            self.now_ms,
            Some(&[b'k', key]),
            value.map(|value| [value; 20]).as_ref().map(|all| &all[..]),
        );
        let offset = self.log.log_end_offset();
        let records = if producer > 0 { self.open.entry(producer).or_default() } else { &mut self.committed };
        records.insert(offset, (key, value));
        self.append(&builder.build().unwrap());
    }

    fn end(&mut self, producer: i64, commit: bool) {
        let result = if commit { TransactionResult::Commit } else { TransactionResult::Abort };
        let records = self.open.remove(&producer).unwrap_or_default();
        self.committed.extend(records.into_iter().filter(|_| commit));
        self.append(&EndTransactionMarker { result, coordinator_epoch: 1 }.batch(producer, 0, self.now_ms));
    }

    /// The final values for a `read_committed` consumer. Like Kafka's clients, it skips an aborted transaction from its
    /// first record to its marker.
    fn read(&self) -> BTreeMap<u8, u8> {
        let (end, stable) = (self.log.log_end_offset(), self.log.last_stable_offset(self.log.log_end_offset()));
        let mut aborted = self.log.aborted_between(0, end).unwrap();
        aborted.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));
        let (mut on, mut state) = (std::collections::BTreeSet::new(), BTreeMap::new());
        for (header, bytes) in batches_of(&self.log, 0) {
            while let Some(next) = aborted.pop_if(|next| next.first_offset <= header.last_offset()) {
                on.insert(next.producer_id);
            }
            if let Some(marker) = EndTransactionMarker::of(&header, &bytes) {
                if marker.result == TransactionResult::Abort {
                    on.remove(&header.producer_id);
                }
            } else if header.base_offset < stable
                && !(header.attributes.is_transactional() && on.contains(&header.producer_id))
            {
                for record in records_of(&header, &bytes) {
                    match record {
                        (key, Some(value)) => drop(state.insert(key, value)),
                        (key, None) => drop(state.remove(&key)),
                    }
                }
            }
        }
        state
    }

    fn check(&self) {
        let stable = self.log.last_stable_offset(self.log.log_end_offset());
        let open = self.open.values().filter_map(|records| records.keys().next()).min();
        assert_eq!(stable, open.copied().unwrap_or(self.log.log_end_offset()));
        let mut state = BTreeMap::new();
        for (key, value) in self.committed.range(..stable).map(|(_, record)| *record) {
            match value {
                Some(value) => drop(state.insert(key, value)),
                None => drop(state.remove(&key)),
            }
        }
        assert_eq!(self.read(), state);
        check_files(&*self.disk, &self.log);
    }

    /// Reopens the log without any derived files.
    fn reopen(&mut self) {
        self.log.capture().unwrap();
        let derived = [".index", ".txnindex", ".snapshot", "checkpoint"];
        for entry in self.disk.read_dir(Path::new(DIR)).unwrap() {
            if derived.iter().any(|suffix| entry.name.ends_with(suffix)) {
                self.disk.remove_file(&Path::new(DIR).join(&entry.name)).unwrap();
            }
        }
        let opened = Log::open(self.disk.clone(), Path::new(DIR), identity(), log_config(), Extent::AllSegments);
        self.log = opened.unwrap().0;
        self.log.settle(self.log.log_end_offset());
    }

    fn compact(&mut self, delete_retention_ms: i64, map_bytes: usize) {
        compact(&mut self.log, &config(delete_retention_ms), self.now_ms, map_bytes).unwrap();
    }
}

/// Key and value of each record.
fn records_of(header: &BatchHeader, bytes: &[u8]) -> Vec<(u8, Option<u8>)> {
    let payload = inflated(header, bytes, 1 << 20).unwrap();
    let record = |record: Result<tidemark_record::Record<'_>, _>| {
        let record = record.unwrap();
        (record.key.unwrap()[1], record.value.map(|value| value[0]))
    };
    Records::new(&payload, header.records_count).map(record).collect()
}

fn step() -> impl Strategy<Value = Step> {
    let value = || prop::option::weighted(0.8, any::<u8>());
    prop_oneof![
        30 => (0_i64..4, 0_u8..8, value()).prop_map(|(producer, key, value)| Step::Send { producer, key, value }),
        8 => (1_i64..4, any::<bool>()).prop_map(|(producer, commit)| Step::End { producer, commit }),
        2 => (any::<bool>(), 0_i64..400)
            .prop_map(|(small_map, delete_retention_ms)| Step::Compact { small_map, delete_retention_ms }),
        1 => (0_i64..300).prop_map(Step::Wait),
        1 => Just(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]
    #[test]
    #[ignore = "it takes long: .ci/run suites"]
    fn a_reader_of_committed_records_ends_up_with_the_same(steps in prop::collection::vec(step(), 1..250)) {
        let mut story = Story::new();
        for step in steps {
            match step {
                Step::Send { producer, key, value } => story.send(producer, key, value),
                Step::End { producer, commit } => story.end(producer, commit),
                Step::Wait(ms) => story.now_ms += ms,
                Step::Compact { small_map, delete_retention_ms } => {
                    story.check();
                    story.compact(delete_retention_ms, if small_map { 0 } else { LARGE_MAP });
                    story.check();
                }
                Step::Reopen => {
                    story.reopen();
                    story.check();
                }
            }
        }
        story.check();
    }
}

#[test]
fn aborted_records_and_obsolete_markers_are_removed() {
    let mut story = Story::new();
    for round in 0..60 {
        for producer in [1, 2] {
            story.send(producer, round % 5, Some(round));
            story.end(producer, producer == 1);
        }
    }
    let fill = |story: &mut Story| (0..40).for_each(|round| story.send(0, 7, Some(round)));
    fill(&mut story);
    let (all, now_ms) = (batches_of(&story.log, 0).len(), story.now_ms);
    assert_eq!(all, 60 * 4 + 40);
    story.compact(1000, LARGE_MAP);
    let end =
        story.log.segments.iter().filter_map(|segment| segment.compacted).map(|one| one.next_offset).max().unwrap();
    assert!(end > 60 * 4);
    let left = |story: &Story| -> (usize, usize) {
        let batches = batches_of(&story.log, 0).into_iter().filter(|(header, _)| header.base_offset < 60 * 4);
        let (markers, data): (Vec<_>, Vec<_>) = batches.partition(|(header, _)| header.attributes.is_control());
        (markers.len(), data.iter().filter(|(header, _)| header.records_count > 0).count())
    };
    assert_eq!(left(&story), (120, 5), "the last committed record of each key and recent markers remain");
    story.now_ms = now_ms + 1000;
    fill(&mut story);
    story.compact(1000, LARGE_MAP);
    // Only the latest values, the batches that preserve a producer's sequence, and their markers remain.
    assert_eq!(left(&story), (6, 5));
    story.check();
    story.reopen();
    story.check();
}
