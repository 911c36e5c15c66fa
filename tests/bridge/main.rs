//! Tests the HTTP bridge of the real program over sockets. Requests that are rejected before they reach a broker are
//! tested in the crate `bridge-http`.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod bulk;
mod clients;
mod clocks;
mod connections;
mod durable_streams;
mod events;
mod formats;
mod gateways;
mod kafka_rest;
mod large_reads;
mod metrics;
mod missed;
mod numbering;
mod origins;
mod preconditions;
mod produce;
mod readiness;
mod replay;
mod retries;
mod survive;
mod topic_replay;
mod upload_status;

use std::{net::SocketAddr, process::Command};

use harness::{Broker, Process, http::Http, wait::TIMEOUT};
use tidemark_client::{Client, ClientConfig, Cursor, admin::NewTopic};

/// The binary under test, with HTTP.
fn broker() -> harness::BrokerOptions {
    harness::BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark")).http()
}

/// Connects a Kafka client to the broker.
async fn client(broker: &Broker) -> Client {
    Client::connect(ClientConfig::new([broker.kafka().to_string()])).await.unwrap()
}

/// A broker with the topic `t`, and a connection to its bridge.
async fn with_topic(partitions: i32) -> (Broker, Http) {
    let broker = broker().start();
    let created =
        client(&broker).await.admin().create_topics(&[NewTopic::new("t").partitions(partitions)], false).await;
    created.unwrap().into_iter().for_each(|(_, created)| _ = created.unwrap());
    let http = Http::open(&broker);
    (broker, http)
}

/// Starts `tidemark bridge` in front of a broker.
fn standalone(broker: &Broker) -> (Process, SocketAddr) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidemark"));
    command.args(["bridge", "--http", "127.0.0.1:0", "--json", "--bootstrap", &broker.kafka().to_string()]);
    let process = Process::start(command);
    let banner: serde_json::Value = process.await_line(TIMEOUT, |line| serde_json::from_str(line).ok()).unwrap();
    (process, banner["http"].as_str().unwrap().parse().unwrap())
}

/// Runs a command of the program against a broker.
fn run(broker: &Broker, line: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidemark"));
    let output = command.args(line.split(' ')).args(["--bootstrap", &broker.kafka().to_string()]).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
}

/// Returns the number of records that were written to the topic `t`.
fn stored(broker: &Broker) -> u64 {
    let mut http = Http::open(broker);
    let partitions = http.get("/v1/streams/t").json()["partitions"].as_array().map_or(0, Vec::len);
    let end = |partition| http.get(&format!("/v1/streams/t/partitions/{partition}")).json()["latest"].as_u64();
    (0..partitions).filter_map(end).sum()
}

/// Returns the last offsets that a cursor names.
fn plain(cursor: &str) -> String {
    cursor.parse::<Cursor>().unwrap().to_plain()
}
