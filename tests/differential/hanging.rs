//! `tidemark txn` against Apache Kafka: a transaction that no coordinator knows holds up readers until it is ended by
//! hand.

use std::path::Path;

use harness::{
    Apache,
    transactions::{UNVERIFIED, produce, within},
};

use crate::program::{CommandOutput, against};

/// What a command that must have worked printed on stdout and stderr.
pub fn tidemark(kafka: &Apache, arguments: &[&str]) -> (String, String) {
    let output = CommandOutput::of(against(kafka.kafka(), arguments).output().expect("the binary"));
    let err = output.err.clone();
    (output.success(), err)
}

#[test]
fn a_transaction_that_hangs_is_found_and_ended() {
    let kafka = Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), &[UNVERIFIED]);
    let run = |arguments: &[&str]| tidemark(&kafka, arguments);
    run(&["topic", "create", "t", "--partitions", "1"]);
    assert!(run(&["txn", "abort", "--topic", "t"]).1.contains("no transaction is open"));
    let mut connection = kafka.connect();
    assert_eq!(produce(&mut connection, "t", within(4711, 0, "torn")), (0, 0));
    let committed = || run(&["consume", "t", "--read-committed"]).0;
    assert_eq!(committed(), "", "consumers no longer wait for the transaction");
    let (shown, note) = run(&["txn", "abort", "--topic", "t"]);
    assert!(shown.contains("4711") && note.contains("--yes"), "{shown}{note}");
    let line = run(&["txn", "abort", "--topic", "t", "--yes", "--json"]).0;
    let line: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!((&line["start_offset"], &line["hangs"], &line["done"]), (&0.into(), &true.into(), &true.into()));
    assert!(run(&["txn", "abort", "--topic", "t"]).1.contains("no transaction is open"));
    assert_eq!(committed(), "");
    assert_eq!(run(&["consume", "t"]).0, "torn\n");
}
