//! Three judges exchange their pings without a network.

use super::*;
use crate::liveness::{Impairment, Peer, Standing};

const LEASE: Duration = Duration::from_secs(1);
const IDS: [i32; 3] = [0, 1, 2];

struct Three {
    now: Instant,
    judges: [Judge; 3],
    /// The calls that get no response, from the first broker to the second.
    lost: Vec<[i32; 2]>,
    /// The same for full packets only.
    narrow: Vec<[i32; 2]>,
    fenced: BTreeSet<i32>,
    frozen: Vec<i32>,
    /// How late the next ticks of each broker are.
    held_up_ms: [u64; 3],
    disks_ms: [u64; 3],
    offsets: [i64; 3],
}

impl Three {
    fn new() -> Self {
        let now = Instant::now();
        let judges = IDS.map(|id| Judge::new(id, LEASE, now));
        let mut three = Self {
            now,
            judges,
            lost: Vec::new(),
            narrow: Vec::new(),
            fenced: BTreeSet::new(),
            frozen: Vec::new(),
            held_up_ms: [0; 3],
            disks_ms: [1; 3],
            offsets: [0; 3],
        };
        three.pass(2000);
        three
    }

    /// Returns every view that any of the brokers has had.
    fn pass(&mut self, ms: u64) -> Vec<View> {
        let mut views = Vec::new();
        let running: Vec<_> = IDS.into_iter().filter(|id| !self.frozen.contains(id)).collect();
        for _ in 0..ms / 250 {
            self.now += LEASE / 4;
            for &id in &running {
                let own = id as usize;
                let disk = Duration::from_millis(self.disks_ms[own]);
                let facts = Facts {
                    unfenced: &BTreeSet::from(IDS) - &self.fenced,
                    voters: IDS.into(),
                    disk,
                    metadata_offset: self.offsets[own],
                    ..Facts::default()
                };
                let now = self.now + Duration::from_millis(self.held_up_ms[own]);
                self.judges[own].tick(facts, now);
                views.push(self.view(id));

                for &to in running.iter().filter(|to| **to != id && !self.lost.contains(&[id, **to])) {
                    let ping = self.judges[own].ping(to);
                    if ping.is_padded && self.narrow.contains(&[id, to]) {
                        continue;
                    }
                    let response = self.judges[to as usize].answer(id, ping, self.now);
                    self.judges[own].take_response(to, response, self.now, self.now);
                }
                views.push(self.view(id));
            }
        }
        views
    }

    fn view(&mut self, id: i32) -> View {
        self.judges[id as usize].judge()
    }
}

fn finds_no_fault(view: &View) -> bool {
    !view.is_given_up && view.own == Standing::default() && view.peers_that(Peer::is_failing).next().is_none()
}

fn out_of_service(impairment: Impairment) -> Standing {
    Standing { impairment: Some(impairment), is_out_of_service: true }
}

#[test]
fn a_cut_link_gets_a_detour_that_outlasts_its_flapping() {
    let mut three = Three::new();
    for _ in 0..3 {
        three.lost = vec![[0, 1], [1, 0]];
        assert!(three.pass(1500).iter().all(finds_no_fault));
        three.lost.clear();
        three.pass(5000);
        assert_eq!([three.view(0).peer(1).route, three.view(1).peer(0).route], [Route::Via(2); 2]);
    }
    assert_eq!(three.view(0).problems(0), three.view(1).problems(1));
    three.pass(6000);
    assert_eq!(three.view(0).peer(1).route, Route::Direct);
}

#[test]
fn a_frozen_broker_is_lost_and_blames_nobody_when_it_wakes() {
    let mut three = Three::new();
    three.frozen = vec![0];
    assert!(three.pass(2500).iter().all(|view| view.peer(0).route.detour().is_none()));
    assert!(three.view(1).peer(0).is_lost);
    three.pass(60_000);
    three.frozen.clear();
    let ping = three.judges[0].ping(1);
    three.judges[1].answer(0, ping, three.now);
    assert_ne!(three.view(1).peer(0).silence, Some(Silence::OneWay), "its first ping is no sign of a firewall");
    let views = three.pass(1000);
    assert_eq!(IDS.map(|id| three.view(id).is_given_up), [true, false, false]);
    three.pass(3000);
    assert!(views.iter().all(|view| view.own == Standing::default() && view.peer(1).route == Route::Direct));
    assert!(IDS.iter().all(|id| finds_no_fault(&three.view(*id))));
}

#[test]
fn a_broker_that_returns_makes_no_other_feel_given_up() {
    let mut three = Three::new();
    three.lost = vec![[0, 1], [0, 2], [1, 0], [2, 0]];
    three.pass(5000);
    // The others find it again at different times, and so does it.
    for mended in [[1, 0], [0, 2], [2, 0], [0, 1]] {
        three.lost.retain(|link| *link != mended);
        three.pass(250);
    }
    for _ in 0..40 {
        three.pass(250);
        assert!(!three.view(1).is_given_up && !three.view(2).is_given_up);
    }
}

#[test]
fn a_broker_that_nobody_reaches_leaves_the_service() {
    let mut three = Three::new();
    three.lost = vec![[1, 0], [2, 0]];
    three.pass(4500);
    assert_eq!(three.view(0).own, out_of_service(Impairment::CutOff));
    assert_eq!(three.view(1).own, Standing::default());
    assert_eq!(three.view(1).peer(0).silence, Some(Silence::OneWay));
}

