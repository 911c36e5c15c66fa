//! The walkthroughs of `docs/security.md`, with three brokers that use the generated files unchanged.

use harness::{Process, eventually, free_ports, until, wait::TIMEOUT};
use rustix::process::Signal;
use serde_json::Value;

use crate::security::fixture::{Workspace, fill_in};

/// Runs `cert init` and returns the command line of each broker.
fn init(workspace: &Workspace, arguments: &str) -> Vec<String> {
    // A broker that has just started is fenced until it has caught up, and the command reports it as down.
    let output = eventually("all brokers are unfenced", TIMEOUT, || {
        let output = workspace.command(&format!("cert init certs {arguments} --json")).output().unwrap();
        (!String::from_utf8_lossy(&output.stderr).contains("is down")).then_some(output)
    });
    assert!(output.status.success(), "{output:?}");
    let created: Value = serde_json::from_slice(&output.stdout).unwrap();
    let line = |node: &Value| format!("server --config {}", node["config"].as_str().unwrap());
    created["nodes"].as_array().unwrap().iter().map(line).collect()
}

fn start(workspace: &Workspace, lines: &[String]) -> Vec<Process> {
    let brokers: Vec<_> = lines.iter().map(|line| Process::start(workspace.command(line))).collect();
    for broker in &brokers {
        broker.await_line(TIMEOUT, |line| line.starts_with("listening").then_some(())).unwrap();
        assert!(!broker.printed().contains("key="), "a generated setting caused a warning");
    }
    brokers
}

/// Brokers listen a moment before the controller places replicas on them.
fn create_topic(workspace: &Workspace, options: &str) {
    let line = format!("topic create orders --replication-factor 3 {options}");
    until("three brokers are registered", || workspace.command(&line).output().unwrap().status.success());
}

/// Adds a user, who then writes a record and reads the topic in a consumer group.
fn add_alice(workspace: &Workspace, certs: &str, records: usize) -> String {
    workspace.run_with_input("user add alice", "wonderland\n").success();
    let example = workspace.read(&format!("{certs}/client.properties.example"));
    workspace.write("client.properties", &fill_in(&example, "alice", "wonderland"));
    let alice = |line: &str| workspace.run(&format!("{line} --client-config client.properties"));
    workspace.run("acl allow alice read orders").success();
    alice("produce orders denied").fails_with("tidemark acl allow");
    workspace.run("acl allow alice produce orders").success();
    workspace.run("acl allow alice consume orders --group billing").success();
    workspace.run("quota set alice --produce 1MB/s").success();
    alice("produce orders hello").success();
    alice(&format!("consume orders --group billing --from earliest --max {records}")).success()
}

#[test]
fn a_new_cluster_starts_from_the_generated_files() {
    let mut workspace = Workspace::new();
    let nodes = "--node localhost --node 127.0.0.1 --node 127.0.0.1";
    let _brokers = start(&workspace, &init(&workspace, &format!("{nodes} --first-port {}", free_ports(30)[0])));
    workspace.client_config = "certs/admin/client.properties";
    create_topic(&workspace, "");
    workspace.run("cert renew certs").success();
    assert_eq!(add_alice(&workspace, "certs", 1), "hello\n");
}

#[test]
fn a_running_cluster_is_secured_by_rolling_restarts() {
    let (mut workspace, first_port) = (Workspace::new(), free_ports(30)[0]);
    let address = |offset| format!("127.0.0.1:{}", first_port + offset);
    let voters = format!("1@{},2@{},3@{}", address(4), address(5), address(6));
    let line = |id| format!("server --node-id {id} --data d{id} --listen {} --no-http --voters {voters}", address(id));
    let mut brokers = start(&workspace, &[1, 2, 3].map(line));
    let plain = format!("--bootstrap {}", address(1));
    create_topic(&workspace, &plain);

    let lines = init(&workspace, &format!("{plain} --first-port {first_port}"));
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    for changes in [String::new(), format!("--set tidemark.raft.tls=required --set {authorizer}")] {
        for (broker, line) in brokers.iter_mut().zip(&lines) {
            broker.signal(Signal::TERM);
            assert!(broker.wait(TIMEOUT).success());
            *broker = start(&workspace, &[format!("{line} {changes}")]).remove(0);
            workspace.run(&format!("produce orders plain {plain}")).success();
        }
    }
    workspace.client_config = "certs/admin/client.properties";
    assert_eq!(add_alice(&workspace, "certs", 7), "plain\n".repeat(6) + "hello\n");
}

/// Stops the background brokers even if the test fails.
struct Trial(Workspace);

impl Drop for Trial {
    fn drop(&mut self) {
        self.0.run("cluster down");
    }
}

#[test]
fn a_secure_trial_cluster_accepts_users_and_another_broker() {
    let Trial(workspace) = &mut Trial(Workspace::new());
    workspace.first_port = free_ports(40)[0];
    let printed = workspace.run("cluster up --nodes 3 --secure").success();
    workspace.run("cluster status").success();
    workspace.client_config = "tidemark-cluster/certs/admin/client.properties";
    assert!(printed.contains(workspace.client_config), "{printed}");
    assert!(printed.contains("the console is at https://127.0.0.1:"), "{printed}");
    create_topic(workspace, "");
    assert_eq!(add_alice(workspace, "tidemark-cluster/certs", 1), "hello\n");
    workspace.run("cluster voters --client-config client.properties").fails_with("CLUSTER_AUTHORIZATION_FAILED");
    for line in ["cluster add", "partition move orders --to 2,3,4", "cluster up"] {
        workspace.run(line).success();
    }
    assert_eq!(workspace.run("consume orders --client-config client.properties").success(), "hello\n");
}
