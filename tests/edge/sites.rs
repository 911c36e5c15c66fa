//! Starts cores and edges, and waits for what they show.

use std::{fmt::Display, net::SocketAddr};

use harness::{Broker, BrokerOptions, Process, eventually, free_address, until, wait::TIMEOUT};
use serde_json::Value;

use crate::program::{against, broker, cli};

/// Adds flags, which are split at spaces.
pub fn with(options: BrokerOptions, flags: &str) -> BrokerOptions {
    flags.split_whitespace().fold(options.environment("no_proxy", "*"), BrokerOptions::argument)
}

pub fn site(flags: &str) -> BrokerOptions {
    with(broker(), flags)
}

pub fn core(flags: &str) -> BrokerOptions {
    site(&format!("--edge-listen {} {flags}", free_address()))
}

/// A core whose edges connect to `front`. Also returns where it listens.
pub fn core_behind(front: SocketAddr) -> (BrokerOptions, SocketAddr) {
    let port = free_address();
    (site(&format!("--edge-listen {port} --edge-advertise {front}")), port)
}

/// Returns the token, which must be all that the command prints on stdout.
pub fn invite(core: &Broker, arguments: &str) -> String {
    let printed = cli(core, &format!("edge invite {arguments}")).success();
    assert_eq!(printed.split_whitespace().count(), 1, "{printed}");
    printed.trim().to_owned()
}

/// Invites and starts an edge, and waits until it is online.
pub fn join(core: &Broker, name: &str, flags: &str) -> Broker {
    let edge = site(&format!("--join {} {flags}", invite(core, name))).start();
    await_state(core, name, "online");
    edge
}

pub fn status(core: &Broker, name: &str) -> Value {
    cli(core, &format!("edge status {name} --json")).json()
}

pub fn await_state(core: &Broker, name: &str, state: &str) -> Value {
    eventually(&format!("{name} is {state}"), TIMEOUT, || {
        Some(status(core, name)).filter(|edge| edge["state"] == state)
    })
}

/// Waits until a command prints a text.
pub fn await_output(broker: &Broker, line: &str, text: &str) {
    until(&format!("`{line}` prints `{text}`"), || cli(broker, line).out.contains(text));
}

/// Waits until the log has a text, and checks that it has it once.
pub fn await_one_message(broker: &Broker, text: &str) {
    until(text, || broker.printed().contains(text));
    assert_eq!(broker.printed().matches(text).count(), 1);
}

pub fn produce(broker: &Broker, topic: &str, values: &str) {
    for value in values.split(' ') {
        cli(broker, &format!("produce {topic} {value}")).success();
    }
}

/// Waits until a topic has exactly these values.
pub fn await_values(broker: &Broker, topic: &str, values: &str) {
    until(&format!("{topic} has `{values}`"), || {
        cli(broker, &format!("consume {topic}")).out.split_whitespace().eq(values.split(' '))
    });
}

/// Runs `edge forward` on a port after which two more are free.
pub fn forward(bootstrap: impl Display, service: &str) -> (Process, SocketAddr) {
    let address = SocketAddr::from(([127, 0, 0, 1], harness::free_ports(3)[0]));
    let process = Process::start(against(bootstrap, &["edge", "forward", service, "--listen", &address.to_string()]));
    process.await_text("listening on");
    (process, address)
}
