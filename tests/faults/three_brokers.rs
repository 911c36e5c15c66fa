//! Faults on three brokers with replication factor 3: kills, power cuts, pauses, network partitions, lost, full and
//! slow disks, clock jumps and reassignments. Common faults have their own tests, and one test mixes them all.

use std::time::Duration;

use harness::{
    checker::{Kind, Report, Verdict},
    free_address,
    rig::{Fault, Fleet, Network, Volume, WALL_CLOCK, WHOLE_WITHIN, WallClock},
    voters,
};

use super::run::{LONG_TIMEOUT, Run, number_from};
use crate::program;

const BROKERS: i32 = 3;

/// The size of a fillable disk, enough for the journal and a long run. All of it is allocated only during the fault.
const VOLUME_BYTES: u64 = 768 << 20;
/// The broker that is added and removed.
const EXTRA_BROKER: i32 = BROKERS + 1;

/// Whether `kill -9` loses unsynced data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Power {
    Stays,
    Leaves,
}

/// Reads `FAULTS_DISK`.
fn power() -> Power {
    if std::env::var_os("FAULTS_DISK").is_some_and(|disk| disk == "cut") { Power::Leaves } else { Power::Stays }
}

/// Starts brokers that connect through proxies, each with its own disk and clock.
fn prepare(name: &'static str, power: Power, mix: &[(Fault, u64)]) -> Run {
    let network = Network::start();
    let home = tempfile::tempdir().unwrap();
    let fronts: Vec<_> = (0..BROKERS).map(|node| network.front(node as usize)).collect();
    let voters = voters(fronts.iter().map(|front| front.address()));
    let clock_of = |id: i32| home.path().join(format!("clock-{id}"));
    let broker = |id: i32| {
        let raft = free_address();
        if let Some(front) = fronts.get(id as usize - 1) {
            front.set_target(raft);
        }
        let broker = program::broker()
            .member(id as usize, &voters)
            .argument("--raft")
            .argument(&raft.to_string())
            .set("group.initial.rebalance.delay.ms", "0")
            .environment(WALL_CLOCK, clock_of(id));
        if power == Power::Leaves { broker.environment("TIDEMARK_TEST_DISK", "cut") } else { broker }
    };
    let ids = 1..=EXTRA_BROKER;
    let fills = mix.iter().any(|(fault, _)| *fault == Fault::FullDisk);
    let volumes: Vec<_> = ids.clone().map(|_| fills.then(|| Volume::mount(VOLUME_BYTES))).collect();
    let data = |(id, volume): (i32, &Option<Volume>)| match volume {
        Some(volume) => volume.path().join("data"),
        None => home.path().join(id.to_string()),
    };
    let mut data: Vec<_> = ids.clone().zip(&volumes).map(data).collect();
    let clocks = ids.map(|id| WallClock::right(&clock_of(id))).collect();
    let extra_broker = data.pop().map(|data| (EXTRA_BROKER, broker(EXTRA_BROKER), data));
    let fleet = Fleet::start_over((1..=BROKERS).map(broker).collect(), data);
    let mut run = Run::prepare(name, fleet, Some(network), (1..=BROKERS).collect(), LONG_TIMEOUT);
    run.cluster.await_recovery(WHOLE_WITHIN);
    (run.cluster.volumes, run.cluster.clocks) = (volumes, clocks);
    (run.cluster.extra_broker, run.cluster.loses_power) = (extra_broker, power == Power::Leaves);
    run.home = Some(home);
    run
}

/// Runs a load with faults of the given timing and checks the history.
fn story(name: &'static str, mix: &[(Fault, u64)], seconds: u64, (calm_ms, lasts_ms_max): (u64, u64)) -> Report {
    judged(prepare(name, power(), mix), mix, seconds, (calm_ms, lasts_ms_max))
}

fn judged(mut run: Run, mix: &[(Fault, u64)], seconds: u64, (calm_ms, lasts_ms_max): (u64, u64)) -> Report {
    let faults = run.long_faults(mix, seconds, calm_ms, lasts_ms_max);
    let report = run.judge(Duration::from_secs(120), Verdict::Valid);
    assert!(faults >= 1 && report.faults.len() == faults, "{report}");
    assert!(report.acked > 1_000 && report.count(Kind::Ok) > report.count(Kind::Fail), "{report}");
    report
}

/// Writers continue while the leader is dead.
#[test]
#[ignore = "each is a minute, and all are in the mix: `just faults 20 1 /tmp three_brokers`"]
fn kills_of_leaders_show_no_anomaly() {
    story("leader-kill", &[(Fault::LeaderKill, 1)], 20, (5_000, 3_000));
}

