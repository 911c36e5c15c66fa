//! A broker that runs with the files from `tidemark cert init`, and a directory to run commands in.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use harness::{Process, wait::TIMEOUT};
use serde_json::Value;
use tempfile::TempDir;
use tidemark_client::{ClientConfig, Login};
use tidemark_system::Mutex;

use crate::program::{BINARY, CommandOutput, command, with_input};

/// A temporary working directory. Command lines are split at spaces.
pub struct Workspace {
    dir: TempDir,
    /// The first of the ports for `tidemark cluster`, or 0.
    pub first_port: u16,
    /// The value of `TIDEMARK_CLIENT_CONFIG`.
    pub client_config: &'static str,
    /// Everything that the commands have printed.
    pub transcript: Mutex<String>,
}

impl Workspace {
    pub fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), first_port: 0, client_config: "", transcript: Mutex::default() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
        command
            .current_dir(self.dir.path())
            .env("TIDEMARK_CLIENT_CONFIG", self.client_config)
            .env("TIDEMARK_TEST_PORTS", self.first_port.to_string());
        command
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        self.run_with_input(line, "")
    }

    /// Runs a command. If it succeeds with `--json`, the output must have the form that its help shows.
    pub fn run_with_input(&self, line: &str, input: &str) -> CommandOutput {
        let output = with_input(self.command(line), input);
        self.transcript.lock().extend([output.out.as_str(), &output.err]);
        let words: Vec<_> = line.split_whitespace().collect();
        if ["cert", "user", "acl", "quota", "tenant", "device"].contains(&words[0])
            && words.contains(&"--json")
            && !output.out.is_empty()
        {
            harness::documented::hold(Path::new(BINARY), &words[..2], &output.out);
        }
        output
    }

    /// Reads a `client.properties` for the client library.
    pub fn load(&self, name: &str) -> ClientConfig {
        let properties = tidemark_properties::parse(self.read(name).as_bytes()).unwrap();
        ClientConfig::new::<&str>([]).with_properties(properties.iter().map(|one| (&one.key, &one.value))).unwrap()
    }
}

/// One broker with ACLs and the listeners `SSL`, `SASL_SSL`, `PLAINTEXT` and HTTPS on free ports.
///
/// Its files are in `certs/127.0.0.1` of the workspace, and commands run as the super user of `certs/admin`.
pub struct SecureBroker {
    pub process: Process,
    pub workspace: Workspace,
    banner: Value,
}

impl SecureBroker {
    /// Starts the broker with further lines for its `server.properties`.
    pub fn start(settings: &str) -> Self {
        Self::start_in(Workspace::new(), settings)
    }

    /// Starts the broker in a workspace that already holds files that the settings name.
    pub fn start_in(mut workspace: Workspace, settings: &str) -> Self {
        workspace.run("cert init certs --node 127.0.0.1").success();
        let generated = workspace.read("certs/127.0.0.1/server.properties");
        let needs_fixed_port = |line: &&str| {
            ["tidemark.raft.", "listener.name.raft.", "controller.", "advertised."]
                .iter()
                .any(|key| line.starts_with(key))
        };
        let mut lines: Vec<_> = generated.lines().filter(|line| !needs_fixed_port(line)).collect();
        lines.extend([
            "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
            "tidemark.http.listener=https://127.0.0.1:0",
            "group.initial.rebalance.delay.ms=0",
            settings,
        ]);
        workspace.write("certs/127.0.0.1/server.properties", &lines.join("\n"));
        let process =
            Process::start(workspace.command("server --config certs/127.0.0.1/server.properties --json --log debug"));
        let banner = process.await_line(TIMEOUT, |line| serde_json::from_str(line).ok()).unwrap();
        workspace.client_config = "certs/admin/client.properties";
        let broker = Self { process, workspace, banner };
        broker.point_at("SSL", broker.workspace.client_config);
        broker.point_at("SASL_SSL", "certs/client.properties.example");
        broker
    }

    pub fn address(&self, listener: &str) -> SocketAddr {
        self.banner["listeners"][listener].as_str().unwrap().parse().unwrap()
    }

    pub fn https(&self) -> SocketAddr {
        self.port("http")
    }

    pub fn port(&self, name: &str) -> SocketAddr {
        self.banner[name].as_str().unwrap().parse().unwrap()
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        self.workspace.run(line)
    }

    /// Adds a user, and writes `NAME.properties` for a SCRAM login.
    pub fn add_user(&self, name: &str, password: &str) {
        self.workspace.run_with_input(&format!("user add {name} --json"), password).success();
        let example = self.workspace.read("certs/client.properties.example");
        self.workspace.write(&format!("{name}.properties"), &fill_in(&example, name, password));
    }

    /// Creates `certs/NAME/client.pem` and `certs/NAME/client.properties` for the principal `User:CN=NAME`.
    pub fn add_certificate(&self, name: &str) {
        self.run(&format!("cert client certs {name} --json")).success();
        self.point_at("SSL", &format!("certs/{name}/client.properties"));
    }

    /// Returns the client settings for a login on the `SASL_SSL` listener.
    pub fn config(&self, login: Login) -> ClientConfig {
        self.workspace.load("certs/client.properties.example").with_login(login)
    }

    fn point_at(&self, listener: &str, file: &str) {
        let settings = format!("{}bootstrap.servers={}\n", self.workspace.read(file), self.address(listener));
        self.workspace.write(file, &settings);
    }
}

/// Completes the text of `client.properties.example`.
pub fn fill_in(example: &str, name: &str, password: &str) -> String {
    example.replace("\"NAME\"", &format!("\"{name}\"")).replace("\"PASSWORD\"", &format!("\"{password}\""))
}
