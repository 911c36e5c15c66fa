//! A broker process that is configured by a properties file in its working directory.

use std::{io::Write, net::SocketAddr, path::Path, process::Command};

use harness::{Process, wait::TIMEOUT};
use tempfile::{NamedTempFile, TempDir};

use super::{authority::Authority, client::Client};

pub use crate::program::BINARY;
pub const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Later lines of the file override these.
const DEFAULTS: &str = "\
listeners=127.0.0.1:0
tidemark.http.listener=none
ssl.keystore.location=server.pem
ssl.truststore.location=ca.pem
connection.failed.authentication.delay.ms=0
";

/// A working directory with `ca.pem`, and with `server.pem` for `localhost`.
pub struct Directory {
    dir: TempDir,
    pub authority: Authority,
    /// The environment of the brokers that start from now on.
    pub variables: Vec<(&'static str, String)>,
}

impl Directory {
    pub fn new() -> Self {
        let directory =
            Self { variables: Vec::new(), dir: tempfile::tempdir().unwrap(), authority: Authority::new("clients") };
        directory.write("ca.pem", &directory.authority.pem);
        directory.write("server.pem", directory.authority.issue("localhost"));
        directory
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Replaces a file atomically. Its mode is 0600.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let mut file = NamedTempFile::new_in(self.path()).unwrap();
        file.write_all(content.as_ref()).unwrap();
        file.persist(self.path().join(name)).unwrap();
    }

    /// Starts a broker without waiting for it.
    pub fn start(&self, settings: &[&str]) -> Server {
        self.write("server.properties", DEFAULTS.to_owned() + &settings.join("\n"));
        let mut command = Command::new(BINARY);
        command.current_dir(self.path()).envs(self.variables.clone());
        command.args(["server", "--config", "server.properties", "--log", "info,tidemark_server::net=debug"]);
        Server { process: Process::start(command) }
    }

    /// Returns the output of a broker that must refuse to start.
    pub fn refusal(&self, settings: &[&str]) -> String {
        let started =
            self.start(settings).process.await_line(TIMEOUT, |line| line.starts_with("listening").then_some(()));
        started.expect_err(&format!("the broker started with {settings:?}"))
    }
}

pub struct Server {
    pub process: Process,
}

impl Server {
    /// Waits for the banner and returns the address of a listener, or of `kafka` or `http`.
    pub fn address(&self, name: &str) -> SocketAddr {
        let prefix = format!("{name}=");
        let find = |line: &str| {
            line.strip_prefix("listen")?.split_whitespace().find_map(|word| word.strip_prefix(&prefix)?.parse().ok())
        };
        self.process.await_line(TIMEOUT, find).unwrap_or_else(|output| panic!("no listener {name}:\n{output}"))
    }

    /// Connects without TLS.
    pub fn connect(&self, listener: &str) -> Client {
        Client::plain(self.address(listener))
    }

    /// Waits for a log line that contains all the given texts.
    pub fn await_log(&self, texts: &[&str]) {
        let found = self.process.await_line(TIMEOUT, |line| texts.iter().all(|text| line.contains(text)).then_some(()));
        found.unwrap_or_else(|output| panic!("no log line with {texts:?}:\n{output}"));
    }
}
