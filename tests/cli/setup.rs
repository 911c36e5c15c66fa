//! How the tests of this suite start their brokers and use them.

use std::{io::Write, process::Stdio};

use harness::Broker;

use crate::brokers::{CommandOutput, command};

pub(super) fn broker() -> harness::BrokerOptions {
    harness::BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark"))
}

/// Runs a command that needs no broker.
pub(super) fn without_broker(arguments: &[&str]) -> CommandOutput {
    CommandOutput::of(command(arguments).output().expect("the binary"))
}

/// Runs a client command against a broker.
pub(super) fn tidemark(broker: &Broker, arguments: &[&str]) -> CommandOutput {
    let address = broker.kafka().to_string();
    CommandOutput::of(command(arguments).env("TIDEMARK_BOOTSTRAP", address).output().expect("the binary"))
}

/// Runs a client command with the given input.
pub(super) fn tidemark_with(broker: &Broker, arguments: &[&str], stdin: &str) -> CommandOutput {
    let mut command = command(arguments);
    command.env("TIDEMARK_BOOTSTRAP", broker.kafka().to_string()).stdin(Stdio::piped());
    let mut child = command.spawn().expect("the binary");
    let mut pipe = child.stdin.take().expect("piped");
    let text = stdin.to_owned();
    let writer = std::thread::spawn(move || {
        // A command that fails may not read all of its input.
        let _ = pipe.write_all(text.as_bytes());
    });
    let output = child.wait_with_output().expect("the binary");
    writer.join().expect("the writer");
    CommandOutput::of(output)
}
