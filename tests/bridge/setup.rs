//! How the tests of this suite start their brokers and use them.

use std::net::SocketAddr;

use harness::{Broker, Process, http::Http, wait::TIMEOUT};
use tidemark_client::Cursor;

use crate::program;

/// The binary under test, with HTTP.
pub(super) fn broker() -> harness::BrokerOptions {
    program::broker().http()
}

/// A broker with the topic `t`, and a connection to its bridge.
pub(super) async fn with_topic(partitions: i32) -> (Broker, Http) {
    let broker = broker().start();
    harness::topics::create(&broker, partitions);
    let http = Http::open(&broker);
    (broker, http)
}

/// Starts `tidemark bridge` in front of a broker.
pub(super) fn standalone(broker: &Broker) -> (Process, SocketAddr) {
    let process = program::start(&format!("bridge --http 127.0.0.1:0 --json --bootstrap {}", broker.kafka()));
    let banner: serde_json::Value = process.await_line(TIMEOUT, |line| serde_json::from_str(line).ok()).unwrap();
    (process, banner["http"].as_str().unwrap().parse().unwrap())
}

/// Runs a command of the program against a broker.
pub(super) fn run(broker: &Broker, line: &str) {
    program::cli(broker, line).success();
}

/// Returns the number of records that were written to the topic `t`.
pub(super) fn stored(broker: &Broker) -> u64 {
    let mut http = Http::open(broker);
    let partitions = http.get("/v1/streams/t").json()["partitions"].as_array().map_or(0, Vec::len);
    let end = |partition| http.get(&format!("/v1/streams/t/partitions/{partition}")).json()["latest"].as_u64();
    (0..partitions).filter_map(end).sum()
}

/// Returns the last offsets that a cursor names.
pub(super) fn plain(cursor: &str) -> String {
    cursor.parse::<Cursor>().unwrap().to_plain()
}
