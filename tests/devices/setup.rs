//! A registered device, and calls of the management API.

use base64::{Engine, prelude::BASE64_STANDARD};
use harness::{
    Broker,
    http::{Http, HttpResponse},
    mqtt::{Connect, Mqtt},
};
use serde_json::Value;

pub use crate::{mqtt::setup::*, program::cli};

pub struct Device {
    pub user: String,
    pub password: String,
}

impl Device {
    /// `arguments` begins with the tenant and the device.
    pub fn add(broker: &Broker, arguments: &str) -> Self {
        Self::of(&cli(broker, &format!("device add {arguments} --json")).success())
    }

    pub fn of(line: &str) -> Self {
        let added = crate::program::parsed(line);
        Self::with(added["user"].as_str().unwrap(), added["password"].as_str().unwrap())
    }

    pub fn with(user: &str, password: &str) -> Self {
        Self { user: user.to_owned(), password: password.to_owned() }
    }

    pub fn basic(&self) -> String {
        format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", self.user, self.password)))
    }

    /// Sends `METHOD PATH` without waiting.
    pub fn begin(&self, broker: &Broker, line: &str, headers: &[(&str, &str)], body: &str) -> Http {
        let ((method, path), mut http) = (line.split_once(' ').unwrap(), Http::open(broker));
        http.send(method, path, &[headers, &[("Authorization", &self.basic())]].concat(), body.as_bytes());
        http
    }

    pub fn ask(&self, broker: &Broker, line: &str) -> HttpResponse {
        self.begin(broker, line, &[], if line.starts_with("GET") { "" } else { "x" }).receive()
    }

    pub fn post(&self, broker: &Broker) -> u16 {
        self.ask(broker, "POST /telemetry").status
    }

    pub fn next_command(&self, broker: &Broker, wait_s: u32) -> Option<String> {
        self.ask(broker, &format!("GET /command?wait={wait_s}")).header("hono-command").map(str::to_owned)
    }

    pub fn login(&self) -> Connect<'_> {
        Connect::user(&self.user, &self.password)
    }

    pub fn connect(&self, broker: &Broker) -> Mqtt {
        self.login().to(broker.port("device-mqtt"))
    }
}

/// Returns a broker with the tenant `acme` and its device `pump`.
pub fn acme() -> (Broker, Device) {
    let broker = options().start();
    cli(&broker, "tenant add acme").success();
    let pump = Device::add(&broker, "acme pump");
    (broker, pump)
}

/// Sends `METHOD PATH [IF-MATCH]`, where the path follows `/v1/`.
pub fn manage(broker: &Broker, line: &str, body: &Value) -> HttpResponse {
    let (words, mut http): (Vec<_>, _) = (line.split(' ').collect(), Http::open(broker));
    let headers: Vec<_> = words
        .get(2)
        .map(|etag| ("If-Match", *etag))
        .into_iter()
        .chain([("Content-Type", "application/json")])
        .collect();
    http.send(
        words[0],
        &format!("/v1/{}", words[1]),
        &headers,
        if body.is_null() { String::new() } else { body.to_string() }.as_bytes(),
    );
    http.receive()
}

#[track_caller]
pub fn put(broker: &Broker, path: &str, body: &Value) {
    let response = manage(broker, &format!("PUT {path}"), body);
    assert_eq!(response.status, 204, "{}", response.body.escape_ascii());
}

pub fn get(broker: &Broker, path: &str) -> HttpResponse {
    manage(broker, &format!("GET {path}"), &Value::Null)
}
