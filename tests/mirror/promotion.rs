//! A promotion makes a copy writable and clears the state of the source's producers.

use harness::{
    eventually,
    transactions::{batch, latest, produce},
    wait::TIMEOUT,
};

use super::{
    pair::{Pair, numbers, run, verify, write},
    transactions::{committed, unverified, write as write_transactions},
};
use crate::program::{CommandOutput, command};

fn promote(pair: &Pair, arguments: &[&str]) -> CommandOutput {
    let to = pair.core.kafka().to_string();
    CommandOutput::of(command(&[&["mirror", "promote", "--to", &to], arguments].concat()).output().unwrap())
}

#[test]
fn a_promoted_copy_takes_records_of_producers_that_have_the_ids_of_copied_ones() {
    let pair = unverified();
    write_transactions(&pair);
    let mirror = pair.mirror("t");
    pair.await_equal("t");
    let from = pair.edge.kafka().to_string();
    assert_eq!(
        promote(&pair, &["copy.t", "--from", &from]).success(),
        "topic copy.t is writable\ncopy.t-0 had open transactions from offset 9 on: they are aborted here, even if the \
         source or another partition has committed them\n"
    );
    assert_eq!(pair.status("copy.t")["state"], "promoted");
    let mut core = pair.core.connect();
    let end = latest(&mut core, "copy.t", false);
    assert_eq!(end, latest(&mut core, "copy.t", true), "nothing is open");
    // These producer ids were copied. A log that remembered them would drop or refuse the new batches.
    for (place, producer) in [1, 2, 3].into_iter().enumerate() {
        let first = batch(producer, 0, 0, &format!("new {producer}")).build().unwrap();
        assert_eq!(produce(&mut core, "copy.t", first), (0, end + place as i64));
    }
    let read: Vec<_> = committed(&pair.core, "copy.t", "new 3").into_iter().map(|(_, value)| value).collect();
    assert_eq!(read, ["committed", "plain", "committed later", "last", "new 1", "new 2", "new 3"]);
    // New records of the source are no longer copied.
    write(&pair.edge, &["t"], numbers(0..5)).success();
    mirror.await_text("it was promoted");
    let (from, to) = (pair.edge.kafka().to_string(), pair.core.kafka().to_string());
    let compared = verify(&from, &to, "t");
    assert_eq!(compared.code, Some(1), "{compared:?}");
    let found: serde_json::Value = serde_json::from_str(&compared.out).unwrap();
    assert_eq!((&found["equal"], &found["differences"][0]["offset"]), (&false.into(), &10.into()), "{found}");
}

#[test]
fn a_promotion_waits_for_the_last_record_or_does_without() {
    let pair = Pair::start();
    drop(pair.copy(0..100));
    write(&pair.edge, &["a"], numbers(100..200)).success();
    let from = pair.edge.kafka().to_string();
    for arguments in [&["copy.a", "--timeout", "1s"][..], &["copy.a", "--timeout", "1s", "--from", &from]] {
        let output = promote(&pair, arguments).failed();
        assert!(output.contains("still lacks records") && output.contains("--now"), "{output}");
    }
    assert!(write(&pair.core, &["copy.a"], numbers(0..1)).failed().contains("copy of topic a"));
    promote(&pair, &["copy.a", "--now"]).success();
    write(&pair.core, &["copy.a"], numbers(0..1)).success();
    assert!(promote(&pair, &["nope"]).failed().contains("topic nope is not a copy"));
}

#[test]
fn a_comparison_that_cannot_be_made_has_its_own_exit_code() {
    let pair = Pair::start();
    let (edge, core) = (pair.edge.kafka().to_string(), pair.core.kafka().to_string());
    // Nothing listens on port 1.
    for (from, topics) in [("127.0.0.1:1", "a"), (edge.as_str(), "a"), (edge.as_str(), "a(")] {
        let output = verify(from, &core, topics);
        assert_eq!(output.code, Some(2), "{output:?}");
    }
    run(&pair.edge, &["topic", "create", "a"]).success();
    let output = eventually("the topic is there", TIMEOUT, || {
        Some(verify(&edge, &core, "a")).filter(|output| output.code != Some(2))
    });
    assert!(output.code == Some(1) && output.out.contains("the target has no such topic"), "{output:?}");
}
