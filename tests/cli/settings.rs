//! A setting or a limit takes effect, or the operator is told that it does not.

use harness::free_ports;

use super::{broker, tidemark};

const POLICY: &str = "create.topic.policy.class.name";

#[test]
fn a_new_broker_refuses_unsafe_settings_before_it_writes_anything() {
    let (home, ports) = (tempfile::tempdir().unwrap(), free_ports(2));
    let options = broker().data(home.path().join("data"));
    let servers = format!("127.0.0.1:{},127.0.0.1:{}", ports[0], ports[1]);
    let refused = options
        .clone()
        .set("controller.quorum.bootstrap.servers", &servers)
        .set(POLICY, "a.B")
        .try_start()
        .unwrap_err();
    assert!(refused.contains("controller.quorum.voters=") && refused.contains(POLICY), "{refused}");
    let cluster = options.set("controller.quorum.voters", &format!("1@127.0.0.1:{}", ports[0]));
    let cluster = cluster.set("listener.security.protocol.map", "CONTROLLER:SSL").set("ssl.client.auth", "required");
    let refused = cluster.set("controller.listener.names", "CONTROLLER").try_start().unwrap_err();
    assert!(refused.contains("admits everybody") && refused.contains("tidemark.raft.tls"), "{refused}");
    assert!(!home.path().join("data").exists());
}

#[test]
fn a_released_directory_starts_with_an_unsafe_setting_and_says_so_until_it_is_gone() {
    let mut old = broker().at_level_0().start();
    old.terminate();
    let options = broker().data(old.data());
    let mut warned = options.clone().set(POLICY, "a.B").set("made.up", "1").start();
    assert!(warned.printed().lines().any(|line| line.contains("ERROR") && line.contains(POLICY)));
    let status = tidemark(&warned, &["cluster", "status"]).success();
    assert!(status.contains(&format!("error: broker 1: {POLICY}")) && status.contains("made.up"), "{status}");
    assert!(tidemark(&warned, &["cluster", "upgrade"]).error().contains(POLICY));
    warned.terminate();
    let mut mended = options.clone().start();
    tidemark(&mended, &["cluster", "upgrade"]).success();
    mended.terminate();
    assert!(options.set(POLICY, "a.B").try_start().unwrap_err().contains(POLICY));
}

#[cfg(target_os = "linux")]
#[test]
fn a_topic_is_refused_if_its_partitions_would_exceed_the_limit_of_open_files() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    let broker = broker().start();
    let limit = Rlimit { current: Some(128), maximum: Some(128) };
    prlimit(Pid::from_raw(broker.id().cast_signed()), Resource::Nofile, limit).unwrap();
    let refused = tidemark(&broker, &["topic", "create", "wide", "-p", "150"]).error();
    assert!(refused.contains("limit of open files allows 48") && refused.contains("ulimit -n"), "{refused}");
    tidemark(&broker, &["topic", "create", "wide", "-p", "48"]).success();
    tidemark(&broker, &["produce", "wide", "1", "--partition", "47"]).success();
    assert!(tidemark(&broker, &["topic", "create", "more"]).error().contains("would hold 49 partitions"));
}
