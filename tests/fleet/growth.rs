//! One broker grows to three as the manual says, and then loses its disk.

use std::time::Duration;

use harness::{BrokerOptions, eventually, free_address};

use super::setup::*;
use crate::{
    devices::setup::{Device, with_ports},
    edge::sites::with,
    mqtt::setup as mqtt,
};

/// Starts three brokers, the first with the data of a single one. Also returns its options with one voter and with all.
fn grow(first: &BrokerOptions, mut single: Broker) -> ([BrokerOptions; 2], Vec<Broker>) {
    let rafts = [(); 3].map(|()| free_address());
    single.terminate();
    let options = [1, 3]
        .map(|count| with(first.clone(), &format!("--voters {}", harness::voters(rafts.into_iter().take(count)))));
    let mut brokers = vec![options[0].clone().start()];
    brokers.extend(
        [2, 3].map(|id| core(&format!("--node-id {id} --raft {} --voters 1@{}", rafts[id - 1], rafts[0])).start()),
    );
    follow_advice(&brokers[0], &await_problem(&brokers[0], "fewer than 3 voters"), "cluster voters", "");
    (options, brokers)
}

fn replicas(broker: &Broker) -> Vec<(String, usize)> {
    let lines: Vec<_> =
        cli(broker, "cluster status --all --json").success().lines().map(crate::program::parsed).collect();
    lines
        .iter()
        .filter_map(|line| Some((line["topic"].as_str()?.to_owned(), line["replicas"].as_array()?.len())))
        .collect()
}

#[test]
fn tidemarks_own_state_survives_the_first_disk_and_the_loss_of_other_topics_is_reported() {
    let home = tempfile::tempdir().unwrap();
    let first = with_ports(core("")).data(home.path().join("1"));
    let single = first.clone().start();
    let edge = join(&single, "a", "");
    cli(&single, "tenant add acme").success();
    let pump = Device::add(&single, "acme pump");
    ["kept", "forgotten", "to.a.jobs"].into_iter().for_each(|topic| produce(&single, topic, "1 2"));
    ["consume kept --group g -n 1", "route add r --from kept --to routed"]
        .into_iter()
        .for_each(|line| drop(cli(&single, line).success()));

    let exchange = |broker: &Broker, values: &str| {
        for value in values.split(' ') {
            cli(broker, &format!("device command acme pump {value} --ttl 1h")).success();
            mqtt::client(broker).publish("m", value);
        }
        values.split(' ').for_each(|value| assert_eq!(pump.next_command(broker, 30).as_deref(), Some(value)));
        let mut session = mqtt::resume(broker, "session");
        session.gets(values);
        session.disconnect();
    };
    mqtt::resume(&single, "session").subscribed("m", 1).disconnect();
    exchange(&single, "a b");
    until("the claims are replaced by a position", || {
        cli(&single, "consume __tidemark_claims --json").success().contains(r#""value":null"#)
    });
    let ([only_itself, first], mut brokers) = grow(&first, single);
    await_health(&brokers[0]);
    assert!(replicas(&brokers[0]).iter().all(|(topic, count)| *count == if topic.contains("__") { 3 } else { 1 }));
    assert!(cli(&brokers[0], "cluster replicate").success().contains("nothing was changed"));
    cli(&brokers[0], "cluster replicate --replication-factor 4 --yes").fails_with("only 3 of 4");
    cli(&brokers[0], "cluster replicate kept routed to.a.jobs --yes").success();

    brokers[0].kill();
    let refusal = only_itself.data(home.path().join("empty")).try_start().unwrap_err();
    assert!(refusal.contains("with all voters of that cluster"), "{refusal}");
    brokers[0] = first.data(home.path().join("empty")).start();
    let lost = await_problem(&brokers[1], "broker 1 has returned with an empty data directory");
    let lost = lost.lines().find(|line| line.contains("empty data directory")).unwrap();
    assert!(lost.contains("forgotten") && !lost.contains("kept") && !lost.contains("__"), "{lost}");
    until("the device logs in", || pump.post(&brokers[0]) == 202);
    exchange(&brokers[0], "c d e");
    assert_eq!(cli(&brokers[1], "consume kept --group g -n 1").success(), "2\n");
    produce(&edge, "t", "1");
    await_values(&brokers[1], "a.t", "1");
    acknowledge(&brokers[1]);
}

#[test]
fn an_idle_topic_that_has_moved_is_no_problem_and_the_way_back_to_one_broker_stays_open() {
    let home = tempfile::tempdir().unwrap();
    let first = core("").data(home.path().join("1"));
    let single = first.clone().start();
    let edge = join(&single, "a", "");
    produce(&single, "to.a.jobs", "1");
    await_values(&edge, "jobs", "1");
    let (_, brokers) = grow(&first, single);
    await_health(&brokers[0]);
    for id in [2, 3, 1] {
        cli(&brokers[0], &format!("partition move to.a.jobs --to {id}")).success();
    }
    let mut passed = 0;
    eventually("the check keeps passing", Duration::from_secs(45), || {
        passed = if cli(&edge, CHECK).code == Some(0) { passed + 1 } else { 0 };
        std::thread::sleep(Duration::from_millis(500));
        (passed == 10).then_some(())
    });

    cli(&brokers[0], "partition move __tidemark_edges --to 1").success();
    await_problem(&brokers[0], "`tidemark cluster replicate --yes` adds them");
    ["cluster drain 3", "cluster drain 2"].into_iter().for_each(|line| drop(cli(&brokers[0], line).success()));
    assert!(replicas(&brokers[0]).iter().all(|(_, count)| *count == 1));
}
