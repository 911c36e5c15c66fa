//! The check in the core knows what each site knows.

use super::setup::*;
use crate::queues::worker::{self, receive, settle};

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
    await_health(&broker);
    expire(&broker, "t", 3);
    await_problem(&broker, "2 offsets of t-0 have left the log");
    acknowledge(&broker);
}
