//! Secrets stay out of the log and away from other users of the machine, and destructive requests are audited.

use std::{fs, os::unix::fs::PermissionsExt};

use harness::{BrokerOptions, http::Http, wait::TIMEOUT};

use super::fixture::{SecureBroker, Workspace};

use crate::program::BINARY;

#[test]
fn a_placeholder_is_filled_in_or_refused_and_is_never_the_password() {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"${env:ADMIN_PASSWORD}\";";
    let options = BrokerOptions::new(BINARY)
        .http()
        .set("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.plaintext.plain.sasl.jaas.config", jaas);
    let refused = options.clone().try_start().unwrap_err();
    assert!(refused.contains("config.providers does not name `env`"), "{refused}");
    let options = options
        .set("config.providers", "env")
        .set("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider");
    let refused = options.clone().try_start().unwrap_err();
    assert!(refused.contains("ADMIN_PASSWORD is not set"), "{refused}");
    let options = options.environment("ADMIN_PASSWORD", "hunter2");
    let refused = options.clone().set("num.partitions", "${env:ADMIN_PASSWORD}").try_start().unwrap_err();
    assert!(refused.contains("num.partitions=${env:ADMIN_PASSWORD}") && !refused.contains("hunter2"), "{refused}");
    let broker = options.start();
    // These are `admin:${env:ADMIN_PASSWORD}` and `admin:hunter2`.
    for (credentials, status) in [("YWRtaW46JHtlbnY6QURNSU5fUEFTU1dPUkR9", 401), ("YWRtaW46aHVudGVyMg==", 201)] {
        let header = format!("Basic {credentials}");
        assert_eq!(Http::open(&broker).post("t", &[("Authorization", &header)], b"1").status, status);
    }
    assert!(!broker.printed().contains("hunter2"));
}

#[test]
fn the_lines_of_a_pasted_key_are_not_logged() {
    let workspace = Workspace::new();
    workspace.run("cert init certs --node 127.0.0.1").success();
    let keystore = workspace.read("certs/127.0.0.1/server.pem");
    workspace.write("server.properties", &format!("ssl.keystore.key={keystore}"));
    let file = workspace.path("server.properties");
    let broker = BrokerOptions::new(BINARY).argument("--config").argument(file.to_str().unwrap()).start();
    let status = workspace.run(&format!("cluster status --bootstrap {}", broker.kafka())).success();
    let printed = broker.printed() + &status;
    assert!(printed.contains("server.properties, line 2") && status.contains("hold no setting"), "{printed}");
    let mut starts = keystore.lines().filter(|line| !line.starts_with('-')).filter_map(|line| line.get(..12));
    assert!(starts.all(|start| !printed.contains(start)), "{printed}");
}

#[test]
fn credentials_are_closed_to_other_users_and_deletions_are_audited() {
    let broker = SecureBroker::start("log.dirs=data");
    broker.add_user("alice", "a password");
    for dir in ["data/__cluster_metadata-0", "data/journal"] {
        let files = fs::read_dir(broker.workspace.path(dir)).unwrap().map(|entry| entry.unwrap().path());
        for path in files.chain([broker.workspace.path(dir)]) {
            let mode = path.metadata().map_or(0, |found| found.permissions().mode());
            assert_eq!(mode & 0o077, 0, "{}", path.display());
        }
    }
    broker.run("produce payroll 1").success();
    broker.run("topic delete payroll").success();
    let words = ["audit", "topic deleted", "payroll", "CN=admin"];
    broker.process.await_line(TIMEOUT, |line| words.iter().all(|word| line.contains(word)).then_some(())).unwrap();
}
