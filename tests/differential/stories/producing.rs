//! Topics, batches and produce requests that several scenarios share.

use bytes::Bytes;
use harness::requests::{create_request, produce_request};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use tidemark_record::{BatchBuilder, Compression};
use uuid::Uuid;

use crate::peer::Peer;

/// The first record's timestamp; the others follow second by second.
pub const T0: i64 = 1_700_000_000_000;

/// Creates a topic and waits until it serves.
pub fn create(peer: &mut Peer, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Uuid {
    // `T0` is long ago, so the default retention could delete the records in the middle of a story.
    let mut configs = configs.to_vec();
    if !configs.iter().any(|(key, _)| *key == "retention.ms") {
        configs.push(("retention.ms", "-1"));
    }
    let request = create_request(&peer.topic(name), partitions, 1, &configs);
    let created = peer.prepare(&request, 7);
    assert_eq!(created.topics[0].error_code, 0, "{name}: {:?}", created.topics[0].error_message);
    peer.await_topic(name, usize::try_from(partitions).expect("a count"))
}

/// Creates a topic that the next heartbeat of a group finds. Kafka's group coordinator learns of a topic after its
/// leader does, but before the broker applies the next change of the metadata.
pub fn create_for_groups(peer: &mut Peer, name: &str, partitions: i32) -> Uuid {
    let id = create(peer, name, partitions, &[]);
    create(peer, &format!("after-{name}"), 1, &[]);
    id
}

/// A builder with records that have keys, a second apart from [`T0`].
pub fn builder(records: i64) -> BatchBuilder {
    filled(BatchBuilder::new(), records)
}

/// Adds such records.
pub fn filled(mut builder: BatchBuilder, records: i64) -> BatchBuilder {
    for n in 0..records {
        builder.append_plain(T0 + 1000 * n, Some(format!("key-{n}").as_bytes()), Some(format!("value-{n}").as_bytes()));
    }
    builder
}

/// An uncompressed batch of sample records.
pub fn batch(records: i64) -> Bytes {
    builder(records).build().expect("no codec, no error")
}

/// A compressed batch of sample records.
pub fn packed(records: i64, codec: Compression) -> Bytes {
    filled(BatchBuilder::new().compression(codec, None), records).build().expect("the default level")
}

/// Changes bytes in a batch header and recomputes the checksum.
pub fn with_header(batch: &Bytes, at: usize, bytes: &[u8]) -> Bytes {
    harness::requests::changed(batch, &[(at, bytes)])
}

/// A request that writes to partition 0 of a topic, by name (below version 13).
pub fn to_partition(peer: &Peer, topic: &str, partition: i32, records: Option<Bytes>) -> ProduceRequest {
    produce_request(&peer.topic(topic), partition, records).with_timeout_ms(10_000)
}

/// Produces a batch without comparing the response.
pub fn append(peer: &mut Peer, topic: &str, records: Bytes) -> ProduceResponse {
    let request = to_partition(peer, topic, 0, Some(records));
    let response = peer.prepare(&request, 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response
}
