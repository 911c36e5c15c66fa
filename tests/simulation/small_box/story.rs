//! One run: the camera fills the disk, and then the seed chooses faults that stay for a while.

use std::{rc::Rc, time::Duration};

use tidemark::assembly::Settings;
use tidemark_server::os::{disk::sim::Delays, random::Random};
use tokio::{sync::Notify, task::spawn_local};

use super::devices::{BROKER, Home, PICTURE_BYTES, await_broker};
use crate::{
    errands::Errands,
    network::{KAFKA_PORT, MQTT_PORT, address_of},
    plan::{Plan, one_of},
    run, threads, trace,
    world::{DATA, World},
};

const DISK_BYTES: u64 = 64 << 20;
const FAULTS: usize = 4;
const LASTS_MS: u64 = 40_000;

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The camera writes as much again as the disk holds.
    Filming,
    /// Another program takes every free byte, and all that the broker frees.
    Full,
    Slow,
    /// Syncs are just too quick for the disk to count as bad.
    Sluggish,
    Stalled,
    PowerCut,
}

struct Story {
    world: World,
    errands: Errands,
    home: Rc<Home>,
    /// Ends the clients.
    leave: Rc<Notify>,
}

/// Runs a seed, prints the hash of its trace and its counts, and ends the process. A failure is a panic.
pub fn run(seed: u64, prints: bool) -> bool {
    let folder = run::begin_with_folder(seed, prints);
    let mut story = Story::new(Random::seeded(!seed));
    story.begin();
    let faults = [Fault::Filming, Fault::Full, Fault::Full, Fault::Slow, Fault::Stalled, Fault::PowerCut];
    let chosen = [(); FAULTS].map(|()| one_of(&story.world.random, &faults));
    for fault in [Fault::Filming, Fault::Sluggish].into_iter().chain(chosen) {
        tracing::info!(?fault, "FAULT: it begins");
        story.endure(fault);
        tracing::info!(?fault, "FAULT: it has ended");
        story.await_acknowledgements(3, 60_000);
    }
    let home = story.home.clone();
    story.errands.ask(&mut story.world, BROKER, async move |_| home.check_promises().await);
    let Home { alarms, pictures, refusals, switchings, wills, .. } = &*story.home;
    println!(
        "{:016x} Seconds={} Alarms={} Pictures={} Refusals={} Switchings={} Wills={}",
        trace::summary().0,
        threads::now().as_secs(),
        alarms.borrow().len(),
        pictures.borrow().len(),
        refusals.get(),
        switchings.get(),
        wills.get()
    );
    run::end(&folder)
}

/// The broker must find all sizes by itself.
fn settings() -> Settings {
    let mut settings = Settings::default();
    settings.set("log.dirs", DATA);
    settings.set("listeners", &address_of(BROKER, KAFKA_PORT));
    settings.set("tidemark.http.listener", "none");
    settings.set("tidemark.mqtt.listeners", &address_of(BROKER, MQTT_PORT));
    settings
}

impl Story {
    fn new(random: Random) -> Self {
        let (sync_ms_max, latency_max) = (one_of(&random, &[1, 10]), Duration::from_millis(1));
        let plan = Rc::new(Plan { sync_ms_max, latency_max, ..Plan::of(&random) });
        let home = Rc::new(Home::new(Random::seeded(random.u64())));
        let mut world = World::of_machines(&plan, [BROKER], random);
        world.host(BROKER).settings = Box::new(settings);
        world.host(BROKER).disk.limit_size(DISK_BYTES);
        Self { errands: Errands::new(&mut world), world, home, leave: Rc::default() }
    }

    fn begin(&mut self) {
        let home = self.home.clone();
        self.errands.ask(&mut self.world, BROKER, async move |_| {
            await_broker().await;
            home.fall_asleep().await;
        });
        self.start_clients();
    }

    fn start_clients(&self) {
        let (home, leave) = (self.home.clone(), self.leave.clone());
        self.errands.start(async move {
            await_broker().await;
            spawn_local(async move {
                tokio::select! {
                    biased;
                    () = leave.notified() => {}
                    () = home.run() => {}
                }
            });
        });
    }

    /// Waits for so many more pictures and an alarm.
    #[track_caller]
    fn await_acknowledgements(&mut self, pictures: u64, within_ms: u64) {
        let counts = |home: &Home| (home.pictures.borrow().len() as u64, home.alarms.borrow().len());
        let (home, before) = (&self.home, counts(&self.home));
        let has_enough = || counts(home).0 >= before.0 + pictures && counts(home).1 > before.1;
        let found = self.world.pass_until(within_ms, |_, _| has_enough().then_some(()));
        assert!(found.is_some(), "the acknowledgements have only gone from {before:?} to {:?}", counts(home));
    }

    fn slow_down(&self, sync_ms: u64) {
        let host = self.world.host(BROKER);
        host.disk.set_delays(Delays { sync: Duration::from_millis(sync_ms), ..host.delays });
    }

    fn endure(&mut self, fault: Fault) {
        let refusals = self.home.refusals.get();
        match fault {
            Fault::Filming => {
                self.home.is_filming.set(true);
                self.await_acknowledgements(DISK_BYTES / PICTURE_BYTES, 120_000);
                self.home.is_filming.set(false);
            }
            Fault::Full => {
                self.world.host(BROKER).disk.limit_size(0);
                self.world.pass(LASTS_MS);
                self.world.host(BROKER).disk.limit_size(DISK_BYTES);
            }
            Fault::Slow => {
                let sync_ms = self.world.random.between(300, 2000);
                self.slow_down(sync_ms);
                // Making room takes dozens of syncs, and pictures are refused meanwhile.
                self.await_acknowledgements(4, 3 * LASTS_MS + 50 * sync_ms);
            }
            Fault::Sluggish => {
                self.slow_down(self.world.random.between(800, 950));
                self.world.pass(LASTS_MS);
            }
            Fault::Stalled => {
                self.slow_down(LASTS_MS);
                self.world.pass(LASTS_MS);
            }
            Fault::PowerCut => {
                self.leave.notify_one();
                self.world.cut_power(BROKER);
                self.world.pass(1000);
                self.world.start(BROKER);
                self.start_clients();
            }
        }
        let host = self.world.host(BROKER);
        host.disk.set_delays(host.delays);
        let has_refused = self.home.refusals.get() > refusals;
        assert!(!(has_refused && matches!(fault, Fault::Filming)), "history has not made room in time");
    }
}
