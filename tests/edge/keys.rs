//! Renewals, wrong clocks, and a power cut at each step of enrolment and renewal.

use std::{
    sync::atomic::Ordering::SeqCst,
    time::{Duration, Instant},
};

use harness::{
    Broker, copy_dir, free_address, now_ms,
    rig::{WALL_CLOCK, WallClock},
    until,
};

use super::{middlebox::Balancer, sites::*};
use crate::program::cli;

const DAY_MS: i64 = 86_400_000;

/// Waits until an edge is online with a key that is newer than `since_ms`, and returns when that was first used.
fn await_new_key(core: &Broker, since_ms: i64) -> i64 {
    let since = || {
        Some(status(core, "a")).filter(|edge| edge["renewal_pending"] == false && edge["state"] == "online")?["key_since_ms"].as_i64()
    };
    harness::eventually("a new key is in use", harness::wait::TIMEOUT, || since().filter(|ms| *ms > since_ms))
}

fn number_of_keys(core: &Broker) -> usize {
    let rows = cli(core, "consume __tidemark_edges").success();
    crate::program::parsed(rows.lines().rfind(|row| row.contains("renewed_ms")).unwrap())["keys"]
        .as_array()
        .unwrap()
        .len()
}

#[test]
fn a_power_cut_after_any_message_of_an_enrolment_or_a_renewal_locks_nobody_out() {
    let (home, port) = (tempfile::tempdir().unwrap(), free_address());
    let way = Balancer::start(vec![port]);
    let cut = |flags: &str| site(flags).environment("TIDEMARK_TEST_DISK", "cut");
    let mut core = cut(&format!("--edge-listen {port} --edge-advertise {}", way.address)).start();
    for pieces in 0..8 {
        let data = home.path().join(pieces.to_string());
        let cut_power = |mut edge: Broker, mut core: Broker| {
            // The exchange may have fewer pieces.
            let begun = Instant::now();
            until("a piece is lost", || way.pieces.load(SeqCst) < 0 || begun.elapsed() > Duration::from_secs(3));
            edge.kill();
            core.kill();
            way.pieces.store(i64::MAX, SeqCst);
            (core.restart(), cut("").data(&data).start())
        };
        let (token, before_ms) = (invite(&core, "a --replace"), now_ms());
        way.pieces.store(pieces, SeqCst);
        let (again, edge) = cut_power(cut(&format!("--join {token}")).data(&data).start(), core);
        let since_ms = await_new_key(&again, before_ms - 1);
        until("the mirror has begun", || edge.printed().contains("mirror has begun"));

        way.pieces.store(pieces, SeqCst);
        cli(&again, "edge rotate a").success();
        if pieces % 2 == 1 {
            cli(&again, "edge rotate").success();
        }
        let (again, edge) = cut_power(edge, again);
        await_new_key(&again, since_ms);
        produce(&edge, &format!("t{pieces}"), "1");
        await_values(&again, &format!("a.t{pieces}"), "1");
        core = again;
    }
}

#[test]
fn keys_renew_themselves_after_years_offline_and_with_any_clock() {
    let home = tempfile::tempdir().unwrap();
    let [core_file, edge_file] = ["core", "edge"].map(|name| home.path().join(name));
    let (core_clock, edge_clock) = (WallClock::right(&core_file), WallClock::right(&edge_file));
    let mut core = core("--set log.retention.ms=-1").http().environment(WALL_CLOCK, core_file).start();
    edge_clock.jump(60_000 - now_ms());
    let mut edge = site(&format!("--join {}", invite(&core, "a"))).environment(WALL_CLOCK, edge_file).start();
    let first_ms = await_new_key(&core, 0);
    await_output(&core, "edge list", "s behind");
    edge_clock.jump(3650 * DAY_MS);
    await_output(&core, "edge list", "s ahead");
    assert!(core.metrics().contains("tidemark_edge_clock_skew_seconds{edge=\"a\"} 3153"));
    core_clock.jump(31 * DAY_MS);
    let second_ms = await_new_key(&core, first_ms);

    edge.kill();
    for years in [1, 2] {
        core_clock.jump(years * 400 * DAY_MS);
        core = core.restart();
        await_state(&core, "a", "offline");
    }
    assert_eq!(number_of_keys(&core), 3);
    let edge = edge.restart();
    await_new_key(&core, second_ms);
    produce(&edge, "t", "1");
    await_values(&core, "a.t", "1");
    let core = core.restart();
    await_state(&core, "a", "online");
    assert_eq!(number_of_keys(&core), 1);
}

#[test]
fn a_core_from_a_backup_still_admits_an_edge_that_has_renewed_its_key() {
    let (home, options) = (tempfile::tempdir().unwrap(), core(""));
    let mut core = options.clone().start();
    let edge = join(&core, "a", "");
    produce(&edge, "t", "1");
    await_values(&core, "a.t", "1");
    core.terminate();
    copy_dir(core.data(), &home.path().join("backup"));
    let (core, before_ms) = (core.restart(), now_ms());
    cli(&core, "edge rotate a").success();
    await_new_key(&core, before_ms);
    produce(&edge, "t", "2");
    await_values(&core, "a.t", "1 2");
    drop(core);
    await_values(&options.data(home.path().join("backup")).start(), "a.t", "1 2");
}
