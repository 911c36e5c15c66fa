//! The check in the core knows what each site knows.

use tidemark_client::wire::health::Loss;

use super::setup::*;
use crate::{
    mqtt::setup as mqtt,
    queues::worker::{self, receive, settle},
};

#[test]
fn a_loss_in_either_direction_is_a_problem_on_both_sides_until_the_core_acknowledges_it() {
    let mut core = core("").http().start();
    let mut edge = join(&core, "a", "");
    produce(&edge, "t", "0");
    produce(&core, "to.a.jobs", "0");
    await_values(&core, "a.t", "0");
    await_values(&edge, "jobs", "0");
    for round in 1..=2 {
        core.terminate();
        produce(&edge, "t", "x x x");
        expire(&edge, "t", 1 + 3 * round);
        edge.terminate();
        core = core.restart();
        produce(&core, "to.a.jobs", "x");
        expire(&core, "to.a.jobs", 1 + round);
        edge = edge.restart();
        for side in [&edge, &core] {
            await_problem(side, &format!("a.t lacks {} offsets", 3 * round));
            await_problem(side, &format!("jobs lacks {round} offsets"));
        }
        await_output(&core, "edge list", "a.t lacks");
        until("the metrics have both", || core.metrics().contains(&format!("tidemark_lost_records {}\n", 4 * round)));
        core = core.restart();
        follow_advice(&core, &await_problem(&core, "a.t lacks"), "cluster acknowledge", "");
        assert_eq!(cli(&core, "cluster acknowledge --edge a").success().lines().count(), 1);
        [&core, &edge].into_iter().for_each(await_health);
    }
    cli(&core, "cluster acknowledge 00000000").fails_with("there is no loss");
}

#[test]
fn records_that_a_site_has_had_or_that_are_older_than_the_site_are_no_loss() {
    let core = core("").start();
    produce(&core, "to.all.prices", "1 2");
    expire(&core, "to.all.prices", 1);
    let mut old = join(&core, "a", "");
    produce(&core, "to.a.jobs", "1 2");
    await_values(&old, "jobs", "1 2");
    await_output(&old, "consume to.all.prices --allow-missed", "2");
    await_health(&old);
    old.terminate();
    expire(&core, "to.a.jobs", 1);
    let new = successor(&core, old).start();
    for topic in ["jobs", "to.all.prices"] {
        await_output(&new, &format!("consume {topic} --allow-missed"), "2");
    }
    await_health(&new);
}

#[test]
fn the_problems_of_an_edge_reach_the_core_through_a_regional_site() {
    let top = core("").http().start();
    let region = core(&format!("--join {}", invite(&top, "r"))).start();
    let edge = join(&region, "a", "");
    produce(&edge, "t", "1");
    cli(&edge, "route add hot --from t --to u").success();
    await_values(&top, "r.a.u --read-committed", "1");
    await_health(&top);
    cli(&edge, "topic delete u").success();
    for side in [&edge, &region, &top] {
        assert_eq!(await_problem(side, "the route hot is not copying").lines().count(), 1);
    }
    until("the metric shows it", || top.metrics().contains("tidemark_problems{kind=\"edge\"} 1"));
    cli(&edge, "route remove hot").success();
    await_health(&top);
}

#[test]
fn a_revoked_edge_and_a_missing_port_for_edges_show_at_once() {
    let mut core = core("").start();
    let (edge, _other) = (join(&core, "a", ""), join(&core, "b", ""));
    produce(&edge, "t", "1");
    await_output(&core, "mirror status", "mirroring");
    cli(&core, "edge revoke a").success();
    assert_eq!(cli(&core, "mirror status a.t --json").json()["reason"], "its edge was revoked");
    core.terminate();
    await_problem(&site("").data(core.data()).start(), "restart it with --edge-listen");
}

#[test]
fn a_queue_reports_that_it_is_stuck_and_what_it_has_lost() {
    let broker = worker::start(3);
    cli(&broker, "queue set q --dead-letters dlq.t").success();
    cli(&broker, "topic delete dlq.t").success();
    settle(&broker, "reject", &receive(&broker, 1));
    await_problem(&broker, "the queue \"q\" cannot write its dead letters");
    cli(&broker, "queue set q --dead-letters dlq.t").success();
    await_problem(&broker, "the queue \"q\" has written dead letters");
    cli(&broker, "queue purge q --dead --yes").success();
    await_health(&broker);
    expire(&broker, "t", 3);
    await_problem(&broker, "2 offsets of t-0 have left the log");
    acknowledge(&broker);
}

#[test]
fn a_source_that_is_deleted_during_an_outage_is_a_loss_and_one_that_was_copied_is_none() {
    let mut core = core("").start();
    let edge = join(&core, "a", "");
    for topic in ["complete", "behind"] {
        produce(&edge, topic, "1");
        await_values(&core, &format!("a.{topic}"), "1");
    }
    cli(&edge, "topic delete complete").success();
    await_output(&core, "mirror status a.complete", "does not exist");
    core.terminate();
    produce(&edge, "behind", "2 3");
    await_problem(&edge, "not connected");
    cli(&edge, &format!("{CHECK} --ignore edge-offline")).success();
    until("the mirror has seen the records", || cli(&edge, "edge status --json").json()["health"]["lag_up"] == 2);
    cli(&edge, "topic delete behind").success();
    let core = core.restart();
    assert!(!await_problem(&core, "at least 2 offsets were not copied").contains("a.complete"));
    acknowledge(&core);
}