#[test]
#[ignore = "each is a minute, and all are in the mix: `just faults 20 1 /tmp three_brokers`"]
fn kills_of_followers_show_no_anomaly() {
    story("follower-kill", &[(Fault::FollowerKill, 1)], 15, (4_000, 3_000));
}

#[test]
#[ignore = "each is a minute, and all are in the mix: `just faults 20 1 /tmp three_brokers`"]
fn kills_of_the_controller_show_no_anomaly() {
    story("controller-kill", &[(Fault::ControllerKill, 1)], 20, (5_000, 3_000));
}

#[test]
#[ignore = "each is a minute, and all are in the mix: `just faults 20 1 /tmp three_brokers`"]
fn kills_of_all_show_no_anomaly() {
    story("all-kill", &[(Fault::AllKill, 1)], 20, (5_000, 1_000));
}

#[test]
#[ignore = "each is a minute, and all are in the mix: `just faults 20 1 /tmp three_brokers`"]
fn stops_show_no_anomaly() {
    story("stop", &[(Fault::Stop, 1)], 40, (5_000, 20_000));
}

#[test]
#[ignore = "each is a minute, and all are in the mix: `just faults 20 1 /tmp three_brokers`"]
fn cuts_show_no_anomaly() {
    story("cut", &[(Fault::Cut, 1), (Fault::CutOneWay, 1)], 30, (5_000, 6_000));
}

#[test]
#[ignore = "each is a minute, and all are in the mix: `just faults 20 1 /tmp three_brokers`"]
fn wiped_brokers_are_refilled() {
    story("wipe", &[(Fault::Wipe, 1)], 25, (5_000, 1_000));
}

/// Transactions survive kills of leaders and coordinators. Each is atomic, every record is consumed once, and no group
/// offset goes backwards.
#[test]
fn transactions_show_no_anomaly() {
    let mut run = prepare("transactions", power(), &[]);
    let committed = number_from("FAULTS_TRANSACTIONS", 100);
    let mix = [(Fault::LeaderKill, 3), (Fault::ControllerKill, 1)];
    let faults = run.faults_amid_transactions(&mix, 8, 4_000, committed);
    let report = run.judge(Duration::from_secs(120), Verdict::Valid);
    assert!(faults >= 1 && report.faults.len() == faults, "{report}");
    assert!(report.committed as u64 >= committed, "{report}");
}

/// Losing the unsynced data of one or all brokers must not lose any acknowledged record.
#[test]
fn power_cuts_show_no_anomaly() {
    let mix = [(Fault::PowerCut, 2), (Fault::PowerCutAll, 2), (Fault::BadOrder, 1)];
    judged(prepare("power", Power::Leaves, &mix), &mix, 10, (3_000, 2_000));
}

#[test]
#[ignore = "needs root to mount and to trace"]
fn as_root_disks_and_clocks_show_no_anomaly() {
    story("machine", &[(Fault::ClockJump, 3), (Fault::FullDisk, 1), (Fault::SlowDisk, 1)], 15, (3_000, 3_000));
}

/// Replicas are reassigned, and a broker is killed during about half of the changes.
#[test]
fn changes_of_membership_show_no_anomaly() {
    let mix = [(Fault::Move, 1), (Fault::Factor, 1), (Fault::Newcomer, 2), (Fault::Drain, 1)];
    story("membership", &mix, 12, (3_000, 2_000));
}

/// Mixes all faults, and with `FAULTS_AS_ROOT` also full and slow disks. With `FAULTS_DISK=cut`, every kill is a power cut.
#[test]
fn a_mix_shows_no_anomaly() {
    let mut mix = vec![
        (Fault::LeaderKill, 4),
        (Fault::FollowerKill, 1),
        (Fault::ControllerKill, 2),
        (Fault::AllKill, 1),
        (Fault::Stop, 2),
        (Fault::Cut, 2),
        (Fault::CutOneWay, 2),
        (Fault::Wipe, 1),
        (Fault::BadOrder, 1),
        (Fault::ClockJump, 2),
        (Fault::Move, 2),
        (Fault::Factor, 1),
        (Fault::Newcomer, 2),
        (Fault::Drain, 1),
    ];
    if std::env::var_os("FAULTS_AS_ROOT").is_some() {
        mix.extend([(Fault::FullDisk, 1), (Fault::SlowDisk, 1)]);
    }
    if power() == Power::Leaves {
        mix.extend([(Fault::PowerCut, 4), (Fault::PowerCutAll, 3)]);
    }
    // A broker that stops for longer than its session comes back fenced: only a run of minutes has time for that.
    let lasts_ms_max = if number_from("FAULTS_SECONDS", 0) > 60 { 20_000 } else { 6_000 };
    story("mix", &mix, 20, (3_000, lasts_ms_max));
}
