//! An idempotent producer that a new leader does not know. If the previous leader rejected its first batch, librdkafka
//! may send the second before it retries, and treat that acknowledgement as covering both.

use harness::transactions::{batch, produce};

use crate::brokers::ThreeBrokers;

const NOT_ENOUGH_REPLICAS: i16 = 19;

#[test]
fn an_unknown_producer_must_retry_a_batch_with_a_nonzero_sequence() {
    let three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..1);
    let mut leader = three.broker(three.leader("t")).connect();
    let mut write =
        |producer, sequence| produce(&mut leader, "t", batch(producer, 0, sequence, "value").build().unwrap());
    assert_eq!(write(990_001, 1).0, NOT_ENOUGH_REPLICAS);
    assert_eq!([write(990_001, 0), write(990_001, 1), write(990_001, 2)], [(0, 1), (0, 2), (0, 3)]);
    // This producer's state has expired.
    assert_eq!(write(990_002, 5).0, NOT_ENOUGH_REPLICAS);
    assert_eq!([write(990_002, 5), write(990_002, 6)], [(0, 4), (0, 5)]);
}
