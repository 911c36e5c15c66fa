//! Batches that cannot be decoded, and how their losses are counted.

use harness::{Broker, requests, topics};
use tidemark_record::{Compression, HEADER_LEN};

use crate::{
    edge::sites::site,
    fleet::setup::{acknowledge, await_output},
    mqtt::setup::client,
};

/// The broker does not decompress a batch, so it accepts this one.
pub fn produce_undecodable(leader: &Broker, topic: &str, records: usize) {
    let batch = topics::batch(Compression::Gzip, vec![(harness::now_ms(), "lost"); records]);
    let batch = requests::changed(&batch, &[(HEADER_LEN, b"not gzip")]);
    assert_eq!(requests::produce(&mut leader.connect(), topic, -1, batch).error_code, 0);
}

#[test]
fn what_subscribers_skip_is_one_loss_that_grows_until_it_is_acknowledged() {
    let broker = site("--mqtt 127.0.0.1:0").start();
    let mut readers = [(); 2].map(|()| client(&broker).subscribed("#", 1));
    client(&broker).publish("a", "first");
    readers.iter_mut().for_each(|reader| _ = reader.gets("first"));
    let mut skip = |records, total: i64| {
        produce_undecodable(&broker, "mqtt", records);
        client(&broker).publish("a", "next");
        readers.iter_mut().for_each(|reader| _ = reader.gets("next"));
        await_output(&broker, "cluster losses --json", &format!("\"records\":{total},"));
    };
    skip(50, 50);
    skip(1, 51);
    acknowledge(&broker);
    skip(2, 2);
}
