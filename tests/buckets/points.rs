//! Recovery points: what they cost, what their writers survive, and how the commands find them.

use std::time::Duration;

use harness::{Broker, block_on, bucket::Bucket, now_ms, topics};
use tidemark_operations::{
    OperationError,
    backup::{Created, RecoveryPoints},
};
use tidemark_record::Compression;
use tidemark_store::ErrorKind;

use super::{
    many_slices::{Rows, client_with, slice},
    watched::*,
};
use crate::program::{broker, cli};

const KEEP: Duration = Duration::from_secs(3600);

fn write_as(
    points: &mut RecoveryPoints,
    broker: &Broker,
    minutes: i64,
    is_owner: bool,
) -> Result<Created, OperationError> {
    fn sendable<T: Send>(future: T) -> T {
        future
    }
    block_on(async { sendable(points.write(&client_at(broker, minutes * 60_000).await, KEEP, is_owner)).await })
}

/// Writes a point some minutes from now, and returns its number.
#[track_caller]
fn write(points: &mut RecoveryPoints, broker: &Broker, minutes: i64) -> u32 {
    write_as(points, broker, minutes, true).unwrap().manifest.number
}

fn verbs(store: &Watched) -> String {
    Vec::from_iter(store.take().iter().filter_map(|line| line.split(' ').next())).join(" ")
}

#[test]
fn a_point_costs_two_writes_and_its_readers_download_each_pack_once() {
    let (old, new, bucket) = (filled(40), broker().start(), Bucket::new());
    let store = Watched::new(&bucket);
    let mut points = RecoveryPoints::new(store.clone(), 1);
    write(&mut points, &old, 0);
    store.take();
    for number in 2..=15 {
        add(&old, 40, "more");
        assert_eq!((write(&mut points, &old, 0), &*verbs(&store)), (number, "list put create get"));
        assert_eq!((write(&mut points, &old, 0), &*verbs(&store)), (number, "list"));
    }
    cli(&old, "group reset billing --topic t --to 1 --yes").success();
    assert_eq!((write(&mut points, &old, 0), &*verbs(&store)), (16, "list create get"));
    assert_eq!(write(&mut RecoveryPoints::new(bucket.store(), 1), &old, 0), 16);
    let assert_reads = || {
        let requests = store.take();
        assert_eq!(requests.iter().filter(|line| line.contains("packs/")).count(), 15);
        assert!(requests.iter().all(|line| line.starts_with("get") || line.starts_with("list")));
    };
    block_on(async {
        let mut backups = open(store.clone()).await;
        for number in 1..=16 {
            backups.verify(&backups.manifest(Some(number)).await.unwrap(), &|_, _| ()).await.unwrap();
        }
        assert_reads();
        backups
            .restore(&new.client().await.admin(), &backups.manifest(None).await.unwrap(), 0, &|_, _| ())
            .await
            .unwrap();
        assert_reads();
    });
    assert_eq!(records(&new), records(&old));
}

#[test]
fn old_points_and_their_packs_go_but_the_newest_stays() {
    let (old, bucket) = (filled(1), Bucket::new());
    let (mut points, first) = (RecoveryPoints::new(bucket.store(), 1), records(&old));
    write(&mut points, &old, 0);
    add(&old, 1, "second");
    topics::delete_below(&old, "t", 0, 1);
    write(&mut points, &old, 30);
    assert_eq!(restored(&bucket, "URL --backup 1"), first);
    write(&mut points, &old, 1000);
    assert_eq!((bucket.objects().len(), restored(&bucket, "URL")), (2, records(&old)));
}

#[test]
fn the_next_point_replaces_a_lost_pack() {
    let (old, bucket) = (filled(2), Bucket::new());
    let mut points = RecoveryPoints::new(bucket.store(), 1);
    write(&mut points, &old, 0);
    block_on(bucket.store().delete(&named(&bucket, "packs/")[0])).unwrap();
    assert_eq!((write(&mut points, &old, 5), restored(&bucket, "URL")), (2, records(&old)));
}

#[test]
fn small_packs_are_joined_after_a_day() {
    let (old, bucket) = (filled(2), Bucket::new());
    let mut points = RecoveryPoints::new(bucket.store(), 1);
    for number in 1..=340 {
        add(&old, 2, "more");
        write(&mut points, &old, 5 * number);
    }
    assert_eq!((named(&bucket, "manifest").len(), named(&bucket, "packs/").len()), (13, 340 - 24 + 3));
    assert_eq!(restored(&bucket, "URL"), records(&old));
}

#[test]
fn a_writer_or_its_successor_goes_on_after_a_failure_at_any_request() {
    let (old, original) = (filled(2), Bucket::new());
    write(&mut RecoveryPoints::new(original.store(), 1), &old, 0);
    add(&old, 2, "second");
    for dies in [true, false] {
        for place in 0.. {
            let bucket = copy_of(&original);
            let store = Watched::with(&bucket, move |number, _| match number {
                _ if number == place => Outcome::LosesAnswer(ErrorKind::Unavailable),
                _ if number > place && dies => Outcome::Fails,
                _ => Outcome::Passes,
            });
            let mut points = RecoveryPoints::new(store.clone(), 1);
            if write_as(&mut points, &old, 100, true).is_ok_and(|created| created.notes.is_empty())
                && store.take().len() <= place
            {
                break;
            }
            run(&bucket, &old, "verify URL").success();
            write(&mut if dies { RecoveryPoints::new(bucket.store(), 1) } else { points }, &old, 200);
            if dies {
                // A successor has no proof of whose pack it finds.
                run(&bucket, &old, "clean URL --yes").success();
            }
            assert_eq!(
                (named(&bucket, "packs/").len(), restored(&bucket, "URL")),
                (2, records(&old)),
                "request {place}"
            );
        }
    }
}

