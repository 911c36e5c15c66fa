//! `tidemark consume` names the records that it cannot get, and only those.

use harness::{
    Broker, BrokerOptions, Process,
    topics::{copy_with_gap, create, delete_below, mirror_until, recreate, write},
    transactions::{UNVERIFIED, end, produce, within},
    until,
    wait::TIMEOUT,
};
use rustix::process::Signal;

use super::{command, tidemark, tidemark_with};

fn broker() -> BrokerOptions {
    super::broker().set("group.initial.rebalance.delay.ms", "0")
}

/// Starts `consume`, and waits until it has printed a line.
fn consume_until(broker: &Broker, options: &[&str], last: &str) -> Process {
    let address = broker.kafka().to_string();
    let process = Process::start(command(&[&["consume", "t", "-b", &address], options].concat()));
    process.await_line(TIMEOUT, |line| (line == last).then_some(())).unwrap();
    process
}

/// Returns the exit code, the values in one line, and stderr.
fn consume(broker: &Broker, options: &str) -> (i32, String, String) {
    let arguments: Vec<_> = ["consume", "t"].into_iter().chain(options.split_whitespace()).collect();
    let outcome = tidemark(broker, &arguments);
    (outcome.code.unwrap(), outcome.out.trim_end().replace('\n', " "), outcome.err)
}

#[test]
fn the_gap_of_a_copy_is_reported_to_a_user_who_may_only_read_the_topic() {
    let options = broker().set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let (_edge, core) = copy_with_gap(&options.set("allow.everyone.if.no.acl.found", "true"));
    tidemark(&core, &["acl", "allow", "*", "read", "t"]).success();
    tidemark(&core, &["acl", "deny", "*", "all", "__mirror_state", "--cluster"]).success();
    assert!(tidemark(&core, &["consume", "__mirror_state"]).error().contains("AUTHORIZATION"));
    for (options, code, values, gap) in [
        ("", 1, "0 1 5 6", "offsets 2 to 4"),
        ("--allow-missed", 0, "0 1 5 6", "offsets 2 to 4"),
        ("--reverse", 1, "6 5 1 0", "offsets 2 to 4"),
        ("--last 3", 1, "1 5 6", "offsets 2 to 4"),
        ("--follow --from earliest --max 4", 1, "0 1 5 6", "offsets 2 to 4"),
        ("--group g --max 4", 1, "0 1 5 6", "offsets 2 to 4"),
        ("--from 3 --to 4", 1, "", "offset 3"),
    ] {
        let (found_code, found, err) = consume(&core, options);
        assert_eq!((found_code, found.as_str()), (code, values), "{options}: {err}");
        assert_eq!(err.matches(&format!("partition t-0, {gap}: the copy has a gap")).count(), 1, "{options}: {err}");
    }
    for (options, values) in [("--to 2", "0 1"), ("--from 5", "5 6"), ("--last 2", "5 6"), ("--max 2", "0 1")] {
        assert_eq!(consume(&core, options), (0, values.to_owned(), String::new()), "{options}");
    }
}

#[test]
fn compaction_and_transactions_in_a_copy_are_not_reported() {
    let options = broker().set(UNVERIFIED.0, UNVERIFIED.1).set("log.cleaner.backoff.ms", "20");
    let (edge, core) = (options.clone().start(), options.clone().start());
    create(&edge, 1);
    let mut kafka = edge.connect();
    for (sequence, value) in [(0, "aborted"), (1, "committed")] {
        assert_eq!(produce(&mut kafka, "t", within(7, sequence, value)).0, 0);
        assert_eq!(end(&mut kafka, "t", (7, 0), sequence == 1, 0), 0);
    }
    mirror_until(&options, (&edge, &core), 4);
    assert_eq!(consume(&core, "--read-committed"), (0, "committed".to_owned(), String::new()));

    let settings = ["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"];
    tidemark(&edge, &[&["topic", "config", "set", "t"][..], &settings].concat()).success();
    let mut end = 4;
    until("the source is compacted", || {
        tidemark_with(&edge, &["produce", "t", "-k", ":"], &format!("key:{end}\n")).success();
        end += 1;
        consume(&edge, "--from 4").1.split(' ').all(|value| value != "4")
    });
    mirror_until(&options, (&edge, &core), end);
    for options in ["", "--reverse"] {
        let (code, values, err) = consume(&core, options);
        assert_eq!((code, err.as_str(), values.split(' ').any(|value| value == "4")), (0, "", false), "{options}");
    }
    let mut member = consume_until(&core, &["--group", "g"], &(end - 1).to_string());
    member.signal(Signal::TERM);
    assert!(member.wait(TIMEOUT).success(), "{}", member.printed());
}

#[test]
fn a_group_is_told_what_was_deleted_while_it_was_away() {
    let broker = broker().start();
    create(&broker, 1);
    write(&broker, 0, &["a", "b", "c", "d", "e"]);
    assert_eq!(consume(&broker, "--group g --max 1"), (0, "a".to_owned(), String::new()));
    delete_below(&broker, "t", 0, 3);
    let (code, values, err) = consume(&broker, "--group g --max 1");
    assert!((code, values.as_str()) == (1, "d") && err.contains("offsets 1 to 2: the records were deleted"), "{err}");
    assert_eq!(consume(&broker, "--group g --max 1"), (0, "e".to_owned(), String::new()));
    assert_eq!(consume(&broker, "--group new --max 1"), (0, "d".to_owned(), String::new()));
}

#[test]
fn a_follower_gets_the_first_records_of_a_topic_that_was_created_again() {
    let broker = broker().start();
    create(&broker, 1);
    write(&broker, 0, &["a", "b"]);
    let mut followers = [["--follow", "--from", "earliest"], ["--follow", "--group", "g"]].map(|options| {
        let follower = consume_until(&broker, &[&["--max", "5"][..], &options].concat(), "b");
        follower.signal(Signal::STOP);
        follower
    });
    recreate(&broker, 1);
    write(&broker, 0, &["x", "y", "z"]);
    for follower in &mut followers {
        follower.signal(Signal::CONT);
        assert_eq!(follower.wait(TIMEOUT).code(), Some(1), "{}", follower.printed());
        let printed = follower.printed();
        assert!(printed.lines().filter(|line| line.len() == 1).eq(["a", "b", "x", "y", "z"]), "{printed}");
        assert_eq!(printed.matches("topic t was deleted and created again").count(), 1, "{printed}");
    }
}
