//! `clusters.md`, and the brokers of `security.md`. Only the first brokers have the retention in their files.

use harness::{Process, free_address, free_ports, now_ms, wait::TIMEOUT};

use super::{super::setup::*, manual::Recipe};
use crate::{buckets::tiering::setup::lines, security::fixture::Workspace};

/// Starts three brokers with 300 year-old records in `orders`, and a fourth whose file says nothing.
fn grown(flags: &str) -> (ThreeBrokers, Broker) {
    let three = ThreeBrokers::start_with(|_, options| forever(eager(options)));
    cli(three.broker(1), &format!("topic create orders {flags}")).success();
    write_old(three.broker(three.leader("orders")), "orders", 0..300);
    let raft = free_address().to_string();
    let fourth = broker().member(4, &three.voters).argument("--raft").argument(&raft).start();
    await_brokers(&fourth, 4);
    (three, fourth)
}

fn await_brokers(broker: &Broker, count: usize) {
    until("the brokers are up", || cli(broker, "cluster status").out.matches("  up ").count() == count);
}

#[test]
fn a_new_broker_takes_the_place_of_another() {
    let (mut three, fourth) = grown("--replication-factor 3");
    let mut recipe = Recipe::of("clusters.md", "Change a cluster");
    for start in ["partition move", "cluster voters", "cluster drain"] {
        recipe.run(&fourth, start);
    }
    three.stop(3);
    recipe.run(&fourth, "cluster remove");
    cli(&fourth, "partition move orders --to 4").success();
    await_retention(&fourth, 4);
    assert_has(&fourth, "orders", 0..300);
}

#[test]
fn a_balance_gives_history_to_the_new_broker() {
    let (three, fourth) = grown("");
    let topics = Vec::from_iter((0..7).map(|number| format!("more-{number}")));
    for topic in &topics {
        cli(&fourth, &format!("topic create {topic}")).success();
        cli(&fourth, &format!("partition move {topic} --to 1")).success();
        write_old(three.broker(1), topic, 0..100);
    }
    Recipe::of("clusters.md", "Balance").run_rest(&fourth);
    assert!(topics.iter().any(|topic| three.partitions(topic)[0]["leader"] == 4));
    await_retention(&fourth, 4);
    assert_has(&fourth, "orders", 0..300);
    for topic in &topics {
        assert_has(&fourth, topic, 0..100);
    }
}

#[test]
fn a_single_broker_grows_and_is_lost() {
    let mut recipe = Recipe::of("clusters.md", "From one broker to a cluster, and back");
    with_orders(forever(broker()).data(recipe.workspace.path("d1")), "").terminate();
    let raft = free_address();
    recipe.fill_in("10.0.0.1:9093", raft);
    for placeholder in ["10.0.0.1:9092", "10.0.0.2:9092", "10.0.0.2:9093"] {
        recipe.fill_in(placeholder, free_address());
    }
    let mut first = recipe.server(forever(broker())).start();
    let second = recipe.server(broker()).start();
    let third = broker().member(3, &format!("1@{raft}")).argument("--raft").argument(&free_address().to_string());
    let third = third.start();
    await_brokers(&first, 3);
    recipe.run_rest(&first);
    first.terminate();
    await_retention(&second, 2);
    await_retention(&third, 3);
    assert_has(&second, "orders", 0..300);
}

#[test]
fn the_survivor_of_a_lost_majority_has_the_retention() {
    let mut three = ThreeBrokers::start_with(|id, options| if id == 1 { eager(options) } else { forever(options) });
    cli(three.broker(1), "topic create orders --replication-factor 3").success();
    write_old(three.broker(three.leader("orders")), "orders", 0..300);
    cli(three.broker(1), "partition move orders --to 1,2,3").success();
    cli(three.broker(1), "partition elect").success();
    write(three.broker(1), "recent", 0..1);
    cli(three.broker(1), "partition move recent --to 1").success();
    for id in [3, 2] {
        three.kill(id);
        std::fs::remove_dir_all(three.data(id)).unwrap();
    }
    three.kill(1);
    let mut recipe = Recipe::of("clusters.md", "After the loss of a majority");
    let mut recover = recipe.take("cluster recover");
    recover.extend(["--data".to_owned(), three.data(1).display().to_string()]);
    assert_eq!(recipe.attempt("", &recover).code, Some(2));
    recover.push("--yes".to_owned());
    recipe.attempt("", &recover).success();
    three.start_again(&[1, 2, 3]);
    recipe.run(three.broker(1), "cluster voters");
    await_retention(three.broker(1), 1);
    assert_has(three.broker(1), "orders", 0..300);
}

fn start_node(workspace: &Workspace, node: &serde_json::Value, lines: &str) -> Process {
    let file = node["config"].as_str().unwrap();
    workspace.write(file, &format!("{}log.retention.check.interval.ms=100\n{lines}", workspace.read(file)));
    Process::start(workspace.command(&format!("server --config {file}")))
}

fn write_old_over_tls(workspace: &Workspace, topic: &str, partitions: usize, count: usize) {
    let line = |number| {
        let record =
            serde_json::json!({"partition": number % partitions, "timestamp": now_ms() - YEAR_MS, "value": number});
        format!("{record}\n")
    };
    workspace.run_with_input(&format!("produce {topic} --json"), &String::from_iter((0..count).map(line))).success();
}

#[test]
fn a_fourth_broker_from_cert_node_keeps_the_history_of_the_others() {
    let mut workspace = Workspace::new();
    let nodes = format!("--node localhost --node 127.0.0.1 --node 127.0.0.1 --first-port {}", free_ports(30)[0]);
    let created = workspace.run(&format!("cert init certs {nodes} --json")).json();
    let start = |node| start_node(&workspace, node, "log.retention.ms=-1\n");
    let mut brokers = Vec::from_iter(created["nodes"].as_array().unwrap().iter().map(start));
    workspace.client_config = "certs/admin/client.properties";
    let await_brokers = |count| {
        until("the brokers are up", || workspace.run("cluster status").out.matches("  up ").count() == count);
    };
    await_brokers(3);
    workspace.run("topic create orders --partitions 8").success();
    write_old_over_tls(&workspace, "orders", 8, 800);

    let added = workspace.run("cert node certs 127.0.0.1 --json").json();
    brokers.push(start_node(&workspace, &added, ""));
    brokers[3].await_line(TIMEOUT, |line| line.starts_with("listening").then_some(())).unwrap();
    await_brokers(4);
    let mut recipe = Recipe::of("clusters.md", "Balance");
    for _ in 0..2 {
        workspace.run(&recipe.take("cluster balance").join(" ")).success();
    }
    until("nothing needs attention", || workspace.run("cluster status --check").code == Some(0));
    workspace.run("topic create witness --config retention.ms=1").success();
    workspace.run("partition move witness --to 4").success();
    for _ in 0..2 {
        write_old_over_tls(&workspace, "witness", 1, 1);
        until("a round of retention has run", || workspace.run("consume witness").out.is_empty());
    }
    let mut numbers: Vec<usize> = workspace.run("consume orders").success().lines().flat_map(str::parse).collect();
    numbers.sort_unstable();
    assert_eq!(String::from_iter(numbers.iter().map(|number| format!("{number}\n"))), lines(0..800));
}