#[test]
fn a_writer_that_comes_back_builds_on_the_points_of_the_other() {
    let (old, bucket) = (filled(2), Bucket::new());
    let mut writers = [1, 1].map(|generation| RecoveryPoints::new(bucket.store(), generation));
    // The number that a writer expects is first taken, and later free again.
    for (number, turn) in (1..).zip([0, 1, 0, 1, 1, 1, 0, 1]) {
        add(&old, 2, "more");
        assert_eq!(write(&mut writers[turn], &old, 100 * i64::from(number)), number);
    }
    assert_eq!((bucket.objects().len(), restored(&bucket, "URL")), (10, records(&old)));
    let mut points = RecoveryPoints::new(Watched::with(&bucket, |_, _| Outcome::Overwrites), 1);
    assert!(write_as(&mut points, &old, 0, true).is_err_and(|error| error.to_string().contains("If-None-Match")));
}

#[test]
fn the_url_of_a_cluster_means_the_original_unless_that_is_in_doubt() {
    let (old, copy, bucket) = (filled(1), broker().start(), Bucket::new());
    let [mut of_old, mut of_copy] = [2, 1].map(|generation| RecoveryPoints::new(bucket.store(), generation));
    block_on(bucket.store().put("0000000000000003/marker", "marker".into())).unwrap();
    run(&bucket, &old, "list URL").fails_with("has no recovery point");
    write(&mut of_old, &old, 0);
    for url in ["URL", "URL/0000000000000002/points", "URL/0000000000000002", "URL/0000000000000003/points/"] {
        run(&bucket, &old, &format!("create {url}")).error();
    }
    assert!(run(&bucket, &copy, "restore URL").err.contains("tidemark store adopt"));
    add(&copy, 1, "rehearsal");
    write_as(&mut of_copy, &copy, 5, false).unwrap();
    assert!(run(&bucket, &old, "list URL").err.contains("restored copy or successor) are passed over"));
    assert_eq!(restored(&bucket, "URL"), records(&old));
    for (minutes, is_owner) in [(5, true), (11, false)] {
        write_as(&mut of_copy, &copy, minutes, is_owner).unwrap();
        run(&bucket, &old, "verify URL").fails_with("/0000000000000001/points (cluster ");
    }
    assert_eq!(restored(&bucket, "URL/0000000000000001/points"), records(&copy));
    // The original itself has taken a new folder.
    write_as(&mut of_copy, &old, 1, false).unwrap();
    run(&bucket, &old, "verify URL").fails_with("name one of these URLs");
}

#[test]
fn thousands_of_rows_are_written_once_and_restored_in_order() {
    let (old, new, bucket) = (filled(1), broker().start(), Bucket::new());
    topics::append(&old, [(0, topics::batch(Compression::None, vec![(now_ms(), "tiered"); 9999]))]);
    topics::write(&old, 0, &["tiered later", "tail"]);
    let (mut points, rows, installed) = (RecoveryPoints::new(bucket.store(), 1), Rows::default(), Rows::default());
    let mut write = |offsets: std::ops::Range<i64>| {
        *rows.lock() = offsets.map(slice).collect();
        block_on(async { points.write(&client_with(&old, &rows).await, KEEP, true).await }).unwrap().copied_bytes
    };
    assert!(write(0..10_000) < 200);
    topics::delete_below(&old, "t", 0, 1);
    assert_eq!(write(1..10_001), 0);
    assert_eq!(named(&bucket, "packs/").len(), 2);
    assert!(bucket.objects()["0000000000000001/points/000002.manifest"] < 5000);
    let put = |start, body: &'static str| {
        block_on(async {
            let id = old.client().await.topic("t").await.unwrap().id.unwrap();
            bucket.store().put(&slice(start).name(id, 0), body.into()).await.unwrap();
        })
    };
    put(10_000, "x");
    put(9999, "too long");
    run(&bucket, &old, "verify URL").fails_with("t-0 lacks 9990 more");
    let notes = block_on(async {
        let (mut backups, admin) = (open(bucket.store()).await, client_with(&new, &installed).await.admin());
        backups.restore(&admin, &backups.manifest(None).await.unwrap(), 0, &|_, _| ()).await.unwrap()
    });
    assert!(notes[0].starts_with("warning: offsets 1 to 1 of partition t-0"), "{notes:?}");
    assert!(*installed.lock() == *rows.lock());
    assert!(cli(&new, "consume t").out == "tail\n");
    topics::delete_below(&old, "t", 0, 10_000);
    write(10_000..10_001);
    run(&bucket, &old, "verify URL --backup 3 --quick").success();
    // The topic is no longer tiered, so the point needs all its records.
    write(0..0);
    assert_eq!(restored(&bucket, "URL"), records(&old));
}

#[test]
fn the_deletion_of_a_topic_does_not_expire_the_point_of_an_idle_cluster() {
    let bucket = Bucket::file();
    let old = filled(1);
    let expected = records(&old);
    let mut points = RecoveryPoints::new(bucket.store(), 1);
    write(&mut points, &old, 0);
    cli(&old, "topic delete t").success();
    for minutes in [1000, 1058] {
        write(&mut points, &old, minutes);
    }
    assert_eq!(restored(&bucket, "URL --backup 1"), expected);
    write(&mut points, &old, 1061);
    assert_eq!(bucket.objects().len(), 1);
}
