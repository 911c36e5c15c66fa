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
mod durable_streams;
mod events;
mod formats;
mod kafka_rest;
mod large_reads;
mod metrics;
mod missed;
mod origins;
mod preconditions;
mod produce;
mod readiness;
mod replay;
mod retries;
mod survive;
mod topic_replay;

use harness::{Broker, http::Http};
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

/// Returns the last offsets that a cursor names.
fn plain(cursor: &str) -> String {
    cursor.parse::<Cursor>().unwrap().to_plain()
}
