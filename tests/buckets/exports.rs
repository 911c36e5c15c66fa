//! An export into a store has each record in exactly one file.

use std::{fs, ops::Range, process::Command, sync::mpsc};

use harness::{
    Broker, Process, block_on,
    bucket::{Bucket, Fault, Kind, Proxy},
    topics::{self, delete_below, recreate},
    until,
    wait::TIMEOUT,
};
use rustix::process::Signal;
use serde_json::{Map, Value};
use tidemark_record::Compression;
use tidemark_system::Mutex;

use crate::{
    program::CommandOutput,
    replay::setup::{Table, command, numbers, readings, run, with_lines, write},
};

fn export_command(broker: &Broker, bucket: &Bucket, options: &str) -> Command {
    bucket.configure(command(broker.kafka(), &format!("export t* -o {} {options}", bucket.url())))
}

fn export(broker: &Broker, bucket: &Bucket, options: &str) -> CommandOutput {
    CommandOutput::of(export_command(broker, bucket, options).output().unwrap())
}

fn follow(broker: &Broker, bucket: &Bucket) -> Process {
    let export = Process::start(export_command(broker, bucket, "--follow --every 50ms"));
    export.await_text("is up to date");
    export
}

fn files(bucket: &Bucket) -> Vec<String> {
    bucket.objects().into_keys().filter(|name| name.ends_with(".parquet")).collect()
}

fn exported(bucket: &Bucket) -> Vec<u64> {
    let store = bucket.store();
    let rows = |name: &String| Table::parse(block_on(store.get(name, None)).unwrap().into()).unwrap().rows;
    numbers(&files(bucket).iter().flat_map(rows).collect::<Vec<_>>())
}

#[track_caller]
fn await_exported(bucket: &Bucket, expected: Range<u64>) {
    until("the records are exported", || exported(bucket).len() >= expected.clone().count());
    assert_eq!(exported(bucket), expected.collect::<Vec<_>>());
}

