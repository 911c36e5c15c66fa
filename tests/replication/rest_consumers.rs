//! Consumer instances of the Kafka REST API in a cluster, without sticky sessions.

use harness::{rest::Rest, until};
use rustix::process::Signal;

use crate::brokers::ThreeBrokers;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

fn start(has_http: impl Fn(u16) -> bool) -> ThreeBrokers {
    let three = ThreeBrokers::start_with(|id, options| {
        let options = options.set("group.initial.rebalance.delay.ms", "0").set("offsets.topic.num.partitions", "1");
        if has_http(id) { options.http() } else { options }
    });
    three.run(&["topic", "create", "t", "--partitions", "1", "--replication-factor", "3"]).success();
    // The first instance creates the topic of the group coordinators.
    Rest::of(three.broker(1)).create("unused", false);
    three
}

/// Makes the first of `replicas` the coordinator of all groups.
fn move_coordinator(three: &ThreeBrokers, replicas: &str) {
    three.run(&["partition", "move", OFFSETS_TOPIC, "0", "--to", replicas]).success();
    until("the coordinator has moved", || {
        three.run(&["partition", "elect", OFFSETS_TOPIC, "0"]);
        replicas.starts_with(&three.leader(OFFSETS_TOPIC).to_string())
    });
}

#[test]
fn every_node_serves_an_instance_until_the_node_that_has_it_dies() {
    let mut three = start(|_| true);
    let nodes = [1, 2, 3].map(|id| Rest::of(three.broker(id)));
    move_coordinator(&three, "3,1,2");
    let instance = nodes[2].subscribe("a", false);
    let use_every_node = |first: u64| {
        for (index, number) in (first..first + 3).enumerate() {
            nodes[index].expect(409, "POST /consumers/g", r#"{"name":"a"}"#);
            nodes[index].produce("t", 0, [number]);
            assert_eq!(nodes[index].receive(&instance, 1), [number]);
            nodes[(index + 1) % 3].expect(204, &format!("POST {instance}/offsets"), "");
        }
    };
    use_every_node(0);
    move_coordinator(&three, "2,3,1");
    use_every_node(3);
    move_coordinator(&three, "3,1,2");

    nodes[0].produce("t", 0, [6]);
    assert_eq!(nodes[1].receive(&instance, 1), [6]);
    three.kill(3);
    nodes[0].expect(404, &format!("GET {instance}/records"), "");
    assert_eq!(nodes[0].receive(&nodes[1].subscribe("a", false), 1), [6]);
}

#[test]
fn the_coordinator_may_run_without_http() {
    let three = start(|id| id != 3);
    move_coordinator(&three, "3,1,2");
    let [first, second] = [1, 2].map(|id| Rest::of(three.broker(id)));
    let instance = first.subscribe("a", false);
    first.produce("t", 0, [1]);
    assert_eq!(second.receive(&instance, 1), [1]);
    second.expect(204, &format!("DELETE {instance}"), "");
    first.expect(404, &format!("DELETE {instance}"), "");
}

#[test]
fn an_instance_outlives_a_frozen_coordinator_but_not_the_freeze_of_its_own_node() {
    let three = start(|_| true);
    move_coordinator(&three, "3,1,2");
    let nodes = [1, 2, 3].map(|id| Rest::of(three.broker(id)));
    let kept = nodes[0].subscribe("a", false);
    let lost = format!("GET {}/subscription", nodes[2].create("b", false));
    three.broker(3).signal(Signal::STOP);
    nodes[0].expect(404, &lost, "");
    nodes[0].produce("t", 0, [1]);
    assert_eq!(nodes[0].receive(&kept, 1), [1]);
    three.broker(3).signal(Signal::CONT);
    crate::fleet::setup::await_health(three.broker(1));
    nodes[2].expect(404, &lost, "");
}
