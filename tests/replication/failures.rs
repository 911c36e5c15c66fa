//! Real processes that freeze, or whose disks hang. The simulation's story `lasting` checks how long the clients wait.

use std::{io::Read, net::TcpStream, os::unix::net::UnixDatagram};

use harness::{Broker, http::Http, rig::SlowDisk, until, wait::TIMEOUT};
use rustix::process::Signal;

use crate::{
    brokers::ThreeBrokers,
    edge::sites::await_output,
    fleet::setup::await_health,
    mqtt::setup::metric,
    program::{broker, cli},
};

const CHECK: &str = "cluster status --check";

/// Returns the brokers, the leader of the topic `t`, and another broker.
fn three() -> (ThreeBrokers, usize, usize) {
    let three = ThreeBrokers::start_with(|_, options| options.http());
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..1);
    await_health(three.broker(1));
    let leader = three.leader("t");
    (three, leader, leader % 3 + 1)
}

fn probe(broker: &Broker) -> u16 {
    Http::open(broker).get("/ready?scope=broker").status
}

#[test]
fn a_frozen_leader_is_named_holds_up_no_command_and_has_no_old_answer_when_it_wakes() {
    let (three, victim, home) = three();
    let mut reader = Http::open(three.broker(victim));
    assert_eq!(reader.get("/v1/streams/t/records").status, 200);
    three.broker(victim).signal(Signal::STOP);
    let frozen_first = format!("{},{}", three.broker(victim).kafka(), three.broker(home).kafka());
    crate::program::without_broker(&["group", "list", "--bootstrap", &frozen_first]).success();
    assert_eq!(Http::open(three.broker(home)).post("t", &[], b"new").status, 201);
    await_output(three.broker(home), CHECK, &format!("(broker-down): broker {victim} is frozen"));
    assert!(!cli(three.broker(home), CHECK).out.contains("start it, or"));

    reader.send("GET", "/v1/streams/t/records", &[], b"");
    three.broker(victim).signal(Signal::CONT);
    assert_eq!(reader.receive().json()["records"].as_array().map(Vec::len), Some(2));
    await_health(three.broker(home));
}

#[test]
fn a_coordinator_that_wakes_gives_no_old_offset() {
    const OFFSET: &str = "/v1/groups/g/offsets/t/0";
    let (three, ..) = three();
    let commit = |id, offset: u8| {
        let body = format!(r#"{{"offset":{offset}}}"#);
        let mut http = Http::open(three.broker(id));
        http.send("PUT", OFFSET, &[("Content-Type", "application/json")], body.as_bytes());
        assert_eq!(http.receive().status, 204);
    };
    commit(1, 0);
    let coordinator = async { three.broker(1).client().await.admin().group_coordinator("g").await };
    let victim = harness::block_on(coordinator).unwrap() as usize;
    let mut reader = Http::open(three.broker(victim));
    assert_eq!(reader.get(OFFSET).json()["offset"], 0);
    three.broker(victim).signal(Signal::STOP);
    commit(victim % 3 + 1, 1);
    three.broker(victim).signal(Signal::CONT);
    (0..200).for_each(|_| assert_eq!(reader.get(OFFSET).json()["offset"], 1));
}

#[test]
fn the_connections_from_before_an_upgrade_follow_the_view() {
    let mut three = ThreeBrokers::start_with(|_, options| options.http().at_level_0());
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    (1..=3).for_each(|id| super::upgrade::restart_at(&mut three, id, "3"));
    await_output(three.broker(1), "cluster status", "0 not well");
    let victim = three.leader("t");
    let home = three.broker(victim % 3 + 1);
    assert_eq!(Http::open(home).post("t", &[], b"old").status, 201);
    cli(home, "cluster upgrade").success();
    await_health(home);
    three.broker(victim).signal(Signal::STOP);
    assert_eq!(Http::open(home).post("t", &[], b"new").status, 201);
}

#[test]
fn a_broker_without_a_majority_serves_only_the_console_and_what_no_other_has() {
    let (three, victim, _) = three();
    let alone = three.broker(victim);
    cli(alone, "produce own kept").success();
    cli(alone, &format!("partition move own --to {victim}")).success();
    let signal_others = |signal| (1..=3).filter(|id| *id != victim).for_each(|id| three.broker(id).signal(signal));
    let mut waiting = TcpStream::connect(alone.kafka()).unwrap();
    waiting.set_read_timeout(Some(TIMEOUT)).unwrap();
    signal_others(Signal::STOP);
    assert_eq!(waiting.read(&mut [0]).unwrap(), 0, "a Kafka client stays");
    until("it leaves the service", || alone.printed().contains("it sends its clients away"));
    let voters = cli(alone, "cluster voters");
    assert!(voters.code == Some(1) && !voters.out.contains("leads"), "{}", voters.out);
    assert_eq!(probe(alone), 503);
    let refused = Http::open(alone).get("/v1/streams/t/records");
    assert!(refused.status == 503 && refused.json().to_string().contains("it has no majority"), "{refused:?}");
    assert_eq!(Http::open(alone).get("/v1/streams/own/records").status, 200);
    assert!(Http::open(alone).get("/v1/admin/cluster").json().to_string().contains("it has no majority"));
    signal_others(Signal::CONT);
    until("it is ready again", || probe(alone) == 200);
}

#[test]
#[ignore = "needs permission to trace processes"]
fn as_root_a_disk_that_hangs_is_named_although_nobody_writes() {
    let (three, victim, home) = three();
    let held = SlowDisk::hold(three.broker(victim).id(), 600_000).expect("strace attaches");
    await_output(three.broker(home), CHECK, &format!("broker {victim}: it sends its clients away: its disk hangs"));
    assert_eq!(Http::open(three.broker(home)).post("t", &[], b"new").status, 201);
    assert_eq!(probe(three.broker(victim)), 503);
    assert!(metric(three.broker(victim), "disk_pending_milliseconds") > 2000);
    let at_victim = cli(three.broker(victim), CHECK).out;
    assert!(at_victim.contains("its disk hangs") && !at_victim.contains("no-controller"), "{at_victim}");
    drop(held);
    await_health(three.broker(home));
}

#[test]
fn a_broker_keeps_feeding_the_watchdog_of_systemd() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _broker = broker()
        .environment("NOTIFY_SOCKET", path)
        .environment("WATCHDOG_USEC", "300000")
        .data(folder.path().join("data"))
        .begin();
    let messages = std::iter::repeat_with(|| {
        let mut message = [0; 200];
        let len = systemd.recv(&mut message).unwrap();
        String::from_utf8_lossy(&message[..len]).into_owned()
    });
    let after_start = messages.skip_while(|message| !message.contains("is serving")).skip(1);
    assert_eq!(Vec::from_iter(after_start.take(3)), ["WATCHDOG=1"; 3]);
}
