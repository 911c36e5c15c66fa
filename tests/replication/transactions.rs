//! Open transactions stay open across leader failures, and all replicas give `read_committed` consumers the same view.

use harness::{
    eventually,
    transactions::{UNVERIFIED, aborted, end, fetch, latest, produce, within},
    until,
    wait::TIMEOUT,
};
use tidemark_record::{BatchHeader, EndTransactionMarker, TransactionResult};

use crate::brokers::ThreeBrokers;

const TOPIC: &str = "t";
/// The retriable errors during a leader change.
const RETRIABLE: [i16; 4] = [3, 5, 6, 78];

/// Sends a request to the current leader, retrying until one responds.
fn at_leader<T>(three: &ThreeBrokers, mut ask: impl FnMut(usize) -> Result<T, i16>) -> T {
    eventually("a leader answers", TIMEOUT, || match ask(three.leader(TOPIC)) {
        Ok(response) => Some(response),
        Err(code) => {
            assert!(RETRIABLE.contains(&code), "error {code}");
            None
        }
    })
}

fn write(three: &ThreeBrokers, producer_id: i64, sequence: i32) -> i64 {
    at_leader(three, |leader| {
        let record = within(producer_id, sequence, &format!("{producer_id}-{sequence}"));
        match produce(&mut three.broker(leader).connect(), TOPIC, record) {
            (0, offset) => Ok(offset),
            (code, _) => Err(code),
        }
    })
}

fn finish(three: &ThreeBrokers, producer_id: i64, commit: bool) {
    at_leader(three, |leader| {
        let code = end(&mut three.broker(leader).connect(), TOPIC, (producer_id, 0), commit, 0);
        if code == 0 { Ok(()) } else { Err(code) }
    });
}

/// High watermark, last stable offset, aborted transactions.
type ReplicaView = (i64, i64, Vec<(i64, i64)>);

/// Derives the expected state from the records, since a retried marker may appear twice.
fn derived(mut records: &[u8]) -> (ReplicaView, Vec<i64>) {
    let (mut next, mut open, mut aborted) = (0, Vec::new(), Vec::new());
    while !records.is_empty() {
        let header = BatchHeader::parse(records).unwrap();
        let (batch, rest) = records.split_at(header.size_in_bytes());
        let id = header.producer_id;
        let place = open.iter().position(|(open, _)| *open == id);
        match (EndTransactionMarker::of(&header, batch), place) {
            (Some(EndTransactionMarker { result: TransactionResult::Abort, .. }), Some(place)) => {
                aborted.push(open.remove(place));
            }
            (Some(_), Some(place)) => drop(open.remove(place)),
            (None, None) => open.push((id, header.base_offset)),
            _ => {}
        }
        (records, next) = (rest, header.next_offset());
    }
    let stable = open.first().map_or(next, |(_, first)| *first);
    ((next, stable, aborted), open.into_iter().map(|(id, _)| id).collect())
}

/// Waits until all running replicas match the leader's records, with these producers' transactions open and aborted.
fn agree(three: &ThreeBrokers, open: &[i64], aborted_by: &[i64]) {
    let (wanted, found_open) = at_leader(three, |leader| {
        let all = fetch(&mut three.broker(leader).connect(), TOPIC, 0, false, (0, 0));
        if all.error_code == 0 { Ok(derived(&all.records.unwrap())) } else { Err(all.error_code) }
    });
    let producers: Vec<i64> = wanted.2.iter().map(|(id, _)| *id).collect();
    assert_eq!((found_open.as_slice(), producers.as_slice()), (open, aborted_by));
    for broker in three.all_running() {
        until("all replicas report the same state", || {
            let found = fetch(&mut broker.connect(), TOPIC, 0, true, (0, 0));
            let reported = (found.high_watermark, found.last_stable_offset, aborted(&found).unwrap_or_default());
            found.error_code == 0 && reported == wanted
        });
    }
}

#[test]
fn open_transactions_survive_leader_changes() {
    let mut three = ThreeBrokers::start_with(|_, options| options.set(UNVERIFIED.0, UNVERIFIED.1));
    three.run(&["topic", "create", TOPIC, "--replication-factor", "3"]).success();
    for (producer_id, sequence) in [(1, 0), (2, 0), (1, 1)] {
        write(&three, producer_id, sequence);
    }
    finish(&three, 1, false);
    agree(&three, &[2], &[1]);
    let first = three.leader(TOPIC);
    three.kill(first);
    // The other replicas have the same transaction state.
    write(&three, 3, 0);
    agree(&three, &[2, 3], &[1]);
    finish(&three, 2, true);
    agree(&three, &[3], &[1]);
    // A restarted broker catches up with that state.
    three.start_again(&[first]);
    agree(&three, &[3], &[1]);
    let second = three.leader(TOPIC);
    three.kill(second);
    write(&three, 3, 1);
    finish(&three, 3, false);
    agree(&three, &[], &[1, 3]);
    let latest =
        |committed| at_leader(&three, |leader| Ok(latest(&mut three.broker(leader).connect(), TOPIC, committed)));
    assert_eq!(latest(true), latest(false));
    three.start_again(&[second]);
    agree(&three, &[], &[1, 3]);
}
