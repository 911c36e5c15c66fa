//! Measures MQTT beside Mosquitto, which must be on the PATH, and registered devices against their goals.
//!
//! `--only NAME` runs one of `bursts`, `pairs`, `shared`, `publishers`, `subscribers`, `idle`, `tls`, `restart`, `posts`,
//! `reconnects`, `commands` and `logins`.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod fleet;
#[path = "../floor/mod.rs"]
mod floor;
mod flows;
mod plain;
#[path = "../rig/mod.rs"]
mod rig;
mod wire;

use std::process::ExitCode;

use harness::{Broker, BrokerOptions};
use rig::{Failure, Options};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

fn main() -> ExitCode {
    rig::bench("devices: MQTT beside Mosquitto, and registered devices", |options| {
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
        println!("| measurement | Tidemark | compared with | ratio |\n| --- | --- | --- | --- |");
        plain::run(options)?;
        fleet::run(options)
    })
}

fn row(name: &str, own: f64, baseline: &str, theirs: f64) {
    println!("| {name} | {own:.2} | {baseline}: {theirs:.2} | {:.2} |", own / theirs);
}

/// The directory comes first, so that bindings drop it last.
fn broker(options: &Options) -> Result<(TempDir, Broker), Failure> {
    let data = TempDir::new_in(env!("CARGO_TARGET_TMPDIR"))?;
    let settings = [
        ("mqtt.listeners", "127.0.0.1:0"),
        ("devices.mqtt.listeners", "127.0.0.1:0"),
        ("mqtt.connections.max", "15000"),
        ("http.connections.max", "15000"),
    ];
    let plain = BrokerOptions::new(&options.program).http().data(data.path());
    Ok((data, settings.iter().fold(plain, |all, (key, value)| all.set(&format!("tidemark.{key}"), value)).try_start()?))
}
