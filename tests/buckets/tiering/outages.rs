//! A store that fails loses nothing, and stops nothing else.

use harness::{
    bucket::Fault,
    http::Http,
    transactions::{self, UNVERIFIED, fetch},
};

use super::setup::*;
use crate::edge::sites::{await_values, core, join};

fn error_at(broker: &Broker, offset: i64) -> i16 {
    fetch(&mut broker.connect(), "cold", offset, false, (1, 0)).error_code
}

/// Restarts a broker that has ten cold records in an outage, which `end` ends.
fn goes_on_without_the_store(mut broker: Broker, end: impl FnOnce()) {
    broker.kill();
    let broker = broker.restart();
    write(&broker, "cold", 10..20);
    assert_has(&broker, "cold --from 10", 10..20);
    assert_eq!((error_at(&broker, 0), offset(&broker, "cold", -2)), (KAFKA_STORAGE_ERROR, 0));
    await_problem(&broker, "wait on the disk for their upload");
    write(&broker, "cold", 20..30);
    await_problem(&broker, "the disk is full in");
    assert_eq!(offset(&broker, "cold", LOCAL_START), 10);
    assert!(!broker.metrics().contains("tidemark_store_waiting_bytes 0\n"));
    std::thread::scope(|scope| {
        scope.spawn(|| assert_has(&broker, "cold", 0..30));
        end();
    });
    await_cold(&broker, "cold");
    assert_has(&broker, "cold", 0..30);
    await_health(&broker);
}

#[test]
fn a_folder_that_is_not_mounted_gets_no_slice() {
    let (bucket, aside) = (Bucket::file(), tempfile::tempdir().unwrap());
    let (broker, path) = (tiered(broker(), &bucket).http().start(), bucket.path().unwrap());
    write_cold(&broker, 0..10);
    std::fs::rename(path, aside.path()).and_then(|()| std::fs::create_dir(path)).unwrap();
    // The rename replaces only a folder that is empty.
    goes_on_without_the_store(broker, || std::fs::rename(aside.path(), path).unwrap());
}

#[test]
fn a_failed_upload_counts_as_a_failure_of_its_job() {
    let (bucket, aside) = (Bucket::file(), tempfile::tempdir().unwrap());
    let broker = tiered(broker(), &bucket).http().start();
    write_cold(&broker, 0..10);
    std::fs::rename(bucket.path().unwrap(), aside.path()).unwrap();
    write(&broker, "cold", 10..20);
    let series = r#"tidemark_job_failures_total{name="store-partitions"} "#;
    until("the failure is counted", || {
        broker.metrics().lines().any(|line| line.strip_prefix(series).is_some_and(|count| count != "0"))
    });
}

#[test]
#[ignore = "it needs SeaweedFS: .ci/run buckets"]
fn a_store_that_hangs_refuses_or_cuts_its_answers_stops_only_the_uploads() {
    let try_fault = |fault| {
        let (bucket, proxy) = Bucket::s3().proxied();
        let broker = tiered(broker(), &bucket).http().start();
        write_cold(&broker, 0..10);
        proxy.fail(fault);
        goes_on_without_the_store(broker, || proxy.heal());
    };
    std::thread::scope(|scope| {
        for fault in [Fault::Hang, Fault::Unavailable, Fault::Forbidden, Fault::CutBody, Fault::LoseAnswer] {
            scope.spawn(move || try_fault(fault));
        }
    });
}

#[test]
fn an_edge_delivers_to_a_core_whose_store_is_gone() {
    let bucket = Bucket::file();
    let core = tiered(core(""), &bucket).start();
    let edge = join(&core, "plant", "");
    for number in 0..3 {
        write(&edge, "cold", number..number + 1);
        await_copy(&core, "plant.cold", number as i64, number as i64 + 1);
    }
    // A round of retention has seen the copy's last slice when it has freed this later one.
    write_cold(&core, 0..1);
    std::fs::remove_dir_all(bucket.path().unwrap()).unwrap();
    let (core, edge) = (core.restart(), edge.restart());
    write(&edge, "cold", 3..5);
    await_values(&core, "plant.cold --from 3", "3 4");
}

#[test]
fn a_missing_or_damaged_object_is_an_error_with_its_name() {
    let bucket = Bucket::new();
    let (broker, store) = (tiered(broker(), &bucket).start(), bucket.store());
    (0..4).for_each(|number| write_cold(&broker, number..number + 1));
    let objects =
        Vec::from_iter(slices(&bucket).into_keys().map(|name| (block_on(store.get(&name, None)).unwrap(), name)));
    block_on(store.delete(&objects[0].1)).unwrap();
    // The second loses a bit of its base offset, and the third is replaced by another slice.
    block_on(store.put(&objects[1].1, [&[1], &objects[1].0[1..]].concat().into())).unwrap();
    block_on(store.put(&objects[2].1, objects[3].0.clone())).unwrap();
    for (offset, (_, name)) in (0..3).zip(&objects) {
        assert_eq!(error_at(&broker, offset), KAFKA_STORAGE_ERROR);
        await_problem(&broker, name);
    }
    assert_eq!((find(&broker, "cold", 0), error_at(&broker, 3)), (None, 0));
    objects.iter().for_each(|(bytes, name)| block_on(store.put(name, bytes.clone())).unwrap());
    assert_has(&broker, "cold", 0..4);
    await_health(&broker);
}

#[test]
fn an_open_transaction_is_named_as_the_cause() {
    let bucket = Bucket::new();
    let broker =
        tiered(broker(), &bucket).set(UNVERIFIED.0, UNVERIFIED.1).set("tidemark.remote.upload.ms", "1").start();
    write_cold(&broker, 0..3);
    transactions::produce(&mut broker.connect(), "cold", transactions::within(77, 0, "open"));
    await_problem(&broker, "a transaction is open at offset 3");
    transactions::end(&mut broker.connect(), "cold", (77, 0), false, 0);
    await_cold(&broker, "cold");
    assert_has(&broker, "cold --read-committed", 0..3);
}

#[test]
fn a_repeated_post_is_recognised_in_the_store_which_a_topic_without_keys_does_not_need() {
    let (bucket, aside) = (Bucket::file(), tempfile::tempdir().unwrap());
    let (broker, path) = (tiered(broker(), &bucket).http().start(), bucket.path().unwrap());
    let post = |broker: &Broker| Http::open(broker).post("cold", &[("Idempotency-Key", "a")], b"10").status;
    write_cold(&broker, 0..10);
    std::fs::rename(path, aside.path()).unwrap();
    assert_eq!(post(&broker), 201);
    std::fs::rename(aside.path(), path).unwrap();
    write_cold(&broker, 11..12);
    let broker = broker.restart();
    assert_eq!(post(&broker), 200);
    assert_has(&broker, "cold", 0..12);
}
