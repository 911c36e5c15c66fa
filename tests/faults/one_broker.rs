//! One broker: killed, stopped, started again in its place, while two kinds of client write and read.

use std::time::Duration;

use harness::{
    BrokerOptions,
    checker::{Anomaly, Kind, Replica, Verdict, compare_directories},
    copy_dir,
    rig::{Fault, Fleet, Network, Volume},
};

use super::run::{LONG_TIMEOUT, Run, SHORT_TIMEOUT};
use crate::program;

/// The size of a fillable disk, enough for the journal and a short run.
const VOLUME_BYTES: u64 = 320 << 20;

fn prepare(name: &'static str) -> Run {
    let broker = program::broker();
    // The id that a broker has if none is set.
    Run::prepare(name, Fleet::start(vec![broker]), None, vec![1], LONG_TIMEOUT)
}

/// No acknowledged record is lost, duplicated or reordered, and no phantom record is read.
#[test]
fn kills_and_stops_of_one_broker_show_no_anomaly() {
    let mut run = prepare("one-broker");
    let mix = [(Fault::AllKill, 2), (Fault::LeaderKill, 1), (Fault::ControllerKill, 1), (Fault::Stop, 1)];
    let faults = run.faults(&mix, 8, 1_000);
    let report = run.judge(Duration::from_secs(120), Verdict::Valid);
    assert!(faults >= 2 && report.faults.len() == faults, "{report}");
    assert!(report.acked > 1_000 && report.count(Kind::Ok) > report.count(Kind::Fail), "{report}");
}

/// A slow or full disk blocks producers, which continue on their own once it recovers.
#[test]
#[ignore = "needs root to mount and to trace"]
fn as_root_slow_and_full_disks_show_no_anomaly() {
    let volume = Volume::mount(VOLUME_BYTES);
    let broker = program::broker();
    let fleet = Fleet::start_over(vec![broker], vec![volume.path().join("data")]);
    let mut run = Run::prepare("disks", fleet, None, vec![1], LONG_TIMEOUT);
    run.cluster.volumes = vec![Some(volume)];
    let faults = run.faults(&[(Fault::FullDisk, 2), (Fault::SlowDisk, 1), (Fault::AllKill, 1)], 7, 1_000);
    let report = run.judge(Duration::from_secs(120), Verdict::Valid);
    assert!(faults >= 2 && report.faults.len() == faults, "{report}");
}

/// Disconnected clients time out without knowing whether their records were written.
#[test]
fn cuts_between_clients_and_the_broker_show_no_anomaly() {
    let network = Network::start();
    let front = network.front(0);
    let advertised = format!("PLAINTEXT://{}", front.address());
    let broker = program::broker().set("advertised.listeners", &advertised);
    let mut fleet = Fleet::start(vec![broker]);
    front.set_target(fleet.address(0));
    fleet.reach_at(0, front.address());
    let mut run = Run::prepare("cut-off", fleet, Some(network), vec![1], SHORT_TIMEOUT);
    let faults = run.faults(&[(Fault::Cut, 1), (Fault::CutOneWay, 2)], 9, 2_000);
    let report = run.judge(Duration::from_secs(120), Verdict::Valid);
    assert!(faults >= 2 && report.faults.len() == faults, "{report}");
    assert!(report.count(Kind::Info) > 0, "no client timed out: {report}");
}

/// Tests the rig itself: a broker that restarts from an old copy of its data must be reported as losing records.
#[test]
fn a_broker_that_goes_back_in_time_is_found() {
    let mut run = prepare("back-in-time");
    let workload = run.load();
    run.cluster.fleet.kill(0);
    let data = run.cluster.fleet.data(0).clone();
    let kept = tempfile::tempdir().unwrap();
    copy_dir(&data, &kept.path().join("data"));
    run.cluster.fleet.start_again(0);
    run.await_acks(500);
    workload.stop();
    run.cluster.fleet.wipe(0);
    copy_dir(&kept.path().join("data"), &data);
    run.cluster.fleet.start_again(0);
    let report = run.judge(Duration::from_secs(3), Verdict::Violated);
    for anomaly in [Anomaly::Unseen, Anomaly::Liveness] {
        assert!(report.found.contains_key(&anomaly), "{report}");
    }
}

