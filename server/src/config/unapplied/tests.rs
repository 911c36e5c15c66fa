//! Tests which settings count as harmless, unused, unknown and unsafe.

use super::*;

fn resolve(lines: &str) -> Config {
    let properties = tidemark_properties::parse(lines.replace(" | ", "\n").as_bytes()).unwrap();
    Config::resolve(&properties.into_iter().map(|property| (property.key, property.value)).collect()).unwrap()
}

fn unsafe_keys(lines: &str) -> Vec<String> {
    resolve(lines).unapplied.unsafe_to_ignore.iter().map(|error| error.key().to_owned()).collect()
}

const PORTS: &str = "tidemark.mqtt.listeners=127.0.0.1:0 | tidemark.amqp.listeners=127.0.0.1:0";
const STORE: &str = "tidemark.remote.url=file:///archive";
const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const ONE_NODE: &str = "listeners=PLAINTEXT://localhost:9092,CONTROLLER://:9093 | process.roles=broker,controller";
const CLUSTER: &str = "controller.quorum.voters=1@localhost:9093 | \
                       listeners=PLAINTEXT://localhost:9092,SASL_PLAINTEXT://localhost:9094,CONTROLLER://localhost:9093";

#[test]
fn each_key_falls_into_one_class() {
    let config = resolve(
        "num.partitions=2 | log.retention.ms=5 | num.io.threads=8 | ssl.keystore.location=a.pem | super.users=User:a | \
         made.up=1 | listener.name.sll.ssl.client.auth=required | create.topic.policy.class.name=a.B | \
         principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
    );
    assert_eq!(config.unapplied.harmless, ["num.io.threads", "principal.builder.class"]);
    assert_eq!(config.unapplied.unused, ["ssl.keystore.location", "super.users"]);
    assert_eq!(config.unknown, ["listener.name.sll.ssl.client.auth", "made.up"]);
    let kinds: Vec<_> = config.api.problems.iter().map(|problem| problem.kind.as_str()).collect();
    assert_eq!(kinds, [kind::UNSAFE_SETTING, kind::IGNORED_SETTING]);
}

#[test]
fn a_setting_that_would_weaken_the_broker_is_unsafe() {
    for (base, line) in [
        (ACLS, "principal.builder.class=com.example.DefaultKafkaPrincipalBuilder"),
        ("", "cordoned.log.dirs=*"),
        ("", "remote.log.storage.system.enable=TRUE"),
        ("", "process.roles=controller"),
        ("", "Authorizer.Class.Name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("", "log.dirs=${env:DATA}"),
        ("", "zookeeper.connect=zk-1:2181,zk-2:2181/kafka"),
        (ONE_NODE, "controller.quorum.bootstrap.servers=localhost:9093,localhost:9193,localhost:9293"),
        (ONE_NODE, "controller.quorum.bootstrap.servers=192.0.2.1:9093"),
        (CLUSTER, "listener.security.protocol.map=CONTROLLER:SSL"),
        (CLUSTER, "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT"),
        (CLUSTER, "inter.broker.listener.name=SASL_PLAINTEXT"),
        (CLUSTER, "security.inter.broker.protocol=SASL_PLAINTEXT"),
    ] {
        assert_eq!(unsafe_keys(&format!("{base} | {line}")), [line.split('=').next().unwrap()], "{line}");
    }
}

#[test]
fn the_same_settings_are_harmless_where_they_describe_what_happens() {
    for (base, line) in [
        ("", "remote.log.storage.system.enable=false"),
        (STORE, "remote.log.storage.system.enable=true"),
        ("", "zookeeper.connect=localhost:2181"),
        (ONE_NODE, "controller.quorum.bootstrap.servers=localhost:9093"),
        (ONE_NODE, "advertised.listeners=PLAINTEXT://edge:9092 | controller.quorum.bootstrap.servers=edge:9093"),
        (ONE_NODE, "listener.security.protocol.map=CONTROLLER:SSL"),
        (CLUSTER, "controller.quorum.bootstrap.servers=192.0.2.1:9093"),
        (CLUSTER, "inter.broker.listener.name=PLAINTEXT | listener.security.protocol.map=CONTROLLER:PLAINTEXT"),
    ] {
        assert_eq!(unsafe_keys(&format!("{base} | {line}")), [""; 0], "{line}");
    }
}

#[test]
fn an_open_port_for_brokers_is_a_problem_only_if_clients_need_credentials() {
    assert!(resolve(CLUSTER).api.problems.iter().any(|problem| problem.kind == kind::OPEN_PORT));
    assert_eq!(resolve("controller.quorum.voters=1@localhost:9093").api.problems, []);
}

/// A declaration that says "applied" is true only if some code reads the key.
#[test]
fn every_applied_setting_is_read() {
    let per_port = |setting: &BrokerSetting| setting.name.starts_with("ssl.") || setting.name.starts_with("sasl.");
    let applied =
        crate::metadata::broker_config::ALL_BROKER_SETTINGS.iter().filter(|own| own.effect == Effect::Applied);
    for setting in applied.filter(|setting| !per_port(setting)) {
        let value = match (setting.default, setting.name) {
            (Some(default), _) => default,
            (_, "advertised.listeners") => "PLAINTEXT://a:1",
            (_, "tidemark.raft.listener" | "tidemark.raft.advertised") => "localhost:1",
            (_, "tidemark.raft.tls") => "off",
            (_, "tidemark.memory.bytes") => "268435456",
            (_, "super.users") => "User:a",
            (_, "replica.selector.class") => "org.apache.kafka.common.replica.LeaderSelector",
            _ => "1",
        };
        let config = resolve(&format!(
            "{}={value} | {CLUSTER} | {ACLS} | tidemark.mirror.to=a:1 | {PORTS} | {STORE}",
            setting.name
        ));
        assert_eq!(config.unapplied.unused, [""; 0]);
    }
}
