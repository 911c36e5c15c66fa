//! Every kind of reader gets the records that only the store has.

use std::time::Duration;

use harness::{
    http::Http,
    requests::{batches, fetch_request, fetched, from},
};
use rdkafka::{
    ClientConfig, Message,
    consumer::{BaseConsumer, Consumer},
};

use super::setup::*;
use crate::operations::setup::{Backups, assert_same, fill};

#[test]
fn consumers_queues_downloads_and_backups_read_from_the_store() {
    let bucket = Bucket::new();
    let old = tiered(broker(), &bucket).http().set("group.initial.rebalance.delay.ms", "0").start();
    (0..3).for_each(|slice| write_cold(&old, slice * 100..slice * 100 + 100));
    let old = old.restart();
    assert_has(&old, "cold --queue workers --from earliest --max 300", 0..300);
    let old = old.restart();
    assert_has(&old, "cold --from 2025-01-01", 0..300);
    let page = Http::open(&old).get("/v1/streams/cold/records?from=earliest&limit=1000").json();
    assert_eq!(page["records"].as_array().unwrap().len(), 300);

    let old = old.restart();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", old.kafka().to_string()).set("group.id", "g").set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&["cold"]).unwrap();
    for number in 0..300 {
        let message =
            harness::eventually("a record arrives", harness::wait::TIMEOUT, || consumer.poll(Duration::from_secs(1)))
                .unwrap();
        assert_eq!(message.payload(), Some(number.to_string().as_bytes()));
    }
    drop(consumer);

    let old = old.restart();
    let new = Backups::of(&old).restored("");
    assert_same(&old, &new, "consume cold");
    await_problem(&new, "--remote");
}

#[test]
fn many_readers_advance_in_a_cache_that_holds_few_of_their_chunks() {
    const CACHE_BYTES: u64 = 16 << 20;
    let bucket = Bucket::new();
    let broker = tiered(broker(), &bucket).set("tidemark.remote.cache.bytes", &CACHE_BYTES.to_string()).start();
    fill(&broker, "big", 4000);
    cli(&broker, "topic config set big remote.storage.enable=true").success();
    await_cold(&broker, "big");
    assert_eq!(cli(&broker, "consume big --where key='3210' --format {offset}").success().trim(), "3210");
    let read = |first: i64| {
        let (mut connection, mut offset) = (broker.connect(), first);
        until("the reader has its records", || {
            let request = fetch_request("big", vec![from(offset).with_partition_max_bytes(1)]);
            let data = fetched(&mut connection, &request.with_min_bytes(1).with_max_wait_ms(100));
            assert_eq!(data.error_code, 0);
            for (header, _) in batches(&data.records.unwrap_or_default()) {
                assert!((header.base_offset..header.next_offset()).contains(&offset));
                offset = header.next_offset();
            }
            offset >= first + 100
        });
    };
    std::thread::scope(|scope| {
        let readers = Vec::from_iter((0..40).map(|reader| scope.spawn(move || read(reader * 100))));
        until("all readers are done", || {
            let files = Vec::from_iter(std::fs::read_dir(broker.data().join("remote-cache")).unwrap().flatten());
            let bytes: u64 = files.iter().flat_map(|file| file.metadata()).map(|file| file.len()).sum();
            assert!(bytes <= CACHE_BYTES, "the cache has {bytes} bytes");
            readers.iter().all(|reader| reader.is_finished())
        });
    });
}
