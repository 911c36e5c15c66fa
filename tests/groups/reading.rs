//! Tests `tidemark consume --group` with other clients in the group, with kills, and from committed offsets.

use std::collections::BTreeSet;

use harness::{
    Broker, Process, until,
    wait::{TIMEOUT, eventually},
};
use rustix::process::Signal;
use serde_json::Value;

use super::{
    broker_with,
    consumer::{Member, write},
    failover::{self, create},
    raw::Group,
};
use crate::program::{against, tidemark};

/// A `tidemark consume` process.
struct Reader(Process);

impl Reader {
    fn start(bootstrap: &str, session_timeout: &str) -> Self {
        let arguments = ["consume", "t", "--group", "group", "--json", "--session-timeout", session_timeout];
        Self(Process::start(against(bootstrap, &arguments)))
    }

    /// Partitions and offsets, in the order printed.
    fn printed(&self) -> Vec<(i32, i64)> {
        let record = |line: &str| {
            let record: Value = serde_json::from_str(line).ok()?;
            Some((i32::try_from(record["partition"].as_i64()?).ok()?, record["offset"].as_i64()?))
        };
        self.0.printed().lines().filter_map(record).collect()
    }

    fn end(&mut self, signal: Signal) -> Vec<(i32, i64)> {
        self.0.signal(signal);
        let ended = self.0.wait(TIMEOUT);
        assert_eq!(ended.success(), signal != Signal::KILL, "{}", self.0.printed());
        self.printed()
    }
}

fn all(partitions: i32, records: i64) -> BTreeSet<(i32, i64)> {
    (0..partitions).flat_map(|partition| (0..records).map(move |offset| (partition, offset))).collect()
}

/// Waits until the group's members have the given numbers of partitions.
fn await_members(broker: &Broker, shares: &[usize]) {
    eventually("the partitions are assigned", TIMEOUT, || {
        let described = tidemark(broker, &["group", "describe", "group", "--json"]).out;
        let described: Value = serde_json::from_str(&described).ok()?;
        let members = described["members"].as_array()?.iter();
        let held = members.map(|member| member["partitions"].as_array().map_or(0, Vec::len));
        (described["state"] == "Stable" && held.eq(shares.iter().copied())).then_some(())
    });
}

fn committed(broker: &Broker, partitions: i32) -> Vec<i64> {
    Group::of(broker, "group").committed("t", partitions)
}

#[test]
fn two_readers_and_another_client_share_a_topic_and_one_is_killed() {
    let broker = broker_with("t", 6);
    let bootstrap = broker.kafka().to_string();
    let mut readers = [(); 2].map(|()| Reader::start(&bootstrap, "2s"));
    let other = Member::join(&bootstrap, "group", "t", true, &[]);
    await_members(&broker, &[2, 2, 2]);
    let mut written = 0;
    let mut write_to_all = || {
        write(&bootstrap, "t", (0..60).map(|n| n % 6));
        written += 10;
        written
    };
    write_to_all();
    until("each of the three reads its share", || {
        let shares = [other.read().len(), readers[0].printed().len(), readers[1].printed().len()];
        shares == [20; 3]
    });
    let mut read: BTreeSet<_> = readers[0].end(Signal::KILL).into_iter().collect();
    let end = write_to_all();
    until("the other members read the remaining records", || {
        read.extend(other.read());
        read.extend(readers[1].printed());
        read == all(6, end)
    });
    other.leave();
    let end = write_to_all();
    until("the last one reads all", || {
        let last: BTreeSet<_> = readers[1].printed().into_iter().collect();
        (0..6).all(|partition| last.contains(&(partition, end - 1)))
    });
    readers[1].end(Signal::TERM);
    assert_eq!(committed(&broker, 6), [end; 6], "the printed records are committed at the end");
}

#[test]
fn readers_continue_when_a_broker_is_killed_and_nothing_is_missed() {
    let mut three = failover::start();
    create(&three, "t", 4);
    let bootstrap = three.bootstrap();
    let mut readers = [(); 2].map(|()| Reader::start(&bootstrap, "20s"));
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let read_all = |readers: &[Reader], end: i64| {
        eventually("all records are read", 2 * TIMEOUT, || {
            let read: BTreeSet<_> = readers.iter().flat_map(Reader::printed).collect();
            (read == all(4, end)).then_some(())
        });
    };
    read_all(&readers, 10);
    // First the coordinator, with whatever else it leads; then another.
    let killed = three.coordinator("group");
    three.kill(killed);
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    read_all(&readers, 20);
    three.start_again(&[killed]);
    readers.iter_mut().for_each(|reader| drop(reader.end(Signal::INT)));
    let coordinator = three.coordinator("group");
    let broker = three.broker(coordinator);
    assert_eq!(committed(broker, 4), [20; 4]);
}

#[test]
fn a_later_consumer_resumes_from_the_groups_offsets() {
    let broker = broker_with("t", 1);
    write(&broker.kafka().to_string(), "t", (0..10).map(|_| 0));
    let read = |arguments: &[&str]| {
        let base = ["consume", "t", "--group", "group", "--format", "{offset}"];
        tidemark(&broker, &[&base, arguments].concat()).success().trim_end().replace('\n', " ")
    };
    assert_eq!(read(&["--max", "4"]), "0 1 2 3");
    assert_eq!(committed(&broker, 1), [4], "no more than was printed");
    assert_eq!(read(&["--max", "3", "--from", "latest"]), "4 5 6", "--from is for a group that is new");
    assert_eq!(read(&["--max", "3"]), "7 8 9");
    let fresh =
        tidemark(&broker, &["consume", "t", "-g", "fresh", "--from", "-1h", "--max", "1", "-o", "{offset}"]).success();
    assert_eq!(fresh, "0\n");
}

#[test]
fn group_errors_name_the_next_step() {
    let broker = broker_with("t", 1);
    let output = |arguments: &[&str]| tidemark(&broker, &[&["consume", "t"], arguments].concat()).error();
    assert!(output(&["-g", "group", "--from", "5"]).contains("`tidemark group reset group --to 5"));
    assert!(output(&["other"]).contains("--group"));
    assert!(output(&["nope", "-g", "group"]).contains("nope"));
    assert!(output(&["-g", "group", "--session-timeout", "1ms"]).contains("INVALID_SESSION_TIMEOUT"));
}
