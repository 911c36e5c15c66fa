//! The cluster replaces a broker that stays away.

use harness::{free_address, until};
use serde_json::{Value, json};
use tidemark_client::admin::{ConfigChange, ConfigOp, ConfigResource};

use crate::{
    brokers::ThreeBrokers,
    edge::sites::await_output,
    fleet::setup::await_health,
    program::{broker, cli, tidemark_with},
};

const RATE: &str = "tidemark.repair.throttled.rate";

#[test]
fn the_repair_waits_for_room_and_for_a_pause_keeps_its_rate_and_prepares_for_the_next_loss() {
    let with_settings =
        |options: harness::BrokerOptions| options.set("tidemark.repair.after.ms", "1000").set(RATE, "1");
    let mut three = ThreeBrokers::start_with(|_, options| with_settings(options));
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    let record = "x".repeat(300_000) + "\n";
    tidemark_with(three.broker(1), &["produce", "t", "--compression", "none"], &record.repeat(8)).success();
    await_health(three.broker(1));
    three.kill(3);
    let first = three.broker(1);
    await_output(first, "cluster status --check", "no other broker has room for 1 of its replicas");

    assert!(cli(first, "cluster repair --pause 4h").success().starts_with("the repair is paused for 4 hours"));
    assert!(cli(first, "cluster repair --on").success().starts_with("the repair is paused"));
    let fourth = broker().member(4, &three.voters).set("tidemark.raft.listener", &free_address().to_string());
    let fourth = with_settings(fourth).start();
    let progress = || {
        let state: Value = serde_json::from_str(&cli(first, "cluster repair --json").success()).unwrap();
        let absent = &state["absent"][0];
        (json!([absent["replicas"], absent["moving"], absent["votes"]]), absent["absent_ms"].as_i64().unwrap())
    };
    let stays = |wanted: Value| {
        let since = progress().1;
        until("the job has had some turns", || progress().1 > since + 3000);
        assert_eq!(progress().0, wanted);
    };
    stays(json!([1, 0, true]));
    cli(first, "cluster repair --resume").success();
    await_output(first, "cluster status --check", "1 of its 1 remaining replicas are moving");
    stays(json!([1, 1, false]));

    let faster = [ConfigChange { name: RATE.to_owned(), op: ConfigOp::Set("100000000".to_owned()) }];
    harness::block_on(async {
        first.client().await.admin().alter_configs(&ConfigResource::Broker(None), &faster, false).await.unwrap()
    });
    await_output(first, "cluster status --check", "`tidemark cluster remove 3` forgets it");
    cli(first, "cluster remove 3").success();
    await_health(first);
    three.kill(2);
    assert_eq!(cli(&fourth, "consume t").success().matches(&record).count(), 8);
    cli(&fourth, "topic create later").success();
}

#[test]
fn the_repair_is_off_in_an_older_cluster_and_needs_its_upgrade() {
    let old = broker().at_level_0().start();
    assert!(cli(&old, "cluster repair --on").err.contains("cluster upgrade"));
    assert_eq!(cli(&old, "cluster repair").success(), "the repair is off\n");
    assert_eq!(cli(&old, "cluster repair --resume").code, Some(1));
}
