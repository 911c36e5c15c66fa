//! A replicated partition accepts the largest batch, and keeps working after it rejects a larger one.

use bytes::Bytes;
use harness::{BrokerOptions, eventually, wait::PATIENCE};
use kafka_protocol::{
    messages::{
        ProduceRequest, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::StrBytes,
};
use tidemark_record::BatchBuilder;

use crate::brokers::{BINARY, Three};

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
fn produce(three: &Three, records: Bytes) -> Result<i64, i16> {
    let partition = PartitionProduceData::default().with_records(Some(records));
    let topic = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_static_str("t")))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![topic]);
    // On a busy machine, a batch of this size can delay the heartbeats until another replica is elected.
    eventually("a leader responds", PATIENCE * 2, || {
        let answer = three.broker(three.leader("t")).connect().ask(&request, 9);
        let answer = &answer.responses[0].partition_responses[0];
        match answer.error_code {
            0 => Some(Ok(answer.base_offset)),
            NOT_LEADER_OR_FOLLOWER => None,
            code => Some(Err(code)),
        }
    })
}

#[test]
fn the_largest_batch_reaches_all_replicas_and_a_larger_one_none() {
    let three = Three::start();
    let limit = format!("max.message.bytes={LARGEST}");
    three.run(&["topic", "create", "t", "--replication-factor", "3", "--config", &limit]).fine();
    assert_eq!(produce(&three, batch(LARGEST, 0)), Ok(0));
    assert_eq!(produce(&three, batch(LARGEST + 1, 1)), Err(MESSAGE_TOO_LARGE));
    assert_eq!(produce(&three, batch(200, 1)), Ok(1));
}

#[test]
fn settings_that_allow_a_larger_batch_are_refused() {
    let three = Three::start();
    three.run(&["topic", "create", "t"]).fine();
    let (limit, why) = (format!("max.message.bytes={}", LARGEST + 1), "Value must be no more than 67108864");
    for refused in [&["topic", "create", "other", "--config", &limit][..], &["topic", "config", "set", "t", &limit]] {
        let said = three.run(refused).failed();
        assert!(said.contains("max.message.bytes") && said.contains(why), "{said}");
    }
}

/// Earlier releases started with such a file.
#[test]
fn a_file_that_allows_a_larger_batch_starts_a_broker_that_refuses_it() {
    let broker = BrokerOptions::new(BINARY).set("message.max.bytes", &(LARGEST + 1).to_string()).start();
    let said = broker.printed();
    assert!(said.contains("message.max.bytes") && said.contains(&LARGEST.to_string()), "{said}");
}
