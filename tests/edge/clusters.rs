//! Clusters on both sides of the link.

use std::sync::atomic::Ordering::SeqCst;

use harness::{free_address, until};

use super::{
    middlebox::{Balancer, echo, greeted},
    sites::*,
};
use crate::{
    brokers::ThreeBrokers,
    program::{cli, parsed, without_broker},
    replication::local::LocalCluster,
};

#[test]
fn either_side_may_lose_the_broker_that_holds_the_link() {
    let (ports, imports) = ([(); 3].map(|()| free_address()), [(); 3].map(|()| free_address()));
    let (balancer, erp, hmi) = (Balancer::start(ports.into()), echo(b'e'), echo(b'h'));
    let mut core = ThreeBrokers::start_with(|id, options| {
        with(
            options,
            &format!(
                "--edge-listen {} --edge-advertise {} --expose erp={erp}",
                ports[id as usize - 1],
                balancer.address
            ),
        )
    });
    let token = invite(core.broker(1), "a");
    cli(core.broker(2), "edge service set erp --providers core --consumers a").success();
    // One broker of the edge does not get the token.
    let mut edge = ThreeBrokers::start_with(|id, options| {
        let join = if id == 3 { String::new() } else { format!("--join {token}") };
        with(options, &format!("{join} --expose kafka --expose hmi={hmi} --import erp={}", imports[id as usize - 1]))
    });
    edge.run(&["topic", "create", "t", "-p", "3", "--replication-factor", "3"]).success();
    await_state(core.broker(1), "a", "online");
    let (_process, log) = forward(core.bootstrap(), "a/kafka");
    let check = |core: &ThreeBrokers, edge: &ThreeBrokers, round: usize| {
        let (one, other) = (core.all_running().next().unwrap(), edge.all_running().next().unwrap());
        (0..3).for_each(|partition| produce(other, &format!("t --partition {partition}"), "x"));
        produce(one, "to.a.down", "y");
        await_values(one, "a.t", &vec!["x"; 3 * round].join(" "));
        await_values(other, "down", &vec!["y"; round].join(" "));
        await_values(one, &format!("t -b {log}"), &vec!["x"; 3 * round].join(" "));
        for id in (1..=3).filter(|id| edge.running(*id).is_some()) {
            until("every broker of the edge reaches the core", || greeted(imports[id - 1]).is_ok());
            await_output(edge.broker(id), "edge status", "online");
        }
        for broker in core.all_running() {
            let (_process, address) = forward(broker.kafka(), "a/hmi");
            until("every broker of the core reaches the edge", || greeted(address).is_ok());
        }
    };
    check(&core, &edge, 1);
    let admitted: usize =
        edge.all_running().map(|broker| broker.printed().matches("is connected to the core").count()).sum();
    assert_eq!(balancer.connections.load(SeqCst), admitted, "everything shares the link's connection");
    core.kill(status(core.broker(1), "a")["broker"].as_u64().unwrap() as usize);
    check(&core, &edge, 2);
    edge.kill(edge.leader("__tidemark_link"));
    check(&core, &edge, 3);

    core.run(&["edge", "revoke", "a"]).success();
    assert!(imports.iter().all(|address| greeted(*address).is_err()));
}

#[test]
fn one_command_starts_a_core_with_edges_on_this_machine() {
    let local = LocalCluster::new();
    for (arguments, values) in
        [(&["up", "--nodes", "1", "--edges", "2", "--json"][..], "x\n"), (&["up", "--json"], "x\nx\n")]
    {
        let printed = local.cluster(arguments).success();
        assert_eq!(local.run(&["edge", "list"]).success().matches("online").count(), 2);
        let second = parsed(printed.lines().last().unwrap());
        let kafka = second["kafka"].as_str().unwrap();
        without_broker(&["produce", "t", "x", "-b", kafka]).success();
        until("the record arrives", || local.run(&["consume", "edge-2.t"]).out == values);
        local.cluster(&["down"]).success();
        without_broker(&["topic", "list", "-b", kafka]).error();
    }
}

#[test]
fn an_edge_with_records_to_send_leaves_a_frozen_broker_before_the_timeout_of_its_link() {
    let core = ThreeBrokers::start_with(|_, options| with(options, &format!("--edge-listen {}", free_address())));
    let edge = join(core.broker(1), "a", "");
    produce(&edge, "t", "1");
    await_values(core.broker(1), "a.t", "1");
    let holder = status(core.broker(1), "a")["broker"].as_u64().unwrap() as usize;
    core.broker(holder).signal(rustix::process::Signal::STOP);
    produce(&edge, "t", "2");
    until("the edge has another link", || edge.printed().matches("is connected to the core").count() > 1);
    await_values(core.broker(holder % 3 + 1), "a.t", "1 2");
}
