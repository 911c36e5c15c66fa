//! Batches of another cluster: what keeps its place, and what is refused.

use tidemark_record::{
    Attributes, Compression, EndTransactionMarker, TransactionResult,
    builder::{self, sealed},
};

use super::*;
use crate::fixtures::edited;

/// Records of a producer at an offset.
fn at(base_offset: i64, records: usize) -> BatchBuilder {
    let mut builder = BatchBuilder::new().base_offset(base_offset);
    for place in 0..records {
        builder.append_plain(NOW, Some(b"k"), Some(format!("{place}").as_bytes()));
    }
    builder
}

fn built(builder: &BatchBuilder) -> Bytes {
    builder.clone().build().unwrap()
}

/// The end of a transaction at an offset.
fn marker(base_offset: i64, producer_id: i64, result: TransactionResult) -> Bytes {
    let marker = EndTransactionMarker { result, coordinator_epoch: 0 }.batch(producer_id, 0, NOW);
    edited(&marker, |header| header.base_offset = base_offset)
}

async fn all(appended: Vec<Append>) -> Vec<i64> {
    let mut offsets = Vec::new();
    for append in appended {
        offsets.push(append.done().await.unwrap().base_offset);
    }
    offsets
}

#[tokio::test]
async fn batches_keep_their_offsets_and_gaps_where_the_log_ends_as_expected() {
    let (fixture, partition) = Fixture::topic(&[]);
    let two = Bytes::from([built(&at(5, 2)), built(&at(9, 1))].concat());
    assert!(matches!(
        partition.append_mirrored(1, &two),
        Err(AppendError::UnexpectedEnd { expected_end: 1, log_end_offset: 0 })
    ));
    assert_eq!(all(partition.append_mirrored(0, &two).unwrap()).await, [5, 9]);
    assert!(partition.append_mirrored(0, &two).is_err(), "no batch is duplicated");
    assert_eq!((base_offsets(&partition, 0), partition.log_end_offset()), (vec![5, 9], 10));
    // A source whose beginning is long gone.
    let far = 5_000_000_000;
    assert_eq!(all(partition.append_mirrored(10, &built(&at(far, 3))).unwrap()).await, [far]);
    let after = fixture.after_power_cut(6).partition();
    assert_eq!((base_offsets(&after, 0), after.log_end_offset()), (vec![5, 9, far], far + 3));
}

#[tokio::test]
async fn transactions_and_producers_are_known_as_at_the_source() {
    let (fixture, partition) = Fixture::topic(&[]);
    let within = |base_offset, producer_id| built(&at(base_offset, 2).producer(producer_id, 0, 0).transactional());
    let batches = [within(0, 7), within(2, 8), marker(4, 7, TransactionResult::Abort), built(&at(5, 1))];
    all(partition.append_mirrored(0, &Bytes::from(batches.concat())).unwrap()).await;
    for partition in [partition.clone(), fixture.after_power_cut(1).partition()] {
        assert_eq!((partition.high_watermark(), partition.last_stable_offset()), (6, 2));
        let known: Vec<_> =
            partition.producers().iter().map(|known| (known.producer_id, known.last_sequence)).collect();
        assert_eq!(known, [(7, 1), (8, 1)]);
    }
    all(partition.append_mirrored(6, &marker(6, 8, TransactionResult::Commit)).unwrap()).await;
    let read = partition.fetch(&FetchParams { read_committed: true, ..params(0) }).unwrap();
    assert_eq!((partition.last_stable_offset(), read.aborted), (7, Some(vec![(7, 0)])));
}

