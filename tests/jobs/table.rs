//! The test of all jobs that `docs/internals/jobs.md` lists.

use std::collections::BTreeSet;

use harness::{Broker, block_on, eventually, until, wait::TIMEOUT};
use tidemark_client::admin::OffsetSpec;

use super::{
    damage::produce_undecodable,
    sites::{Sites, count},
};
use crate::{
    edge::sites::await_output,
    fleet::setup::{acknowledge, await_health, expire},
    mqtt::setup::{client, metric},
    program::cli,
};

/// While one of these fails, the jobs that it holds do not run.
const HOLDERS: [&str; 2] = ["link", "mqtt-sites"];

#[derive(Debug, Clone, Copy)]
struct Job {
    name: &'static str,
    owner: &'static str,
    tells: &'static str,
}

/// A job that follows a topic of the region.
struct Follower {
    name: &'static str,
    topic: &'static str,
    /// The site and the topic from which its records come.
    source: (fn(&Sites) -> &Broker, &'static str),
    send: fn(&Broker, &str),
    /// Whether the job has handled the record with this value.
    has: fn(&Broker, &str) -> bool,
}

fn has_message(region: &Broker, value: &str) -> bool {
    cli(region, "consume mqtt").out.contains(value)
}

const FOLLOWERS: [Follower; 4] = [
    Follower {
        name: "devices-commands",
        topic: "hono.command.local",
        source: (|sites| sites.region.broker(1), "hono.command.local"),
        send: |site, value| drop(cli(site, &format!("device command local pump {value} --ttl 1h")).success()),
        has: |region, value| {
            metric(region, "devices_commands_waiting") == if value.ends_with("damage") { 2 } else { 4 }
        },
    },
    Follower {
        name: "devices-responses",
        topic: "plant.hono.command_response.acme",
        source: (|sites| &sites.edge, "hono.command_response.acme"),
        send: |site, value| {
            drop(cli(site, &format!("produce hono.command_response.acme {value} -H tenant_id=acme")).success())
        },
        has: |region, value| cli(region, "consume hono.command_response.acme").out.contains(value),
    },
    Follower {
        name: "mqtt-from-edges",
        topic: "plant.mqtt",
        source: (|sites| &sites.edge, "mqtt"),
        send: |site, value| client(site).publish("up", value),
        has: has_message,
    },
    Follower {
        name: "mqtt-from-core",
        topic: "mqtt-from-core",
        source: (|sites| &sites.top, "to.region.mqtt-from-core"),
        send: |site, value| client(site).publish("region/down", value),
        has: has_message,
    },
];

fn documented() -> Vec<Job> {
    let rows = include_str!("../../docs/internals/jobs.md").lines().filter_map(|line| line.strip_prefix("| `"));
    let job = |row: &'static str| {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches(['`', ' '])).collect();
        Job { name: cells[0], owner: cells[2], tells: cells[3] }
    };
    rows.map(job).collect()
}

fn failure(job: &str) -> String {
    format!("a test has made {job} fail")
}

/// Waits until each job runs on as many brokers as the table says.
fn await_owners(sites: &Sites, jobs: &[Job]) {
    for job in jobs {
        until(&format!("{job:?} has its owners"), || {
            let metrics = sites.metrics();
            let owners = metrics.iter().filter(|page| count(page, "jobs_running", job.name) > 0).count();
            owners
                == [("each", metrics.len()), ("one", 1), ("once", 0)]
                    .iter()
                    .find(|(word, _)| *word == job.owner)
                    .unwrap()
                    .1
        });
    }
}

fn fail_and_recover(sites: &Sites, jobs: &[Job]) {
    let before: Vec<_> = jobs.iter().map(|job| sites.failures(job.name)).collect();
    sites.fail(jobs.iter().map(|job| job.name));
    let check = || cli(sites.region.broker(1), "cluster status --check");
    let is_logged = |job: &Job| sites.region.all_running().any(|broker| broker.printed().contains(&failure(job.name)));
    for (job, before) in jobs.iter().zip(before) {
        until(&format!("the failures of {job:?} are counted"), || sites.failures(job.name) > before);
        until(&format!("{job:?} is logged"), || job.tells == "nobody" || is_logged(job));
    }
    let told = eventually("the check has all jobs", TIMEOUT, || {
        let told = check();
        jobs.iter().all(|job| job.tells != "check" || told.out.contains(&failure(job.name))).then_some(told)
    });
    assert_eq!(told.code, Some(1));
    for job in jobs {
        assert_eq!(told.out.contains(&failure(job.name)), job.tells == "check", "{job:?}");
        assert_eq!(is_logged(job), job.tells != "nobody", "{job:?}");
    }
    sites.fail([]);
}

/// Each job stands still while `harm` gets its follower, so that it meets the harm and the next record in one fetch.
fn harm_followers(sites: &Sites, kind: &str, harm: impl Fn(&Follower)) {
    let region = sites.region.broker(1);
    until("the earlier losses are acknowledged", || {
        cli(region, "cluster acknowledge --all");
        let losses = cli(region, "cluster losses").out;
        FOLLOWERS.iter().all(|one| !losses.contains(one.topic))
    });
    let before = FOLLOWERS.map(|one| sites.failures(one.name));
    sites.fail(FOLLOWERS.map(|one| one.name));
    for (one, before) in FOLLOWERS.iter().zip(before) {
        until(&format!("{} stands still", one.name), || sites.failures(one.name) > before + 3);
    }
    for one in &FOLLOWERS {
        // A fetch that was on its way may still get this record.
        send(sites, one, &format!("{}-before", one.name));
        harm(one);
        send(sites, one, &format!("{}-after-{kind}", one.name));
    }
    sites.fail([]);
    for one in &FOLLOWERS {
        let value = format!("{}-after-{kind}", one.name);
        until(&format!("{value} has arrived"), || (one.has)(region, &value));
        await_output(region, "cluster losses", &format!(" {}", one.topic));
    }
}

fn end(site: &Broker, topic: &str) -> Option<i64> {
    block_on(async { site.client().await.list_offset(topic, 0, OffsetSpec::Latest).await.ok()?.offset })
}

/// Returns when the region has the record.
fn send(sites: &Sites, Follower { source: (site, source), send, topic, .. }: &Follower, value: &str) {
    let before = end(site(sites), source).unwrap_or(0);
    send(site(sites), value);
    until(&format!("{topic} has {value}"), || end(sites.region.broker(1), topic) > Some(before));
}

fn write_undecodable(sites: &Sites, Follower { source: (site, topic), .. }: &Follower) {
    let leader =
        if *topic == FOLLOWERS[0].topic { sites.region.broker(sites.region.leader(topic)) } else { site(sites) };
    produce_undecodable(leader, topic, 1);
}

#[test]
fn every_job_survives_a_failure_a_new_owner_a_damaged_batch_and_a_gap() {
    let jobs = documented();
    let mut sites = Sites::start();
    await_owners(&sites, &jobs);
    let pages = sites.metrics().concat();
    let series = pages.lines().filter_map(|line| line.strip_prefix("tidemark_jobs_running{name=\"")?.split('"').next());
    assert_eq!(series.collect::<BTreeSet<_>>(), jobs.iter().map(|job| job.name).collect());

    harm_followers(&sites, "damage", |one| write_undecodable(&sites, one));
    harm_followers(&sites, "gap", |one| {
        send(&sites, one, "deleted");
        expire(sites.region.broker(1), one.topic, -1);
    });

    let lasting = jobs.iter().filter(|job| job.owner != "once");
    let (holders, others): (Vec<Job>, Vec<Job>) = lasting.partition(|job| HOLDERS.contains(&job.name));
    fail_and_recover(&sites, &others);
    fail_and_recover(&sites, &holders);

    acknowledge(sites.region.broker(1));

    for id in 1..=3 {
        sites.region.kill(id);
        await_owners(&sites, &jobs);
        sites.region.start_again(&[id]);
        // The cluster cannot lose the next broker before this one has caught up.
        await_health(sites.region.broker(id));
    }
    await_owners(&sites, &jobs);
}