/// Losing all unsynced data must not lose any acknowledged record.
#[test]
fn power_cuts_of_one_broker_show_no_anomaly() {
    let fleet = Fleet::start(vec![without_power()]);
    let mut run = Run::prepare("one-power", fleet, None, vec![1], LONG_TIMEOUT);
    run.cluster.loses_power = true;
    let faults = run.faults(&[(Fault::PowerCutAll, 1)], 8, 1_000);
    let report = run.judge(Duration::from_secs(120), Verdict::Valid);
    assert!(faults >= 2 && report.faults.len() == faults, "{report}");
}

/// A disk that loses what is not synced when its broker is killed.
fn without_power() -> BrokerOptions {
    program::broker().environment("TIDEMARK_TEST_DISK", "cut")
}

/// A run on a disk that starts skipping its syncs at some point.
fn lied_to(name: &'static str, lie: &str, acks: u64) {
    let home = tempfile::tempdir().unwrap();
    let lies = home.path().join("lies");
    let fleet = Fleet::start(vec![without_power().environment("TIDEMARK_TEST_LIES", &lies)]);
    let mut run = Run::prepare(name, fleet, None, vec![1], LONG_TIMEOUT);
    let workload = run.load();
    std::fs::write(&lies, lie).unwrap();
    run.await_acks(acks);
    workload.stop();
    run.cluster.fleet.kill(0);
    std::fs::remove_file(&lies).unwrap();
    run.cluster.fleet.start_again(0);
    let report = run.judge(Duration::from_secs(3), Verdict::Violated);
    assert!(report.found.contains_key(&Anomaly::Unseen), "{report}");
}

/// Tests the rig itself: without file syncs, it must detect lost records.
#[test]
fn skipped_data_syncs_are_detected() {
    lied_to("lies-bytes", "bytes", 500);
}

/// Without directory syncs, the rig must detect the loss of journal files.
#[test]
fn skipped_directory_syncs_are_detected() {
    lied_to("lies-names", "names", 8_000);
}

/// The comparison reads real segments: two copies agree, and an extra or missing record is found.
#[test]
fn replicas_are_compared_as_they_lie_on_disk() {
    let mut run = prepare("replicas");
    let workload = run.load();
    workload.stop();
    let highest = run.recorder.highest("replicas-0-0").expect("records in the first partition");
    run.cluster.fleet.terminate(0);
    let other = tempfile::tempdir().unwrap();
    copy_dir(run.cluster.fleet.data(0), other.path());
    let replicas = [("1", run.cluster.fleet.data(0).as_path()), ("2", other.path())];
    let replicas = replicas.map(|(name, data)| Replica { name: name.to_owned(), data: data.to_path_buf() });
    let compared = || compare_directories(&replicas, "replicas-0", 0, highest + 1);
    assert_eq!(compared(), Ok(vec![]));
    // The last batch goes.
    let log = other.path().join("replicas-0-0").join(format!("{:020}.log", 0));
    let bytes = std::fs::read(&log).unwrap();
    let mut ends = vec![0];
    while let Some(head) = bytes.get(ends[ends.len() - 1]..).filter(|rest| !rest.is_empty()) {
        let size = tidemark_record::BatchHeader::parse(head).unwrap().size_in_bytes();
        ends.push(ends[ends.len() - 1] + size);
    }
    std::fs::write(&log, &bytes[..ends[ends.len() - 2]]).unwrap();
    let found = compared().unwrap();
    assert!(found.len() == 1 && found[0].replica == "2" && found[0].found.is_none(), "{found:?}");
}
