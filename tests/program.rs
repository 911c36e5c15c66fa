//! Runs the program under test: as a broker, or as a command whose output a test checks.

use std::{
    fmt::Display,
    io::Write,
    process::{Child, Command, Output, Stdio},
    thread,
};

use harness::{Broker, BrokerOptions, Process, wait::TIMEOUT};

pub const BINARY: &str = env!("CARGO_BIN_EXE_tidemark");

pub fn broker() -> BrokerOptions {
    BrokerOptions::new(BINARY)
}

/// How a command ended, and what it printed.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    pub fn of(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
        Self { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    /// Stdout of a command that must have worked.
    #[track_caller]
    pub fn success(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }

    /// Stderr of a command that must have failed.
    pub fn error(self) -> String {
        assert_eq!(self.code, Some(1), "{self:?}");
        self.err
    }

    /// Asserts that the command failed with a message that contains `text`.
    #[track_caller]
    pub fn fails_with(self, text: &str) {
        assert!(self.code == Some(1) && self.err.contains(text), "expected `{text}`: {self:?}");
    }

    /// Stdout as one JSON value, or null.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_default()
    }

    /// The combined output of a command that must have failed.
    pub fn failed(self) -> String {
        assert_eq!(self.code, Some(1), "{self:?}");
        self.out + &self.err
    }
}

pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command.args(arguments).env_remove("TIDEMARK_BOOTSTRAP").env_remove("TIDEMARK_LOG");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs a command that needs no broker, or that names its brokers.
pub fn without_broker(arguments: &[&str]) -> CommandOutput {
    CommandOutput::of(command(arguments).output().expect("the binary"))
}

/// Returns a client command for these bootstrap servers.
pub fn against(bootstrap: impl Display, arguments: &[&str]) -> Command {
    let mut command = command(arguments);
    command.env("TIDEMARK_BOOTSTRAP", bootstrap.to_string());
    command
}

/// Runs a client command against a broker.
pub fn tidemark(broker: &Broker, arguments: &[&str]) -> CommandOutput {
    CommandOutput::of(against(broker.kafka(), arguments).output().expect("the binary"))
}

/// Like [`tidemark`], for a command line that is split at spaces.
pub fn cli(broker: &Broker, line: &str) -> CommandOutput {
    tidemark(broker, &line.split_whitespace().collect::<Vec<_>>())
}

/// Like [`tidemark`], with the given input.
pub fn tidemark_with(broker: &Broker, arguments: &[&str], input: &str) -> CommandOutput {
    with_input(against(broker.kafka(), arguments), input)
}

/// Runs any command with the given input.
pub fn with_input(mut command: Command, input: &str) -> CommandOutput {
    let mut child = command.stdin(Stdio::piped()).spawn().expect("the binary");
    let mut pipe = child.stdin.take().expect("piped");
    thread::scope(|scope| {
        // A command that fails may not read all of its input.
        scope.spawn(move || pipe.write_all(input.as_bytes()));
        CommandOutput::of(child.wait_with_output().expect("the binary"))
    })
}

/// Starts a command whose line is split at spaces.
pub fn start(line: &str) -> Process {
    Process::start(command(&line.split(' ').collect::<Vec<_>>()))
}

/// Waits for the end of a process that should end by itself.
pub fn ended(mut child: Child) -> CommandOutput {
    let what = "the process ends by itself";
    let end = std::time::Instant::now() + TIMEOUT;
    while child.try_wait().expect("the process is a child of this test").is_none() {
        if std::time::Instant::now() > end {
            child.kill().expect("the process is a child of this test");
            panic!("{what}: {:?}", child.wait_with_output());
        }
        thread::sleep(std::time::Duration::from_millis(5));
    }
    CommandOutput::of(child.wait_with_output().expect("the binary"))
}

/// Parses the output of a command with `--json`.
pub fn parsed(output: &str) -> serde_json::Value {
    serde_json::from_str(output).expect(output)
}