#[test]
fn the_last_topic_for_a_stopped_edge_is_deleted_with_a_loss() {
    let core = core("").start();
    let mut edge = join(&core, "a", "");
    produce(&core, "to.a.t", "1");
    await_output(&edge, "consume __mirror_state", "\"to.a.t\"");
    edge.terminate();
    produce(&core, "to.a.t", "2");
    cli(&core, "topic delete to.a.t").success();
    let _edge = edge.restart();
    await_problem(&core, "no longer has topic to.a.t");
}

#[test]
fn records_that_the_core_deletes_on_arrival_are_a_loss() {
    let core = core("").start();
    let edge = join(&core, "a", "--set log.retention.ms=-1");
    cli(&edge, "topic create t").success();
    crate::mirror::data_loss::put(&edge, "t", "key", "old");
    await_output(&core, "cluster losses", "its retention was too short");
    await_output(&core, "mirror status", "as soon as they arrive");
    await_problem(&core, "expired-records");

    cli(&core, "topic config set a.t retention.ms=-1").success();
    until("the broker's warning ends", || !cli(&core, CHECK).out.contains("expired-records"));
    until("the mirror's warning ends", || !cli(&core, "mirror status").success().contains("retention.ms"));
    // Only an operator can tell whether the change came in time.
    await_problem(&core, "a.t may lack records");
}

#[test]
fn old_records_behind_a_new_one_are_reported_for_every_topic() {
    let mut core = core("").start();
    let edge = join(&core, "a", "--set log.retention.ms=-1");
    core.terminate();
    for topic in ["t", "u"] {
        produce(&edge, topic, "new");
        crate::mirror::data_loss::put(&edge, topic, "key", "old");
    }
    let core = core.restart();
    for text in ["a.t may lack records", "a.u may lack records", "2 topics have this problem"] {
        await_problem(&core, text);
    }
}

#[test]
fn a_retention_that_was_raised_before_old_records_arrive_causes_no_loss() {
    let core = core("").start();
    let edge = join(&core, "a", "--set log.retention.ms=-1");
    for topic in ["raised", "usual"] {
        produce(&edge, topic, "new");
        await_values(&core, &format!("a.{topic}"), "new");
    }
    cli(&core, "topic config set a.raised retention.ms=-1").success();
    crate::mirror::data_loss::put(&edge, "raised", "key", "old");
    await_values(&core, "a.raised", "new old");
    crate::mirror::data_loss::put(&edge, "usual", "key", "old");
    await_output(&core, "cluster losses", "a.usual");
    let losses = cli(&core, "cluster losses").out;
    assert!(!losses.contains("a.raised"), "{losses}");
}

#[test]
fn deleted_commands_messages_and_registries_are_losses() {
    let (broker, _) = crate::devices::setup::acme();
    mqtt::resume(&broker, "session").subscribed("m", 1).disconnect();
    mqtt::resume(&broker, "other").subscribed("m", 1).disconnect();
    mqtt::resume(&broker, "careless").subscribed("m", 0).disconnect();
    mqtt::client(&broker).publish("m", "1");
    cli(&broker, "device command acme pump stop --ttl 1h").success();
    ["mqtt", "hono.command.acme"].into_iter().for_each(|topic| expire(&broker, topic, 1));
    let broker = broker.restart();
    let catch_up = |name| {
        let mut session = mqtt::resume(&broker, name);
        mqtt::client(&broker).publish("m", "2");
        session.gets("2");
    };
    catch_up("careless");
    assert!(!await_problem(&broker, "1 commands were deleted from hono.command.acme").contains("MQTT"));
    catch_up("session");
    await_problem(&broker, "may have missed messages, such as the client \"session\"");
    acknowledge(&broker);
    catch_up("other");
    cli(&broker, CHECK).success();
    cli(&broker, "topic delete __tidemark_devices").success();
    await_problem(&broker, "with it tenants and devices");
}

#[test]
fn more_losses_than_the_core_keeps_for_an_edge_can_all_be_acknowledged() {
    let core = core("").start();
    let edge = join(&core, "a", "");
    let losses = Vec::from_iter((0..600).map(|number| Loss::new(number.to_string(), "lost".into())));
    let record = || harness::block_on(async { edge.client().await.admin().record_losses(&losses).await.unwrap() });
    record();
    until("the edge has all acknowledgements", || {
        cli(&core, "cluster acknowledge --all");
        cli(&edge, CHECK).code == Some(0)
    });
    assert_eq!(record().iter().filter(|loss| loss.is_acknowledged).count(), 600);
}
