//! A read by any index equals a scan, whatever has happened to the log and to the index.

use std::{collections::BTreeMap, io::IoSlice};

use tidemark_record::{BatchHeader, Compression, EndTransactionMarker, Records, TransactionResult, builder};
use tidemark_wire::{
    payload::{ClockId, PayloadClock},
    wanted_keys::WantedKeys,
    wanted_records::WantedRecords,
};

use super::*;
use crate::{
    fixtures::FirstByte,
    log::search::whole_batches,
    os::disk::OpenMode,
    partition::search::{Search, Wanted},
};

const INDEXES: [&str; 3] = [".keys", ".times", ".latest"];
/// Every second seed has the last one.
const SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact,delete"),
    ("min.cleanable.dirty.ratio", "0"),
    ("segment.ms", "1000"),
    ("write.caching", "true"),
    ("tidemark.payload", "json"),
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

fn add(header: &BatchHeader, batch: &[u8], (from, clock): (i64, ClockId), found: &mut Vec<Found>) {
    let records = Bytes::copy_from_slice(&builder::inflated(header, batch, 1 << 20).unwrap());
    for record in Records::new(&records, header.records_count).map(Result::unwrap).filter(|_| !header.is_control()) {
        let offset = header.base_offset + i64::from(record.offset_delta);
        let mut times = vec![header.base_timestamp + record.timestamp_delta];
        if clock != ClockId::TIMESTAMP {
            FirstByte.read(&records, &record, times[0], &mut times);
        }
        found.extend(
            times
                .pop()
                .filter(|_| offset >= from)
                .map(|ms| (offset, ms, String::from_utf8_lossy(record.key.unwrap()).into())),
        );
    }
}

/// Reads as the Fetch handler does: by the index, and in the ordinary way where that gives nothing.
async fn read(partition: &Partition, mut from: i64, wanted: Wanted<'_>, bytes_max: Option<usize>) -> Vec<Found> {
    let end = if wanted.read_committed { partition.last_stable_offset() } else { partition.high_watermark() };
    let clock = partition.topic_clock().id();
    let mut found = Vec::new();
    while from < end {
        let thinned = match bytes_max {
            Some(bytes_max) => Search::new(wanted).read(partition, from..end, bytes_max).await,
            None => Bytes::new(),
        };
        for (header, batch) in whole_batches(&thinned, from, end) {
            tidemark_record::batch::verify(batch).unwrap();
            assert_eq!(header.partition_leader_epoch, partition.epoch_before(header.next_offset()).unwrap());
            add(&header, batch, (std::mem::replace(&mut from, header.next_offset()), clock), &mut found);
        }
        if thinned.is_empty() {
            let listed = partition.list_batches(from..end, wanted.read_committed).unwrap();
            for one in listed.iter().filter(|one| !one.is_aborted) {
                add(&one.header, &one.slice.read().unwrap(), (from, clock), &mut found);
            }
            from = listed.last().map_or(end, |last| last.header.next_offset());
        }
    }
    found
}

/// Asks one question of each kind. Returns the records in their answers, and those that the indexes have saved.
async fn compare(partition: &Partition, random: &Random) -> [usize; 2] {
    let key = key(random);
    let key = [&key[..], &key[..=key.find('/').unwrap()], &key[..=key.rfind('/').unwrap()]][random.below(3) as usize];
    let clock = partition.topic_clock().id();
    let from = random.below(2) as i64 * random.below(partition.high_watermark() as u64 + 1) as i64;
    let from = from.max(partition.log_start_offset());
    let first_ms =
        if clock == ClockId::TIMESTAMP { NOW + 2000 * random.below(4) as i64 - 8 } else { random.below(256) as i64 };
    let times = first_ms..first_ms + 1 + random.below(4) as i64;
    let keys = WantedKeys::new([key]).unwrap();
    let by_time = WantedRecords { clock, times: Some(times.clone()), latest_among: None };
    let by_age = WantedRecords { clock, times: None, latest_among: Some(from..partition.last_stable_offset()) };
    let has_key = |own: &str| own == key || key.ends_with('/') && own.starts_with(key);
    let latest = |mut all: Vec<Found>| {
        all.sort_by_key(|(_, ms, _)| (clock != ClockId::TIMESTAMP).then_some(*ms));
        BTreeMap::from_iter(all.into_iter().map(|one| (one.2.clone(), one))).into_values().collect()
    };
    let mut counts = [0; 2];
    for (keys, records) in
        [(Some(&keys), None), (None, Some(&by_time)), (Some(&keys), Some(&by_time)), (None, Some(&by_age))]
    {
        let is_latest = records == Some(&by_age);
        let wanted = Wanted { keys, may_index_keys: true, records, read_committed: is_latest || random.below(2) == 0 };
        let answer = |mut all: Vec<Found>| {
            all.retain(|(_, ms, own)| {
                (keys.is_none() || has_key(own)) && (records != Some(&by_time) || times.contains(ms))
            });
            if is_latest { latest(all) } else { all }
        };
        let scanned = read(partition, from, wanted, None).await;
        let searched = read(partition, from, wanted, Some(1 << random.below(16))).await;
        counts[1] += usize::from(keys.is_none()) * (scanned.len() - searched.len());
        let expected: Vec<Found> = answer(scanned);
        assert_eq!(answer(searched), expected, "{wanted:?} from {from}");
        counts[0] += expected.len();
    }
    counts
}

fn damage(fixture: &Fixture, random: &Random) {
    let files = fixture.files(INDEXES[random.below(3) as usize]);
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
async fn a_read_by_an_index_equals_a_scan() {
    let [mut found, mut saved] = [0; 2];
    let [mut merged, mut lost, mut compacted] = [false; 3];
    for seed in 0..std::env::var("SEEDS").map_or(6, |count| count.parse().unwrap()) {
        eprintln!("seed {seed}");
        let random = Random::seeded(seed);
        let (mut fixture, _) = Fixture::topic(&SETTINGS[..4 + seed as usize % 2]);
        let mut open = Vec::new();
        for step in 0..60 {
            let partition = fixture.partition();
            match random.below(14) {
                0 => damage(&fixture, &random),
                1 => {
                    // The index outlives the end of the log, whose offsets are then used again.
                    for (name, _) in INDEXES.into_iter().flat_map(|suffix| fixture.files(suffix)) {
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
            let [answered, skipped] = compare(&fixture.partition(), &random).await;
            found += answered;
            saved += skipped;
            merged |= !fixture.files("-1.keys").is_empty();
        }
    }
    assert_eq!([found > 1000, saved > 1000, merged, lost, compacted], [true; 5]);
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
    let absent = WantedKeys::new(["absent"]).unwrap();
    let end = partition.high_watermark();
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
