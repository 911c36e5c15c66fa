//! A tiered topic answers every fetch and every lookup as a twin without tiering does.

use bytes::Bytes;
use harness::{
    Connection,
    requests::{self, create, delete_records, fetch_request, fetched, from},
    topics::batch,
    transactions::{self, UNVERIFIED, aborted},
};
use tidemark_record::{BatchHeader, Compression};
use tidemark_system::Random;

use super::setup::*;

const TOPICS: [&str; 2] = ["cold", "twin"];
/// Markers carry the broker's time, so the records are from after that.
const FIRST_MS: i64 = 4_000_000_000_000;

/// The offset and the leader epoch of a batch, its bytes unless it is a marker, and whether a consumer drops it.
type Seen = (i64, i32, Option<Bytes>, bool);

/// Returns the error code and the three offsets of the response, and its whole batches.
fn fetch(
    connection: &mut Connection,
    topic: &str,
    offset: i64,
    (committed, bytes): (bool, i32),
) -> ([i64; 4], Vec<Seen>) {
    let request = fetch_request(topic, vec![from(offset).with_partition_max_bytes(bytes)]).with_max_wait_ms(0);
    let data = fetched(connection, &request.with_isolation_level(committed.into()));
    let (mut rest, mut aborted, mut seen) =
        (data.records.clone().unwrap_or_default(), aborted(&data).unwrap_or_default(), Vec::new());
    while let Some(header) = BatchHeader::parse(&rest).ok().filter(|header| header.size_in_bytes() <= rest.len()) {
        let has_begun =
            |(producer, first): &(i64, i64)| *producer == header.producer_id && *first <= header.base_offset;
        let bytes = (!header.is_control()).then_some(rest.split_to(header.size_in_bytes()));
        seen.push((header.base_offset, header.partition_leader_epoch, bytes, aborted.iter().any(has_begun)));
        aborted.retain(|one| !(header.is_control() && has_begun(one)));
    }
    ([data.error_code.into(), data.log_start_offset, data.last_stable_offset, data.high_watermark], seen)
}

fn compare(broker: &Broker, random: &Random) {
    let connection = &mut broker.connect();
    for offset in 0..offset(broker, "twin", -1) + 2 {
        for limits in [(true, 1), (random.one_in(2), random.between(100, 3000) as i32), (true, 1 << 20)] {
            let [cold, twin] = TOPICS.map(|topic| fetch(connection, topic, offset, limits));
            assert_eq!(cold.0, twin.0, "offset {offset} with {limits:?}");
            // A response from the store ends with its chunk.
            assert!(
                twin.1.starts_with(&cold.1) && cold.1.is_empty() == twin.1.is_empty(),
                "offset {offset} with {limits:?}"
            );
        }
    }
    for timestamp in (FIRST_MS..FIRST_MS + 1100).step_by(13).chain([-1, -2, -3]) {
        assert_eq!(
            find(broker, "cold", timestamp).unwrap(),
            find(broker, "twin", timestamp).unwrap(),
            "time {timestamp}"
        );
    }
}

/// Writes the same to both topics. `producers` has the next sequence of each, and whether its transaction is open.
fn step(connection: &mut Connection, random: &Random, producers: &mut [(i32, bool); 3]) {
    let id = random.below(4) as usize;
    let codes = match producers.get_mut(id) {
        None => {
            let record = |_| (FIRST_MS + random.below(1000) as i64, "x".repeat(random.below(300) as usize));
            let codec = if random.one_in(2) { Compression::Zstd } else { Compression::None };
            let records = batch(codec, (0..random.between(1, 5)).map(record));
            TOPICS.map(|topic| requests::produce(connection, topic, -1, records.clone()).error_code)
        }
        Some((_, is_open @ true)) if random.one_in(2) => {
            let commits = random.one_in(2);
            *is_open = false;
            TOPICS.map(|topic| transactions::end(connection, topic, (id as i64, 0), commits, 0))
        }
        Some((sequence, is_open)) => {
            let records = transactions::within(id as i64, *sequence, "t");
            (*sequence, *is_open) = (*sequence + 1, true);
            TOPICS.map(|topic| transactions::produce(connection, topic, records.clone()).0)
        }
    };
    assert_eq!(codes, [0, 0]);
}

#[test]
fn fetches_and_lookups_equal_those_of_a_twin_across_transactions_deletions_and_kills() {
    let (bucket, random, mut producers) = (Bucket::new(), Random::seeded(51), [(0, false); 3]);
    let mut broker = tiered(broker(), &bucket)
        .set(UNVERIFIED.0, UNVERIFIED.1)
        .set("producer.id.expiration.ms", "2147483647")
        .start();
    for topic in TOPICS {
        create(&mut broker.connect(), topic, 1, &[("message.timestamp.after.max.ms", &i64::MAX.to_string())]);
    }
    for round in 0..3 {
        let connection = &mut broker.connect();
        for _ in 0..6 {
            (0..10).for_each(|_| step(connection, &random, &mut producers));
            let stable = transactions::latest(connection, "cold", true);
            until("all that is stable is uploaded", || offset(&broker, "cold", -5) == stable - 1);
        }
        until("records have left the disk", || offset(&broker, "cold", LOCAL_START) > round * 60 + 30);
        let start = round * 20 + random.below(20) as i64;
        assert_eq!(TOPICS.map(|topic| delete_records(connection, topic, start)), [start; 2]);
        compare(&broker, &random);
        broker.kill();
        broker = broker.restart();
    }
    compare(&broker, &random);
    assert!(slices(&bucket).len() >= 10);
}
