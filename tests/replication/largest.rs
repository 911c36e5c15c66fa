//! A replicated partition accepts the largest batch, and keeps working after it rejects a larger one.

use bytes::Bytes;
use harness::{
    BrokerOptions, eventually,
    requests::{produce_request, produced},
    wait::TIMEOUT,
};
use tidemark_record::BatchBuilder;

use crate::{brokers::ThreeBrokers, program::BINARY};

const LARGEST: usize = 64 << 20;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const MESSAGE_TOO_LARGE: i16 = 10;

/// A batch of one record with exactly `size` bytes. It has a sequence number, so that a retry is not stored twice.
fn batch(size: usize, sequence: i32) -> Bytes {
    let of_value = |len: usize| {
        let mut builder = BatchBuilder::new().producer(990_001, 0, sequence);
        builder.append_plain(1_700_000_000_000, None, Some(&vec![b'x'; len]));
        builder.build().unwrap()
    };
    let around = of_value(size - 100).len() - (size - 100);
    of_value(size - around)
}

/// Produces a batch with `acks=all`, and returns its offset or the error code.
fn produce(three: &ThreeBrokers, records: Bytes) -> Result<i64, i16> {
    let request = produce_request("t", 0, records).with_timeout_ms(60_000);
    // On a busy machine, a batch of this size can delay the heartbeats until another replica is elected.
    eventually("a leader responds", TIMEOUT * 2, || {
        let response = produced(&mut three.broker(three.leader("t")).connect(), &request);
        match response.error_code {
            0 => Some(Ok(response.base_offset)),
            NOT_LEADER_OR_FOLLOWER => None,
            code => Some(Err(code)),
        }
    })
}

#[test]
fn the_largest_batch_reaches_all_replicas_and_a_larger_one_none() {
    let three = ThreeBrokers::start();
    let limit = format!("max.message.bytes={LARGEST}");
    three.run(&["topic", "create", "t", "--replication-factor", "3", "--config", &limit]).success();
    assert_eq!(produce(&three, batch(LARGEST, 0)), Ok(0));
    assert_eq!(produce(&three, batch(LARGEST + 1, 1)), Err(MESSAGE_TOO_LARGE));
    assert_eq!(produce(&three, batch(200, 1)), Ok(1));
}

#[test]
fn settings_that_allow_a_larger_batch_are_refused() {
    let three = ThreeBrokers::start();
    three.run(&["topic", "create", "t"]).success();
    let (limit, why) = (format!("max.message.bytes={}", LARGEST + 1), "Value must be no more than 67108864");
    for refused in [&["topic", "create", "other", "--config", &limit][..], &["topic", "config", "set", "t", &limit]] {
        let output = three.run(refused).failed();
        assert!(output.contains("max.message.bytes") && output.contains(why), "{output}");
    }
}

/// Earlier releases started with such a file.
#[test]
fn a_file_that_allows_a_larger_batch_starts_a_broker_that_refuses_it() {
    let broker = BrokerOptions::new(BINARY).set("message.max.bytes", &(LARGEST + 1).to_string()).start();
    let output = broker.printed();
    assert!(output.contains("message.max.bytes") && output.contains(&LARGEST.to_string()), "{output}");
}