/// Calls `disturb` for each request of a first export and of a continued one, with a new lake each time. It gets the lake
/// behind a proxy, the number of the request, and a function that adds records and exports them without the proxy.
fn at_every_request(disturb: impl Fn(Command, &Proxy, usize, &mut dyn FnMut())) {
    let (broker, mut written) = (with_lines(2, &readings(0..5)), 5);
    let add = |written: &mut u64| {
        write(&broker, "t", &readings(*written..*written + 5));
        *written += 5;
    };
    for is_continued in [false, true] {
        let prepare = |written: &mut u64| {
            let bucket = Bucket::s3();
            if is_continued {
                export(&broker, &bucket, "").success();
                add(written);
            }
            (bucket.proxied(), bucket)
        };
        let ((proxied, counter), _) = prepare(&mut written);
        assert_eq!(export(&broker, &proxied, "").success().lines().count(), 2, "both partitions get a file");
        for number in 0..counter.requests().len() {
            let ((proxied, proxy), bucket) = prepare(&mut written);
            disturb(export_command(&broker, &proxied, ""), &proxy, number, &mut || {
                add(&mut written);
                export(&broker, &bucket, "").success();
            });
            assert_eq!(exported(&bucket), (0..written).collect::<Vec<_>>(), "{:#?}", proxy.requests());
        }
    }
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_writer_is_killed_at_every_request() {
    at_every_request(|command, proxy, number, export_more| {
        // A kill before a request leaves the same objects as a kill after the previous one.
        proxy.at(number, |_| Some(Fault::HangAfter));
        let writer = Process::start(command);
        until("the request is executed", || proxy.hanging() == 1);
        drop(writer);
        export_more();
    });
}

#[test]
#[ignore = "needs SeaweedFS"]
fn the_answer_to_every_request_is_lost() {
    at_every_request(|mut command, proxy, number, _| {
        proxy.at(number, |_| Some(Fault::LoseAnswer));
        assert_eq!(CommandOutput::of(command.output().unwrap()).success().lines().count(), 2, "each file is reported");
    });
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_second_writer_overtakes_at_every_request() {
    at_every_request(|command, proxy, number, export_more| {
        let (release, released) = mpsc::channel::<()>();
        let released = Mutex::new(released);
        proxy.at(number, move |_| released.lock().recv().ok().and(None));
        let mut writer = Process::start(command);
        until("the request waits", || proxy.requests().len() > number);
        export_more();
        drop(release);
        assert!(writer.wait(TIMEOUT).success());
    });
}

#[test]
fn two_following_writers_take_new_topics_while_one_is_killed() {
    let (broker, bucket) = (with_lines(2, &readings(0..10)), Bucket::new());
    let mut steady = follow(&broker, &bucket);
    for round in 1..8 {
        let _killed = follow(&broker, &bucket);
        write(&broker, if round % 2 == 0 { "t" } else { "t2" }, &readings(round * 10..round * 10 + 10));
    }
    await_exported(&bucket, 0..80);
    steady.signal(Signal::INT);
    assert!(steady.wait(TIMEOUT).success());
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_following_export_lists_nothing_and_outlasts_an_outage() {
    let (broker, bucket) = (with_lines(8, &readings(0..5)), Bucket::s3());
    let (proxied, proxy) = bucket.proxied();
    let mut writer = follow(&broker, &proxied);
    proxy.reset();
    proxy.on_request(|request| (request.kind == Kind::Put).then_some(Fault::LoseAnswer));
    write(&broker, "t", &readings(5..10));
    writer.await_text("tries again until the store answers");
    write(&broker, "t", &readings(10..15));
    proxy.heal();
    writer.await_text("the store answers again");
    await_exported(&bucket, 0..15);
    assert_eq!(proxy.count(Kind::List), 0);

    proxy.fail(Fault::Unavailable);
    export(&broker, &proxied, "--store-wait 0s").fails_with("503 SlowDown");
    proxy.fail(Fault::Hang);
    until("a request hangs", || proxy.hanging() > 0);
    writer.signal(Signal::TERM);
    assert!(writer.wait(TIMEOUT / 4).success());
}

#[test]
fn a_writer_that_has_slept_does_not_repeat_files_that_were_moved_away() {
    let (broker, bucket) = (with_lines(1, &readings(0..1)), Bucket::new());
    let sleeper = follow(&broker, &bucket);
    sleeper.signal(Signal::STOP);
    for n in 1..3 {
        write(&broker, "t", &readings(n..n + 1));
        export(&broker, &bucket, "").success();
    }
    files(&bucket)[..2].iter().for_each(|name| block_on(bucket.store().delete(name)).unwrap());
    write(&broker, "t", &readings(3..4));
    sleeper.signal(Signal::CONT);
    await_exported(&bucket, 2..4);
}

#[test]
fn a_following_export_waits_for_a_topic_and_reports_lost_settings_and_a_short_retention() {
    let (broker, bucket) = (crate::program::broker().start(), Bucket::new());
    let mut writer = Process::start(export_command(&broker, &bucket, "--follow --every 50ms"));
    writer.await_text("waits for one");
    write(&broker, "t", &readings(0..1));
    await_exported(&bucket, 0..1);
    for name in bucket.objects().keys().filter(|name| name.starts_with("_tidemark")) {
        block_on(bucket.store().delete(name)).unwrap();
    }
    writer.await_text("has disappeared");
    assert!(!writer.wait(TIMEOUT).success());
    let writer = Process::start(export_command(&broker, &bucket, "--follow --every 100h"));
    writer.await_text("may have other columns");
    writer.await_text("lower --every");
    for line in ["export t -o s3:/lake/x/", "backup create s3:/lake/x"] {
        run(&broker, line).fails_with("must be s3://BUCKET/PREFIX");
    }
}

#[test]
fn losses_other_options_and_damage_are_reported() {
    let (broker, bucket) = (with_lines(1, &readings(0..2)), Bucket::new());
    assert!(export(&broker, &bucket, "--json").json()["file"].as_str().unwrap().starts_with(&(bucket.url() + "/t/")));
    export(&broker, &bucket, "--select key").fails_with("were exported without --select");
    write(&broker, "t", &readings(2..6));
    delete_below(&broker, "t", 0, 4);
    export(&broker, &bucket, "").fails_with("offsets 2 to 3");
    assert!(export(&broker, &bucket, "--allow-missed").err.contains("offsets 2 to 3"));
    recreate(&broker, 1);
    write(&broker, "t", &readings(6..7));
    assert!(export(&broker, &bucket, "").err.contains("topic t was deleted and created again"));
    assert_eq!(exported(&bucket), [0, 1, 4, 5, 6]);
    for damage in ["", "damaged PAR1"] {
        files(&bucket).iter().for_each(|name| block_on(bucket.store().put(name, damage.into())).unwrap());
        export(&broker, &bucket, "").fails_with("cannot continue after");
    }
}

#[test]
fn a_url_continues_a_directory_with_long_footers_and_takes_no_single_file() {
    let wide: Map<_, _> =
        (0..300).map(|n| (format!("field_with_a_long_name_{n}"), n.into())).chain([("n".into(), 0.into())]).collect();
    let (broker, bucket) = (with_lines(1, &format!("k:{}\n", Value::Object(wide))), Bucket::file());
    let local = format!("export t -o {}/", bucket.path().unwrap().display());
    run(&broker, &local).success();
    let file = block_on(bucket.store().get(&files(&bucket)[0], None)).unwrap();
    assert!(tidemark_table::footer_bytes(&file).unwrap() > 16 << 10);
    write(&broker, "t", &readings(1..3));
    export(&broker, &bucket, "").success();
    assert_eq!((run(&broker, &local).success(), exported(&bucket)), (String::new(), vec![0, 1, 2]));

    run(&broker, &format!("export t -o {}/t.parquet", bucket.url())).fails_with("no single file");
    export(&broker, &bucket, "--latest").fails_with("no single file");
    run(&broker, &format!("{local} --s3-region eu-west-1")).fails_with("need a bucket");
}

#[test]
#[ignore = "needs SeaweedFS"]
fn two_thousand_partitions_take_little_memory() {
    let broker = with_lines(2000, "");
    // The values hardly compress, so an export that kept them or their files would exceed the limit.
    let random = tidemark_system::Random::seeded(1);
    let value: String = (0..1000).map(|_| format!("{:016x}", random.u64())).collect();
    let batch = topics::batch(Compression::None, [(harness::now_ms(), value)]);
    for first in (0..2000).step_by(100) {
        topics::append(&broker, (first..first + 100).map(|partition| (partition, batch.clone())));
    }
    let bucket = Bucket::s3();
    let writer = Process::start(export_command(&broker, &bucket, "--follow"));
    let [first_kb, last_kb] = [": 1 row", "follow every 3600s"].map(|text| {
        writer.await_line(TIMEOUT * 5, |line| line.contains(text).then_some(())).unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", writer.id())).unwrap();
        status.split_once("VmHWM:").unwrap().1.split_whitespace().next().unwrap().parse::<u64>().unwrap()
    });
    assert!(last_kb < (first_kb + 10_000).min(120_000), "{first_kb} kB at the first file, {last_kb} kB at the last");
    assert_eq!(files(&bucket).len(), 2000);
    let (bucket, proxy) = bucket.proxied();
    assert_eq!(export(&broker, &bucket, "").success(), "");
    assert!(proxy.count(Kind::List) <= 5 && proxy.count(Kind::Put) == 2, "only the check writes");
}

#[test]
#[ignore = "needs SeaweedFS, and a Python with DuckDB that TIDEMARK_TEST_PYTHON names"]
fn duckdb_reads_the_lake_from_the_bucket() {
    let (broker, bucket) = (with_lines(3, &readings(0..500)), Bucket::s3());
    export(&broker, &bucket, "").success();
    write(&broker, "t", &readings(500..1000));
    write(&broker, "t2", "k:{\"n\":1000,\"rh\":40}\n");
    export(&broker, &bucket, "").success();
    let mut python = Command::new(std::env::var_os("TIDEMARK_TEST_PYTHON").expect("TIDEMARK_TEST_PYTHON"));
    python.env_clear().envs(bucket.env()).args(["-c", include_str!("read_lake.py"), &bucket.url()]);
    assert_eq!(CommandOutput::of(python.output().unwrap()).success(), "[1001, 1001, 500500, 1]\n");
}
