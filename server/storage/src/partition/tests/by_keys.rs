//! A read by the index of keys equals a scan, whatever has happened to the log and to the index.

use std::io::IoSlice;

use tidemark_record::{BatchHeader, Compression, EndTransactionMarker, Records, TransactionResult, builder};
use tidemark_wire::wanted_keys::WantedKeys;

use super::*;
use crate::{
    log::search::whole_batches,
    os::disk::OpenMode,
    partition::search::{Search, Wanted},
};

const SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact,delete"),
    ("min.cleanable.dirty.ratio", "0"),
    ("segment.ms", "1000"),
    ("write.caching", "true"),
];

/// The offset, the time and the key of a record.
type Found = (i64, i64, String);

fn key(random: &Random) -> String {
    format!(
        "site-{}/{}{}",
        random.below(20),
        random.below(30),
        ["", "/a/b/c/d/e/f/g/h/i"][usize::from(random.below(9) == 0)]
    )
}

async fn write(partition: &Partition, random: &Random, mut builder: BatchBuilder) {
    builder = builder.compression([Compression::None, Compression::Lz4][random.below(2) as usize], None);
    for _ in 0..=random.below(8) {
        let value = Vec::from_iter((0..random.below(150)).map(|_| random.u64() as u8));
        builder.append_plain(
            partition.clock.wall_ms() - random.below(9) as i64,
            Some(key(random).as_bytes()),
            Some(&value),
        );
    }
    committed(partition.append(&builder.build().unwrap(), &AppendOptions::coordinator()).unwrap()).await;
}

fn matches(header: &BatchHeader, batch: &[u8], from: i64, wanted: &str, found: &mut Vec<Found>) {
    for record in
        Records::new(&builder::inflated(header, batch, 1 << 20).unwrap(), header.records_count).map(Result::unwrap)
    {
        let (offset, key) =
            (header.base_offset + i64::from(record.offset_delta), String::from_utf8_lossy(record.key.unwrap()));
        if offset >= from && (key == wanted || wanted.ends_with('/') && key.starts_with(wanted)) {
            found.push((offset, header.base_timestamp + record.timestamp_delta, key.into()));
        }
    }
}

/// Reads as the Fetch handler does: by the index, and in the ordinary way where that gives nothing.
async fn read(
    partition: &Partition,
    mut from: i64,
    (wanted, read_committed): (&str, bool),
    bytes_max: Option<usize>,
) -> Vec<Found> {
    let end = if read_committed { partition.last_stable_offset() } else { partition.high_watermark() };
    let (keys, mut found) = (WantedKeys::new([wanted]).unwrap(), Vec::new());
    while from < end {
        let mut search = Search::new(Wanted { keys: Some(&keys), may_index_keys: true, records: None, read_committed });
        let thinned = if let Some(bytes_max) = bytes_max {
            search.read(partition, from..end, bytes_max).await
        } else {
            Bytes::new()
        };
        for (header, batch) in whole_batches(&thinned, from, end) {
            tidemark_record::batch::verify(batch).unwrap();
            assert_eq!(header.partition_leader_epoch, partition.epoch_before(header.next_offset()).unwrap());
            matches(&header, batch, std::mem::replace(&mut from, header.next_offset()), wanted, &mut found);
        }
        if thinned.is_empty() {
            let listed = partition.list_batches(from..end, read_committed).unwrap();
            for one in listed.iter().filter(|one| !one.is_aborted) {
                matches(&one.header, &one.slice.read().unwrap(), from, wanted, &mut found);
            }
            from = listed.last().map_or(end, |last| last.header.next_offset());
        }
    }
    found
}

fn damage(fixture: &Fixture, random: &Random) {
    let files = fixture.files(".keys");
    let Some((name, len @ 1..)) = files.get(random.below(files.len().max(1) as u64) as usize) else { return };
    let path = Path::new(DIR).join("t-0").join(name);
    let file = fixture.disk.open(&path, OpenMode::ReadWrite).unwrap();
    match random.below(3) {
        0 => file.write_all_at(&[IoSlice::new(&[0; 8])], random.below(*len) / 8 * 8).unwrap(),
        1 => file.set_len(random.below(*len) / 8 * 8).unwrap(),
        _ => fixture.disk.remove_file(&path).unwrap(),
    }
}

