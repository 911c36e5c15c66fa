//! `server --env`, `--container` and `--check`. tests/deploy runs whole compose files.

use super::setup::*;
use crate::program::{CommandOutput, command};

#[test]
fn variables_count_only_on_request_and_between_the_file_and_the_flags() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "log.retention.bytes=111111").unwrap();
    for (flags, expected) in [("", "111111"), ("--env", "222222"), ("--env --set log.retention.bytes=333333", "333333")]
    {
        let options = crate::edge::sites::site(&format!("--config {} {flags}", file.path().display()));
        let broker = options
            .environment("KAFKA_LOG_RETENTION_BYTES", "222222")
            .environment("KAFKA_PORT", "tcp://10.0.0.1:9092")
            .start();
        cli(&broker, "topic create t").success();
        assert!(cli(&broker, "topic config get t --all").success().contains(expected));
        assert!(!broker.printed().contains("222222"), "a value may be a secret");
    }
}

#[test]
fn the_check_names_the_fault_and_touches_neither_ports_nor_files() {
    let (running, home) = (broker().start(), tempfile::tempdir().unwrap());
    let check = |flag, name, value: &str| {
        let mut command = command(&["server", "--check", flag, "--config", "/dev/null"]);
        CommandOutput::of(command.env_clear().env(name, value).current_dir(&home).output().unwrap())
    };
    check("--env", "KAFKA_LISTENERS", &format!("PLAINTEXT://{}", running.kafka())).success();
    check("--env", "KAFKA_NUM_PARTITIONS", "many").fails_with("KAFKA_NUM_PARTITIONS");
    check("--env", "KAFKA_NUM_PARTITONS", "3").fails_with("num.partitons");
    check("--env", "KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181").fails_with("ZooKeeper");
    check("--env", "TIDEMARK_JOIN", "half-a-token").fails_with("token");
    check("--env", "TIDEMARK_MQTT_LISTENERS", "nowhere").error();
    check("--env", "KAFKA_LISTENERS", "PLAINTEXT://:9092").fails_with("plaintext");
    check("--container", "KAFKA_LISTENERS", "PLAINTEXT://:9092").success();
    check("--container", "TIDEMARK_HTTP_LISTENER", "0.0.0.0:8080").fails_with("plaintext");
    assert_eq!(home.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_data_directory_keeps_its_cluster_id() {
    let home = tempfile::tempdir().unwrap();
    let with_id = |id| broker().data(home.path()).set("cluster.id", id).try_start();
    assert!(cli(&with_id("first").unwrap(), "cluster status").success().starts_with("cluster first"));
    assert!(with_id("second").unwrap_err().contains("cluster.id"));
}

#[test]
fn the_file_of_another_broker_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, cause) in [
        ("listener 1883\nallow_anonymous false\n", "line 2: allow_anonymous is a setting of Mosquitto"),
        ("redpanda:\n  enable_sasl: true\n", "no line has a setting"),
    ] {
        std::fs::write(&file, text).unwrap();
        // The wrong address ends a start that has accepted the file.
        CommandOutput::of(command(&["server", "--listen", ":x", "--config"]).arg(file.path()).output().unwrap())
            .fails_with(cause);
    }
}
