//! How the tests of this suite start their brokers and use them.

use std::{
    io::Write,
    process::{Command, Output, Stdio},
};

use harness::Broker;

pub(super) fn broker() -> harness::BrokerOptions {
    harness::BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark"))
}

/// The output and exit code of a command.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) code: Option<i32>,
    pub(super) out: String,
    pub(super) err: String,
}

impl Outcome {
    pub(super) fn of(output: Output) -> Self {
        Self {
            code: output.status.code(),
            out: String::from_utf8(output.stdout).expect("UTF-8"),
            err: String::from_utf8(output.stderr).expect("UTF-8"),
        }
    }

    /// Asserts success and returns stdout.
    pub(super) fn success(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }

    /// Asserts exit code 1 and returns stderr.
    pub(super) fn failed(self) -> String {
        assert_eq!(self.code, Some(1), "{self:?}");
        self.err
    }
}

pub(super) fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidemark"));
    command.args(arguments).env_remove("TIDEMARK_BOOTSTRAP").env_remove("TIDEMARK_LOG");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs a command that needs no broker.
pub(super) fn without_broker(arguments: &[&str]) -> Outcome {
    Outcome::of(command(arguments).output().expect("the binary"))
}

/// Runs a client command against a broker.
pub(super) fn tidemark(broker: &Broker, arguments: &[&str]) -> Outcome {
    let address = broker.kafka().to_string();
    Outcome::of(command(arguments).env("TIDEMARK_BOOTSTRAP", address).output().expect("the binary"))
}

/// Runs a client command with the given input.
pub(super) fn tidemark_with(broker: &Broker, arguments: &[&str], stdin: &str) -> Outcome {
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
    Outcome::of(output)
}
