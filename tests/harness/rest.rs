//! A client of the Kafka REST API that opens one connection for each request.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::{
    Broker,
    http::{Http, HttpResponse},
    until,
};

/// The address of a bridge.
#[derive(Debug, Clone, Copy)]
pub struct Rest(pub SocketAddr);

impl Rest {
    /// The bridge of a broker that was started with HTTP.
    pub fn of(broker: &Broker) -> Self {
        Self(broker.http().expect("started with HTTP"))
    }

    /// Sends `METHOD PATH` with a body in the given embedded format.
    pub fn send_as(self, format: &str, line: &str, body: &str) -> HttpResponse {
        let (method, path) = line.split_once(' ').unwrap();
        let media_type = format!("application/vnd.kafka.{format}.v2+json");
        let mut http = Http::connect(self.0);
        http.send(method, path, &[("Content-Type", &media_type), ("Accept", &media_type)], body.as_bytes());
        http.receive()
    }

    /// Sends a request in the JSON format, checks the status, and returns the body of the response or null.
    #[track_caller]
    pub fn expect(self, status: u16, line: &str, body: &str) -> Value {
        let response = self.send_as("json", line, body);
        assert_eq!(response.status, status, "{line} {body}: {}", String::from_utf8_lossy(&response.body));
        if response.body.is_empty() { Value::Null } else { response.json() }
    }

    /// Writes each number as one record.
    #[track_caller]
    pub fn produce(self, topic: &str, partition: i32, numbers: impl IntoIterator<Item = u64>) {
        let records: Value =
            numbers.into_iter().map(|number| json!({"value": number, "partition": partition})).collect();
        let response = self.expect(200, &format!("POST /topics/{topic}"), &json!({"records": records}).to_string());
        assert!(response["offsets"].as_array().unwrap().iter().all(|entry| entry["offset"].is_u64()), "{response}");
    }

    /// Creates an instance of the group `g` that reads JSON from the beginning, and returns its path.
    #[track_caller]
    pub fn create(self, name: &str, auto_commit: bool) -> String {
        let settings = json!({"name": name, "format": "json", "enable.auto.commit": auto_commit});
        let created = self.expect(200, "POST /consumers/g", &settings.to_string());
        created["base_uri"].as_str().unwrap().strip_prefix("http://test").unwrap().to_owned()
    }

    /// Creates an instance and subscribes it to the topic `t`.
    #[track_caller]
    pub fn subscribe(self, name: &str, auto_commit: bool) -> String {
        let instance = self.create(name, auto_commit);
        self.expect(204, &format!("POST {instance}/subscription"), r#"{"topics":["t"]}"#);
        instance
    }

    /// Polls once, and returns the numbers that [`Self::produce`] wrote.
    #[track_caller]
    pub fn poll(self, instance: &str, query: &str) -> Vec<u64> {
        let records = self.expect(200, &format!("GET {instance}/records?{query}"), "");
        records.as_array().unwrap().iter().map(|record| record["value"].as_u64().unwrap()).collect()
    }

    /// Polls until at least `count` records have arrived.
    pub fn receive(self, instance: &str, count: usize) -> Vec<u64> {
        let mut numbers = Vec::new();
        until("the records arrive", || {
            numbers.extend(self.poll(instance, "timeout=500"));
            numbers.len() >= count
        });
        numbers
    }
}