#[tokio::test]
#[ignore = "it takes long: .ci/run suites"]
async fn a_read_by_the_index_equals_a_scan() {
    let (mut found, mut merged, mut lost, mut compacted) = (0, false, false, false);
    for seed in 0..std::env::var("SEEDS").map_or(8, |count| count.parse().unwrap()) {
        let (random, (mut fixture, _), mut open) = (Random::seeded(seed), Fixture::topic(&SETTINGS), Vec::new());
        for step in 0..60 {
            let partition = fixture.partition();
            match random.below(14) {
                0 => damage(&fixture, &random),
                1 => {
                    // The index outlives the end of the log, whose offsets are then used again.
                    for (name, _) in fixture.files(".keys") {
                        fixture
                            .disk
                            .open(&Path::new(DIR).join("t-0").join(name), OpenMode::ReadWrite)
                            .unwrap()
                            .sync_data()
                            .unwrap();
                    }
                    fixture.disk.sync_dir(&Path::new(DIR).join("t-0")).unwrap();
                    fixture = fixture.after_power_cut(random.u64());
                    lost |= fixture.partition().high_watermark() < partition.high_watermark();
                    for _ in 0..40 {
                        write(&fixture.partition(), &random, BatchBuilder::new()).await;
                    }
                }
                2 => {
                    fixture.clock.set(fixture.clock.wall_ms() + 2000);
                    write(&partition, &random, BatchBuilder::new()).await;
                    let before = partition.size_bytes();
                    fixture.partitions.compact_due().await;
                    compacted |= partition.size_bytes() < before;
                }
                3 => {
                    partition.delete_records(partition.high_watermark() / 3).unwrap().low_watermark().await.unwrap();
                    partition.trim_indexes().await;
                }
                4 | 5 => {
                    write(&partition, &random, BatchBuilder::new().transactional().producer(step, 0, 0)).await;
                    open.push(step);
                }
                6..=8 => {
                    for producer in open.drain(..) {
                        let result = [TransactionResult::Commit, TransactionResult::Abort][random.below(2) as usize];
                        let marker = EndTransactionMarker { result, coordinator_epoch: 0 }.batch(producer, 0, NOW);
                        committed(partition.append(&marker, &AppendOptions::coordinator()).unwrap()).await;
                    }
                }
                _ => {
                    for _ in 0..20 {
                        write(&partition, &random, BatchBuilder::new()).await;
                    }
                }
            }
            let (partition, key) = (fixture.partition(), key(&random));
            let wanted = match random.below(3) {
                0 => &key[..],
                1 => &key[..=key.find('/').unwrap()],
                _ => &key[..=key.rfind('/').unwrap()],
            };
            let from = partition
                .log_start_offset()
                .max(random.below(2) as i64 * random.below(partition.high_watermark() as u64 + 1) as i64);
            let (asked, bytes_max) = ((wanted, random.below(2) == 0), 1 << random.below(16));
            let scanned = read(&partition, from, asked, None).await;
            assert_eq!(
                read(&partition, from, asked, Some(bytes_max)).await,
                scanned,
                "seed {seed}, step {step}, {asked:?} from {from}"
            );
            found += scanned.len();
            merged |= !fixture.files("-1.keys").is_empty();
        }
    }
    assert_eq!((found > 1000, merged, lost, compacted), (true, true, true, true));
}

#[tokio::test]
async fn new_records_are_indexed_only_after_a_reader_has_asked_and_retention_removes_the_files() {
    let (random, (fixture, partition)) = (Random::seeded(1), Fixture::topic(&[]));
    for round in 0..400 {
        if round == 100 {
            assert_eq!(fixture.files(".keys"), []);
            partition.index_keys_ahead(0);
        }
        write(&partition, &random, BatchBuilder::new()).await;
    }
    let indexed_until = || fixture.files(".keys").last().map_or(0, |(name, _)| name[21..41].parse().unwrap());
    while indexed_until() < partition.high_watermark() - 40 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // One request could not read all of the log, so only the index lets it reach the end.
    let (absent, end) = (WantedKeys::new(["absent"]).unwrap(), partition.high_watermark());
    for (may_index, reaches_end) in [(false, false), (true, true)] {
        let thinned = Search::new(Wanted { keys: Some(&absent), may_index_keys: may_index, ..Wanted::default() })
            .without_deadline()
            .read(&partition, 0..end, 1 << 20)
            .await;
        assert_eq!(whole_batches(&thinned, 0, end).last().unwrap().0.next_offset() == end, reaches_end);
    }
    partition.delete_records(end).unwrap().low_watermark().await.unwrap();
    while !fixture.files(".keys").is_empty() {
        fixture.partitions.apply_retention().await;
    }
}
