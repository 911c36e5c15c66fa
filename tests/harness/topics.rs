//! Changes a topic under its readers: writes batches of an exact shape, deletes records and topics, and lets a mirror
//! leave a gap.

use std::process::Command;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use tidemark_client::{
    Client,
    admin::{NewTopic, OffsetSpec},
};
use tidemark_record::{BatchBuilder, Compression};

use crate::{Broker, BrokerOptions, Process, block_on, eventually, now_ms, requests::produce_request, wait::TIMEOUT};

/// Runs on a thread of its own, so that both plain and asynchronous tests can call it.
fn with_client<T: Send>(broker: &Broker, work: impl AsyncFnOnce(Client) -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(|| block_on(async { work(broker.client().await).await })).join().unwrap())
}

/// Creates the topic `t`.
pub fn create(broker: &Broker, partitions: i32) {
    let topic = [NewTopic::new("t").partitions(partitions)];
    let created = with_client(broker, async |client| client.admin().create_topics(&topic, false).await);
    created.unwrap().into_iter().for_each(|(_, created)| _ = created.unwrap());
}

/// Deletes the topic `t`, and creates it again.
pub fn recreate(broker: &Broker, partitions: i32) {
    let deleted = with_client(broker, async |client| client.admin().delete_topics(&["t"]).await);
    deleted.unwrap().into_iter().for_each(|(_, deleted)| deleted.unwrap());
    create(broker, partitions);
}

/// Deletes the records of a partition below an offset.
pub fn delete_below(broker: &Broker, topic: &str, partition: i32, offset: i64) {
    let deleted =
        with_client(broker, async |client| client.admin().delete_records(&[(topic, partition, offset)]).await);
    assert!(matches!(deleted[0].2, Ok(start) if start == offset), "{deleted:?}");
}

/// Builds one batch of timestamps and values.
pub fn batch(codec: Compression, records: impl IntoIterator<Item = (i64, impl AsRef<[u8]>)>) -> Bytes {
    let mut builder = BatchBuilder::new().compression(codec, None);
    for (timestamp_ms, value) in records {
        builder.append_plain(timestamp_ms, None, Some(value.as_ref()));
    }
    builder.build().unwrap()
}

/// Appends one batch to each of the given partitions of `t`.
pub fn append(broker: &Broker, batches: impl IntoIterator<Item = (i32, Bytes)>) {
    let data = |(index, batch)| PartitionProduceData::default().with_index(index).with_records(Some(batch));
    let mut request = produce_request("t", 0, Bytes::new());
    request.topic_data[0].partition_data = batches.into_iter().map(data).collect();
    let response = broker.connect().ask(&request, 9);
    assert!(response.responses[0].partition_responses.iter().all(|it| it.error_code == 0), "{response:?}");
}

/// Appends each value to a partition of `t` as a batch of its own.
pub fn write(broker: &Broker, partition: i32, values: &[&str]) {
    for value in values {
        append(broker, [(partition, batch(Compression::None, [(now_ms(), value)]))]);
    }
}

/// Runs a mirror until the copy of `t` ends at `end`.
pub fn mirror_until(options: &BrokerOptions, (edge, core): (&Broker, &Broker), end: i64) {
    let mut command = Command::new(options.binary());
    let (from, to) = (edge.kafka().to_string(), core.kafka().to_string());
    command.args(["mirror", "run", "--from", &from, "--to", &to, "--topics", "t", "--mode", "exact"]);
    let _mirror = Process::start(command);
    eventually("the copy has caught up", TIMEOUT, || {
        let listed = with_client(core, async |client| client.list_offset("t", 0, OffsetSpec::Latest).await);
        listed.ok().filter(|listed| listed.offset == Some(end))
    });
}

/// Starts an edge whose topic `t` has had the values 0 to 6 as its offsets, and a core whose copy lacks 2, 3 and 4.
pub fn copy_with_gap(options: &BrokerOptions) -> (Broker, Broker) {
    let (edge, core) = (options.clone().start(), options.clone().start());
    create(&edge, 1);
    write(&edge, 0, &["0", "1"]);
    mirror_until(options, (&edge, &core), 2);
    write(&edge, 0, &["2", "3", "4", "5", "6"]);
    delete_below(&edge, "t", 0, 5);
    mirror_until(options, (&edge, &core), 7);
    (edge, core)
}