#[test]
fn a_disk_is_judged_against_the_others_and_is_trusted_again_slowly() {
    for disks_ms in [[3000, 2000, 1000], [3000, 3000, 1], [400, 1, 1]] {
        let mut three = Three { disks_ms, ..Three::new() };
        assert!(three.pass(20_000).iter().all(finds_no_fault), "{disks_ms:?}");
    }
    let mut three = Three { disks_ms: [3000, 1, 1], ..Three::new() };
    three.pass(3500);
    three.disks_ms[0] = 1;
    three.pass(4000);
    assert_eq!(three.view(0).own, out_of_service(Impairment::Disk));
    three.pass(2000);
    assert!(finds_no_fault(&three.view(0)));
}

#[test]
fn a_slow_broker_serves_again_when_the_majority_needs_it() {
    let mut three = Three { disks_ms: [3000, 1, 1], ..Three::new() };
    three.pass(5000);
    three.frozen = vec![1];
    three.pass(2000);
    assert_eq!(three.view(0).own, Standing::default());
}

#[test]
fn brokers_that_are_all_held_up_become_patient() {
    let mut three = Three::new();
    for round in 0..30 {
        three.frozen = vec![round % 3];
        let views = three.pass(2000);
        assert!(round < 8 || views.iter().all(finds_no_fault), "round {round}");
        three.frozen.clear();
        three.pass(500);
    }
}

#[test]
fn only_metadata_that_stands_still_is_an_impairment() {
    let mut three = Three { offsets: [0, 100, 100], ..Three::new() };
    for _ in 0..5 {
        three.offsets[0] += 1;
        assert!(three.pass(8000).iter().all(finds_no_fault));
    }
    three.pass(5000);
    assert_eq!(three.view(0).own, out_of_service(Impairment::Metadata));
}

#[test]
fn a_link_that_loses_some_or_only_full_packets_gets_a_detour() {
    let mut three = Three::new();
    for _ in 0..6 {
        three.lost = vec![[0, 1]];
        three.pass(250);
        three.lost.clear();
        three.pass(250);
    }
    assert_eq!(three.view(0).peer(1).route, Route::Via(2));
    let mut three = Three { narrow: vec![[0, 1]], ..Three::new() };
    three.pass(3000);
    assert!(
        three
            .pass(30_000)
            .iter()
            .filter(|view| !view.peers.contains_key(&0))
            .all(|view| view.peer(1).route == Route::Via(2))
    );
}

#[test]
fn a_single_stall_of_all_brokers_delays_no_later_failover() {
    let mut three = Three { frozen: IDS.into(), ..Three::new() };
    three.pass(4000);
    three.frozen.clear();
    assert!(three.pass(1000).iter().all(finds_no_fault));
    three.frozen = vec![0];
    three.pass(1500);
    assert_eq!(three.view(1).peer(0).route, Route::Silent);
}

#[test]
fn only_a_lasting_return_ends_an_absence() {
    let mut three = Three::new();
    let mut fail_after = |ms| {
        three.fenced.clear();
        three.pass(ms);
        assert_eq!(three.view(1).peer(0).absent_since, None);
        three.fenced.insert(0);
        three.pass(1000);
        three.view(1).peer(0).absent_since.unwrap()
    };
    let first = fail_after(1000);
    assert_eq!(fail_after(30_000), first);
    assert!(fail_after(61_000) > first);
}

fn has_detour(view: &View) -> bool {
    view.peers.values().any(|peer| peer.route.detour().is_some())
}

#[test]
fn a_restart_is_no_cut_link() {
    // One of the others may lose the broker a ping earlier, and find it a ping later.
    for (watcher, earlier_ms, later_ms) in [(1, 250, 250), (2, 250, 250), (2, 0, 250), (2, 250, 0)] {
        for down_ms in (500..3000).step_by(250) {
            let mut three = Three { lost: vec![[watcher, 0]], ..Three::new() };
            let mut views = three.pass(earlier_ms);
            three.frozen = vec![0];
            views.extend(three.pass(down_ms));
            three.frozen.clear();
            three.judges[0] = Judge::new(0, LEASE, three.now);
            views.extend(three.pass(later_ms));
            three.lost.clear();
            views.extend(three.pass(6000));
            assert!(!views.iter().any(has_detour), "{watcher}, {earlier_ms}, {down_ms}, {later_ms}");
        }
    }
}

#[test]
fn pings_that_were_late_while_another_broker_missed_their_target_are_forgotten() {
    let mut three = Three { lost: vec![[1, 0]], ..Three::new() };
    three.pass(250);
    three.lost.clear();
    three.frozen = vec![0];
    three.pass(250);
    // A last response to another call keeps broker 1 from calling it silent, so only broker 2 forgets its late pings.
    three.judges[1].note_answer(0, three.now);
    three.pass(750);
    three.frozen.clear();
    assert!(!three.pass(6000).iter().any(has_detour));
}

#[test]
fn late_pings_of_a_busy_broker_are_no_sign_of_a_bad_link() {
    for busy in [0, 1] {
        let mut three = Three::new();
        for round in 0..40 {
            three.held_up_ms[busy] = if round % 2 == 0 { 200 } else { 0 };
            three.lost = if round % 2 == 0 { vec![[0, 1]] } else { Vec::new() };
            assert!(!three.pass(250).iter().any(has_detour), "broker {busy}, round {round}");
        }
    }
}

#[test]
fn a_broker_that_reads_its_port_gets_a_lease_to_answer() {
    let mut three = Three { frozen: vec![0], ..Three::new() };
    three.pass(1500);
    three.judges[1].note_silence(0, Silence::Rejecting);
    assert!(three.pass(750).iter().all(|view| view.peer(0).silence.is_none()));
    three.pass(500);
    assert_eq!(three.view(1).peer(0).silence, Some(Silence::Rejecting));
}
