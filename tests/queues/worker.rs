//! Works on the topic `t` in the share group `q`.

use harness::{
    Broker, eventually,
    http::{Http, HttpResponse},
    requests::metadata_request,
    share::Sharer,
    wait::TIMEOUT,
};
use serde_json::{Value, json};

use crate::program::{broker, cli, tidemark_with};

/// Starts a broker whose topic `t` has the numbers below `count`.
pub fn start(count: usize) -> Broker {
    let broker = broker().http().set("group.share.min.record.lock.duration.ms", "1000").start();
    harness::topics::create(&broker, 1);
    produce(&broker, 0..count);
    broker
}

pub fn produce(broker: &Broker, numbers: std::ops::Range<usize>) {
    if !numbers.is_empty() {
        tidemark_with(broker, &["produce", "t"], &numbers.map(|number| format!("{number}\n")).collect::<String>())
            .success();
    }
}

pub fn member(broker: &Broker, name: &str) -> Sharer {
    Sharer::new("q", name, broker.connect().ask(&metadata_request("t"), 12).topics[0].topic_id)
}

/// Sends a request whose response is read later.
pub fn begin(broker: &Broker, action: &str, body: &Value) -> Http {
    let mut http = Http::open(broker);
    http.send(
        "POST",
        &format!("/v1/groups/q/queues/t/records:{action}"),
        &[("Content-Type", "application/json")],
        body.to_string().as_bytes(),
    );
    http
}

pub fn post(broker: &Broker, action: &str, body: &Value) -> HttpResponse {
    begin(broker, action, body).receive()
}

#[track_caller]
pub fn receive_with(broker: &Broker, options: &Value) -> Vec<Value> {
    let response = post(broker, "receive", options).json();
    response["records"].as_array().unwrap_or_else(|| panic!("{response}")).clone()
}

/// Returns the records that are available now.
#[track_caller]
pub fn receive(broker: &Broker, max: usize) -> Vec<Value> {
    receive_with(broker, &json!({"max": max, "lock": "10m"}))
}

pub fn receipts(records: &[Value]) -> Value {
    json!({"receipts": records.iter().map(|record| &record["receipt"]).collect::<Vec<_>>()})
}

#[track_caller]
pub fn settle(broker: &Broker, action: &str, records: &[Value]) {
    let response = post(broker, action, &receipts(records));
    assert_eq!(response.status, 200, "{}", response.json());
}

pub fn offsets(records: &[Value]) -> Vec<i64> {
    records.iter().map(|record| record["offset"].as_i64().unwrap()).collect()
}

pub fn describe(broker: &Broker) -> Value {
    cli(broker, "queue describe q --json").json()
}

/// Returns these counts of `queue describe`.
pub fn counts<const N: usize>(broker: &Broker, names: [&str; N]) -> [i64; N] {
    let described = describe(broker);
    names.map(|name| described[name].as_i64().unwrap_or(-1))
}

/// Waits until `dlq.t` has at least this many letters.
pub fn letters(broker: &Broker, count: usize) -> Vec<Value> {
    eventually("the dead letters", TIMEOUT, || {
        let letters: Vec<_> = cli(broker, "consume dlq.t --json").out.lines().map(crate::program::parsed).collect();
        Some(letters).filter(|letters| letters.len() >= count)
    })
}

pub fn await_metric(broker: &Broker, outcome: &str, count: usize) {
    let line = format!("tidemark_queue_records_total{{outcome=\"{outcome}\"}} {count}\n");
    harness::until(&line, || broker.metrics().contains(&line));
}
