//! Compacted sources that were restored from a backup, or have removed the marker of a partly copied transaction.

use harness::{
    Broker, copy_dir, copy_unnoticed, eventually,
    transactions::{end, fetch, latest},
    until,
    wait::TIMEOUT,
};
use rustix::process::Signal;
use tidemark_record::BatchHeader;

use super::{
    data_loss::{COMPACTED, await_compaction_of, mirror_once, put, put_in_transaction, read, roll, start_pair},
    pair::{Pair, cli, start},
};

fn has_batch_at(broker: &Broker, offset: i64) -> bool {
    let records = fetch(&mut broker.connect(), "a", offset, false, (0, 0)).records.unwrap();
    BatchHeader::parse(&records).unwrap().base_offset == offset
}

#[test]
fn a_restored_source_stops_its_copy_in_both_modes_even_if_compaction_has_removed_the_last_copied_offset() {
    let (mut pair, backup) = (start_pair(), tempfile::tempdir().unwrap());
    let restart = |mut edge: Broker, meanwhile: &dyn Fn(&std::path::Path)| {
        assert!(edge.terminate().success());
        meanwhile(edge.data());
        edge.restart_in_place()
    };
    let topics = ["a", "b", "relayed", "relayed2"];
    let write = |edge: &Broker, name: &str, count| {
        (0..count).for_each(|index| topics.iter().for_each(|topic| put(edge, topic, &format!("{name}{index}"), name)));
    };
    topics.iter().for_each(|topic| drop(cli(&pair.edge, &format!("topic create {topic} -p 1 {COMPACTED}")).success()));
    write(&pair.edge, "a", 3);
    // A broker that starts with only old records distrusts its clock, and does not compact.
    super::pair::write(&pair.edge, &["recent"], ["now".to_owned()]).success();
    pair.edge = restart(pair.edge, &|data| copy_unnoticed(data, &backup.path().join("data")));
    write(&pair.edge, "b", 3);
    let run = |pair: &Pair, topic: &str| {
        let mode = if topic.starts_with("relayed") { "relay" } else { "exact" };
        start(&format!("mirror run {} --topics {topic} --prefix copy. --mode {mode} --name {topic}", pair.forward()))
    };
    // Two mirrors are started again after the restore, and two only miss it.
    let (restarted, paused) =
        (["a", "relayed"].map(|topic| run(&pair, topic)), ["b", "relayed2"].map(|topic| run(&pair, topic)));
    pair.await_equal("a|b|relayed.*");
    drop(restarted);
    paused.iter().for_each(|mirror| mirror.signal(Signal::STOP));
    pair.edge = restart(pair.edge, &|data| {
        std::fs::remove_dir_all(data).unwrap();
        copy_dir(&backup.path().join("data"), data);
    });
    write(&pair.edge, "c", 3);
    let promote = cli(&pair.core, &format!("mirror promote copy.b {}", pair.forward())).failed();
    assert!(promote.contains("has records at offset 5 that its source does not have"), "{promote}");
    topics.iter().for_each(|topic| put(&pair.edge, topic, "c2", "replaces offset 5"));
    roll(&pair.edge, "a");
    until("compaction has removed offset 5", || !has_batch_at(&pair.edge, 5));
    let _restarted = ["a", "relayed"].map(|topic| run(&pair, topic));
    paused.iter().for_each(|mirror| mirror.signal(Signal::CONT));
    for (topic, reason) in topics.into_iter().zip(["at offset 4", "at offset 5", "from offset 5", "from offset 5"]) {
        let status = || Some(pair.status(&format!("copy.{topic}"))).filter(|status| status["state"] == "stopped");
        let status = eventually("the copy has stopped", TIMEOUT, status);
        assert!(status["reason"].as_str().unwrap().contains(reason), "{status}");
        assert_eq!(cli(&pair.core, &format!("consume copy.{topic}")).success(), "a\na\na\nb\nb\nb\n");
    }
}

#[test]
fn an_aborted_record_stays_aborted_when_compaction_has_removed_its_marker() {
    let pair = start_pair();
    cli(&pair.edge, &format!("topic create a -p 1 {COMPACTED}")).success();
    put(&pair.edge, "a", "k", "replaced");
    put_in_transaction(&pair.edge, "a", 1, 0, "aborted");
    put_in_transaction(&pair.edge, "a", 2, 0, "committed late");
    mirror_once(&pair);
    assert_eq!(end(&mut pair.edge.connect(), "a", (1, 0), false, 0), 0);
    put_in_transaction(&pair.edge, "a", 1, 1, "committed");
    for producer in [1, 2] {
        assert_eq!(end(&mut pair.edge.connect(), "a", (producer, 0), true, 0), 0);
    }
    put(&pair.edge, "a", "k", "new");
    roll(&pair.edge, "a");
    await_compaction_of(&pair.edge, "a", "aborted");
    until("compaction has removed the marker", || {
        roll(&pair.edge, "a");
        !has_batch_at(&pair.edge, 3)
    });
    put(&pair.edge, "a", "end", "last");
    let _mirror = pair.mirror("a");
    let end = latest(&mut pair.edge.connect(), "a", false);
    until("all is copied", || latest(&mut pair.core.connect(), "copy.a", false) == end);
    assert_eq!(read(&pair.core, "copy.a", "last"), ["replaced", "committed late", "committed", "new", "last"]);
    pair.await_equal("a");
}