#[tokio::test]
async fn compacted_source_batches_are_accepted() {
    let (_fixture, partition) = Fixture::topic(&[("cleanup.policy", "compact")]);
    let idempotent = built(&at(3, 2).producer(7, 0, 0));
    let emptied = BatchHeader { records_count: 0, ..BatchHeader::parse(&idempotent).unwrap() };
    let sparse = edited(&built(&at(10, 2)), |header| header.last_offset_delta = 6);
    let ended = BatchHeader::parse(&marker(20, 7, TransactionResult::Commit)).unwrap();
    let ended = sealed(BatchHeader { records_count: 0, ..ended }, &[]);
    let batches = Bytes::from([sealed(emptied, &[]), sparse, ended].concat());
    assert_eq!(all(partition.append_mirrored(0, &batches).unwrap()).await, [3, 10, 20]);
    assert_eq!(partition.log_end_offset(), 21);
}

#[tokio::test]
async fn forged_batches_are_refused_and_nothing_of_their_request_is_written() {
    let (_fixture, partition) = Fixture::topic(&[("max.message.bytes", "1000"), ("cleanup.policy", "compact")]);
    let good = built(&at(0, 2));
    let with = |change: fn(&mut BatchHeader)| edited(&built(&at(2, 2)), change);
    let mut corrupted = built(&at(2, 2)).to_vec();
    *corrupted.last_mut().unwrap() ^= 1;
    let mut legacy = built(&at(2, 2)).to_vec();
    legacy[16] = 1;
    let packed = builder::recompressed(&built(&at(2, 2)), Compression::Zstd, None, 1000).unwrap();
    let missing = edited(&packed, |header| (header.last_offset_delta, header.records_count) = (4, 3));
    let control = |kind: u8| {
        let mut builder = BatchBuilder::new().base_offset(2).producer(7, 0, -1).transactional().control();
        builder.append_plain(0, Some(&[0, 0, 0, kind]), Some(&[0; 6]));
        builder.build().unwrap()
    };
    let cases: &[(&str, Bytes, &str)] = &[
        ("an internal frame", with(|header| header.last_offset_delta = -1), "invalid offset range"),
        (
            "a membership frame",
            sealed(
                BatchHeader {
                    attributes: Attributes(0x20),
                    last_offset_delta: -1,
                    records_count: 0,
                    ..BatchHeader::parse(&good).unwrap()
                },
                &[2, 0, 0, 0],
            ),
            "invalid offset range",
        ),
        ("a wrong checksum", corrupted.into(), "CRC"),
        ("an old format", legacy.into(), "magic"),
        ("half a batch", built(&at(2, 2)).slice(..70), "bytes"),
        ("an offset that is taken", built(&at(1, 1)), "does not follow offset 2"),
        ("an offset that overflows", with(|header| header.base_offset = i64::MAX - 1), "does not follow"),
        ("a negative offset", with(|header| header.base_offset = -5), "does not follow"),
        ("more records than offsets", with(|header| header.records_count = 3), "3 records in 2 offsets"),
        ("fewer records than it holds", with(|header| header.records_count = 1), "offset 2"),
        (
            "records outside its offsets",
            with(|header| (header.last_offset_delta, header.records_count) = (0, 1)),
            "offset 2",
        ),
        ("compressed records that are missing", missing, "offset 2"),
        ("an unknown codec", with(|header| header.attributes = Attributes(7)), "codec 7"),
        ("transaction without a producer", with(|header| header.attributes = Attributes(0x10)), "no producer id"),
        ("a control record that ends nothing", control(2), "does not end a transaction"),
        ("a KRaft leader change record", control(4), "does not end a transaction"),
        ("data records with the control flag", with(|header| header.attributes = Attributes(0x30)), "no producer id"),
        ("a marker of two offsets", edited(&control(0), |header| header.last_offset_delta = 1), "does not end"),
        ("too many bytes", built(&at(2, 200)), "above max.message.bytes 1000"),
    ];
    for (what, batch, why) in cases {
        let request = Bytes::from([&good[..], batch].concat());
        let refused = partition.append_mirrored(0, &request).expect_err(what).to_string();
        assert!(refused.contains(why), "{what}: {refused}");
        assert_eq!(partition.log_end_offset(), 0, "{what}");
    }
    all(partition.append_mirrored(0, &Bytes::from([good, packed].concat())).unwrap()).await;
}
