//! The functions that take bytes from outside, and good inputs for each.

use std::{
    io::IoSlice,
    path::Path,
    sync::{Arc, OnceLock},
};

use harness::requests::{create_request, fetch_request, metadata_request, produce_request, text};
use kafka_protocol::messages::{
    ApiVersionsRequest, ListOffsetsRequest, TopicName,
    fetch_request::FetchPartition,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use tidemark_client::wire::frame::FrameReader;
use tidemark_record::{BatchBuilder, BatchHeader, Compression};
use tidemark_server::{
    api::fuzz_request,
    journal::fuzz_journal_record,
    log::{Extent, Log, LogConfig, LogIdentity},
    os::{
        checksum,
        disk::{MemoryDisk, OpenMode, SharedDisk},
    },
    transport::fuzz_peer_bytes,
};

use crate::{amqp, link, mqtt, tables};

/// A function to fuzz.
pub struct Target {
    pub name: &'static str,
    pub feed: fn(&[u8]),
    pub good: fn() -> Vec<Vec<u8>>,
}

/// All fuzz targets.
pub const TARGETS: &[Target] = &[
    Target { name: "frame", feed: frame, good: frames },
    Target { name: "request", feed: fuzz_request, good: requests },
    Target { name: "batch-header", feed: tidemark_record::fuzz::fuzz_batch_header, good: batches },
    Target { name: "record-walk", feed: tidemark_record::fuzz::fuzz_record_walk, good: batches },
    Target { name: "journal", feed: |bytes| _ = fuzz_journal_record(bytes), good: journal_records },
    Target { name: "segment", feed: recover, good: segments },
    Target { name: "peer", feed: fuzz_peer_bytes, good: peer_bytes },
    Target { name: "query", feed: tables::query, good: tables::queries },
    Target { name: "payload", feed: tables::payload, good: tables::payloads },
    Target { name: "csv", feed: tables::csv, good: tables::csv_files },
    Target { name: "avro", feed: tables::avro, good: tables::avro_data },
    Target { name: "mqtt-packets", feed: tidemark_mqtt::fuzz::packets, good: mqtt::connections },
    Target { name: "mqtt-rows", feed: tidemark_mqtt::fuzz::rows, good: mqtt::rows },
    Target { name: "mqtt-files", feed: tidemark_mqtt::fuzz::files, good: mqtt::files },
    Target { name: "amqp-frames", feed: tidemark_amqp::fuzz::amqp_frames, good: amqp::frames },
    Target { name: "stomp-frames", feed: tidemark_amqp::fuzz::stomp_frames, good: amqp::stomp_frames },
    Target { name: "link-hello", feed: tidemark_link::fuzz::hello, good: link::hellos },
    Target { name: "link-header", feed: tidemark_link::fuzz::stream_header, good: link::stream_headers },
    Target { name: "link-frames", feed: tidemark_link::fuzz::frames, good: link::frames },
];

/// Longest frame that the reader may take.
const FRAME_BYTES_MAX: usize = 32 * 1024;

fn frame(bytes: &[u8]) {
    static RUNTIME: OnceLock<tokio::runtime::Runtime> = OnceLock::new();
    let runtime = RUNTIME.get_or_init(|| tokio::runtime::Builder::new_current_thread().build().expect("a runtime"));
    runtime.block_on(async {
        let mut reader = FrameReader::new(bytes, FRAME_BYTES_MAX);
        let mut taken = 0;
        while let Ok(Some(frame)) = reader.next().await {
            taken += 4 + frame.len();
        }
        assert!(taken <= bytes.len(), "frames hold more than was sent");
    });
}

fn frames() -> Vec<Vec<u8>> {
    let requests = requests();
    let together = requests.iter().flat_map(|request| harness::frame(request)).collect();
    requests.iter().map(|request| harness::frame(request)).chain([together]).collect()
}

fn requests() -> Vec<Vec<u8>> {
    let name = TopicName(text("topic"));
    let metadata = metadata_request("topic").with_allow_auto_topic_creation(true);
    let create = create_request("topic", 3, 1, &[("retention.ms", "1000")]);
    let produce = produce_request("topic", 0, Some(batches().remove(0).into()));
    let fetch = fetch_request("topic", vec![FetchPartition::default(); 3]);
    let list = ListOffsetsRequest::default().with_topics(vec![
        ListOffsetsTopic::default().with_name(name).with_partitions(vec![ListOffsetsPartition::default(); 2]),
    ]);
    let mut out = Vec::new();
    for version in 0..=12 {
        out.push(harness::encode_request(&metadata, version, 1));
    }
    out.extend((2..=7).map(|version| harness::encode_request(&create, version, 2)));
    out.extend((3..=12).map(|version| harness::encode_request(&produce, version, 3)));
    out.extend((4..=12).map(|version| harness::encode_request(&fetch, version, 4)));
    out.extend((1..=10).map(|version| harness::encode_request(&list, version, 5)));
    out.extend((0..=2).map(|version| harness::encode_request(&ApiVersionsRequest::default(), version, 6)));
    let share_fetch = harness::share::Sharer::new("group", "member", Default::default()).fetch(5, &[(0, 1, &[1, 2])]);
    out.extend((1..=2).map(|version| harness::encode_request(&share_fetch, version, 7)));
    out.iter().map(|request| request.to_vec()).collect()
}

fn batches() -> Vec<Vec<u8>> {
    let built = Compression::ALL.map(|codec| {
        let mut builder = BatchBuilder::new().compression(codec, None).producer(7, 0, 0);
        for n in 0..8 {
            let headers = [(b"h".as_slice(), Some(b"v".as_slice())), (b"h", None)];
            builder.append(1_700_000_000_000 + n, Some(b"key"), Some(&[b'v'; 100]), headers.into_iter());
        }
        builder.build().expect("the default level")
    });
    built.iter().map(|batch| batch.to_vec()).collect()
}

/// One header per record kind (byte 2) with its payload. The target fixes the checksum.
fn journal_records() -> Vec<Vec<u8>> {
    let record =
        |kind, payload: u8| [&[0, 0, kind, 0, payload, 0, 0, 0][..], &[0; 64], &vec![b'a'; payload.into()]].concat();
    (0..16).flat_map(|kind| [record(kind, 0), record(kind, 100)]).collect()
}

/// A two-byte frame and an empty handshake, both with valid checksums.
fn peer_bytes() -> Vec<Vec<u8>> {
    let sealed = |bytes: &[u8]| {
        let crc = checksum::crc32c(bytes);
        [bytes, &crc.to_be_bytes()].concat()
    };
    let body = b"ok";
    let mut header = [0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7].to_vec();
    header.extend(checksum::crc32c(body).to_be_bytes());
    let frame = [&sealed(&header)[..], body].concat();
    vec![frame.repeat(3), frame, sealed(b"TMRK\x01\x01\x00\x00")]
}

const DIR: &str = "/topic-0";
const SEGMENT: &str = "/topic-0/00000000000000000000.log";

fn identity() -> LogIdentity {
    LogIdentity { topic_id: uuid::Uuid::from_u128(7), partition: 0 }
}

fn segments() -> Vec<Vec<u8>> {
    let disk: SharedDisk = Arc::new(MemoryDisk::new());
    disk.create_dir_all(Path::new(DIR)).expect("memory");
    let mut log = Log::create(Arc::clone(&disk), Path::new(DIR), identity(), LogConfig::default()).expect("a log");
    for (n, batch) in batches().iter().enumerate() {
        // Each would be the same producer's next batch.
        let mut header = BatchHeader::parse(batch).expect("a batch");
        header.base_sequence = 8 * n as i32;
        let sealed = tidemark_record::builder::sealed(header, &batch[tidemark_record::HEADER_LEN..]);
        let header = BatchHeader::parse(&sealed).expect("a batch");
        log.append(&sealed, &header, 1 + n as i32, 1_700_000_000_000).expect("memory");
    }
    let file = disk.open(Path::new(SEGMENT), OpenMode::Read).expect("the segment");
    let mut bytes = vec![0; file.size().expect("memory") as usize];
    file.read_exact_at(&mut bytes, 0).expect("memory");
    vec![bytes]
}

/// Opens a log whose only segment is these bytes. If that succeeds, the log must claim no more than exists and must
/// reopen at the same end.
fn recover(bytes: &[u8]) {
    let disk: SharedDisk = Arc::new(MemoryDisk::new());
    disk.create_dir_all(Path::new(DIR)).expect("memory");
    let file = disk.open(Path::new(SEGMENT), OpenMode::Create).expect("memory");
    file.write_all_at(&[IoSlice::new(bytes)], 0).expect("memory");
    drop(file);
    let open = || Log::open(Arc::clone(&disk), Path::new(DIR), identity(), LogConfig::default(), Extent::LastSegment);
    let Ok((log, _)) = open() else { return };
    let (end, size) = (log.log_end_offset(), log.size_bytes());
    assert!(size <= bytes.len() as u64, "{size} bytes of {}", bytes.len());
    assert!(log.log_start_offset() <= end);
    drop(log);
    let (again, report) = open().expect("a log that opened once must open again");
    assert_eq!((again.log_end_offset(), again.size_bytes(), report.truncated_bytes), (end, size, 0));
}
