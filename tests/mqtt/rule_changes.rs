//! Sessions whose messages wait while `--mqtt-map` changes.

use harness::{Broker, until};

use super::setup::{client, options, resume, three};
use crate::program::cli;

fn publish(broker: &Broker, payloads: &str) {
    let mut publisher = client(broker);
    payloads.split(' ').for_each(|payload| publisher.publish("cmd/a", payload));
}

#[test]
fn waiting_messages_arrive_in_order_under_other_rules_and_nothing_else_does() {
    let data = tempfile::tempdir().unwrap();
    let start = |rules| options().data(data.path()).set("tidemark.mqtt.map", rules).start();
    let mut broker = start("");
    ["early", "late"].iter().for_each(|id| resume(&broker, id).subscribed("cmd/#", 1).disconnect());
    resume(&broker, "worker").subscribed("$share/g/cmd/#", 1).disconnect();
    publish(&broker, "1 2 3 4 5");
    cli(&broker, "produce commands cmd/a:too-early -k :").success();
    broker.terminate();

    let mut broker = start("cmd/# commands");
    resume(&broker, "worker").gets("1 2 3 4 5");
    cli(&broker, "produce mqtt cmd/a:forged -k :").success();
    publish(&broker, "6");
    let (mut early, fresh) = (resume(&broker, "early"), resume(&broker, "fresh").subscribed("cmd/#", 1));
    early.gets("1 2 3 4 5 6");
    [early, fresh].into_iter().for_each(|session| session.disconnect());
    resume(&broker, "early").disconnect();
    publish(&broker, "7");
    broker.terminate();

    let broker = start("");
    publish(&broker, "8");
    ["early", "fresh"].iter().for_each(|id| resume(&broker, id).gets("7 8"));
    resume(&broker, "late").gets("1 2 3 4 5 6 7 8");
    cli(&broker, "cluster status --check").success();
}

#[test]
fn a_rolling_change_is_reported_until_it_is_complete_and_loses_nothing() {
    let mut three = three();
    resume(three.broker(1), "s").subscribed("cmd/#", 1).disconnect();
    for id in 1..=3 {
        publish(three.broker(id), &format!("old-{id}"));
        three.stop(id);
        three.change(id, |options| options.set("tidemark.mqtt.map", "cmd/# commands"));
        three.start_again(&[id]);
        publish(three.broker(id), &format!("new-{id}"));
        until("the report is right", || {
            three.run(&["cluster", "status"]).success().contains("other rules") == (id < 3)
        });
    }
    let mut session = resume(three.broker(1), "s");
    let mut payloads = [(); 6].map(|()| session.receive().payload);
    payloads.sort();
    assert_eq!(payloads.join(" "), "new-1 new-2 new-3 old-1 old-2 old-3");
}

#[test]
fn a_session_follows_its_messages_through_three_topics_and_back() {
    let data = tempfile::tempdir().unwrap();
    let start = |rules| options().data(data.path()).set("tidemark.mqtt.map", rules).start();
    let mut broker = start("");
    resume(&broker, "s").subscribed("cmd/#", 1).disconnect();
    for (payload, rules) in [("1", "cmd/# second"), ("2", "cmd/# third"), ("3", "")] {
        publish(&broker, payload);
        broker.terminate();
        broker = start(rules);
    }
    publish(&broker, "4");
    resume(&broker, "s").gets("1 2 3 4");
}

#[test]
fn the_backlog_in_the_old_partition_comes_before_the_new_partitions() {
    let broker = options().start();
    resume(&broker, "s").subscribed("cmd/#", 1).disconnect();
    let write = |lines: String| crate::replay::setup::write(&broker, "mqtt", &lines);
    let states = |state| (0..20).map(|name| format!("cmd/{name}:{state}\n")).collect();
    write(format!("other:{}\n", "x".repeat(100_000)).repeat(50));
    write(states("old"));
    cli(&broker, "topic alter mqtt --partitions 4").success();
    write(states("new"));
    resume(&broker, "s").gets(("old ".repeat(20) + &"new ".repeat(20)).trim_end());
}

#[test]
fn rules_change_while_the_broker_runs_and_a_wrong_one_is_refused() {
    let broker = options().start();
    let set =
        |rules| broker.connect().ask(&harness::requests::alter_request((4, ""), "tidemark.mqtt.map", Some(rules)), 1);
    resume(&broker, "s").subscribed("cmd/#", 1).disconnect();
    publish(&broker, "1");
    let connected = client(&broker);
    assert_eq!(
        ["cmd/#/x commands", "cmd/# commands"].map(|rules| set(rules).responses[0].error_code == 0),
        [false, true]
    );
    connected.end();
    publish(&broker, "2");
    let broker = broker.restart();
    publish(&broker, "3");
    resume(&broker, "s").gets("1 2 3");
    assert_eq!(cli(&broker, "consume commands").success(), "2\n3\n");
}
