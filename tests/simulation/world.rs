//! The simulated machines. The world starts and stops their brokers and lets time pass.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use tidemark::assembly::{Machine, Settings, assemble};
use tidemark_server::os::{
    clock::Clock,
    disk::sim::{Delays, SimDisk},
    random::Random,
};
use tokio::sync::watch;
use turmoil::Sim;

use crate::{
    network::{AMQP_PORT, KAFKA_PORT, MQTT_PORT, RAFT_PORT, Simulated, address_of, host_of},
    plan::{EDGE, Plan},
    threads,
    trace::{self, Moment},
};

pub const DATA: &str = "/data";
/// The host of all clients.
pub const CLIENTS: i32 = 0;
/// A message and a sync each take at least one step.
const STEP: Duration = Duration::from_millis(5);

static SKIPPED_MS: AtomicI64 = AtomicI64::new(0);

/// One machine.
pub struct Host {
    pub disk: SimDisk,
    /// The delays of the disk while it has no fault.
    pub delays: Delays,
    pub clock_error_ms: i64,
    /// Whether a fault explains that the broker ends.
    pub may_end: bool,
    /// Makes the settings for each start.
    pub settings: Box<dyn Fn() -> Settings>,
    clock: Clock,
    stop: watch::Sender<bool>,
    is_up: bool,
    /// How the broker has ended by itself.
    ending: Option<String>,
}

pub struct World {
    pub sim: Sim<'static>,
    pub plan: Rc<Plan>,
    pub random: Random,
    hosts: BTreeMap<i32, Rc<RefCell<Host>>>,
}

fn settings(plan: &Plan, id: i32) -> Settings {
    let mut settings = Settings::default();
    let mut set = |key: &str, value: &dyn ToString| settings.set(key, &value.to_string());
    set("node.id", &id);
    set("listeners", &address_of(id, KAFKA_PORT));
    set("tidemark.http.listener", &"none");
    set("log.dirs", &DATA);
    set("auto.create.topics.enable", &false);
    set("tidemark.journal.bypass.bytes", &plan.bypass_bytes);
    set("tidemark.checkpoint.bytes", &plan.checkpoint_bytes);
    set("metadata.log.max.record.bytes.between.snapshots", &plan.checkpoint_bytes.max(16 << 10));
    set("replica.lag.time.max.ms", &3000);
    set("log.retention.check.interval.ms", &1000);
    set("offsets.topic.num.partitions", &1);
    set("transaction.state.log.num.partitions", &1);
    if let Some(upload_ms) = plan.upload_ms {
        set("tidemark.remote.url", &"s3://simulated");
        set("tidemark.remote.topics", &"*");
        set("tidemark.remote.upload.ms", &upload_ms);
        set("tidemark.remote.delete.delay.ms", &300);
        set("tidemark.remote.recovery.ms", &if plan.victim == 1 { 3000 } else { -1 });
        set("log.local.retention.bytes", &0);
    }
    if id == EDGE {
        set(
            "tidemark.mirror.to",
            &plan.core().iter().map(|id| address_of(*id, KAFKA_PORT)).collect::<Vec<_>>().join(","),
        );
        set("tidemark.mirror.prefix", &"site.");
    } else {
        let voters: Vec<String> = (1..=3).map(|id| format!("{id}@{}", address_of(id, RAFT_PORT))).collect();
        set("tidemark.raft.loaded.max", &plan.loaded_max);
        set("controller.quorum.voters", &voters.join(","));
        set("tidemark.raft.listener", &address_of(id, RAFT_PORT));
        set("default.replication.factor", &3);
        if plan.has_amqp() {
            set("tidemark.amqp.listeners", &address_of(id, AMQP_PORT));
            set("group.share.delivery.count.limit", &10);
        }
        if plan.has_mqtt {
            set("tidemark.mqtt.listeners", &address_of(id, MQTT_PORT));
        }
    }
    settings
}

async fn run_broker(host: Rc<RefCell<Host>>, random: Random) -> turmoil::Result {
    let settings = (host.borrow().settings)();
    let (disk, clock, stopped) = {
        let host = host.borrow();
        (host.disk.clone(), host.clock.clone(), host.stop.subscribe())
    };
    let machine = Machine { disk: Some(Arc::new(disk)), clock, random, network: Arc::new(Simulated) };
    let ended = match assemble(settings, machine, stopped).await {
        Ok(Some(assembly)) => assembly.run().await,
        other => other.map(drop),
    };
    host.borrow_mut().ending = Some(format!("{ended:?}"));
    std::future::pending().await
}

impl World {
    pub fn new(plan: &Rc<Plan>, random: Random) -> Self {
        Self::of_machines(plan, plan.core().into_iter().chain(plan.has_edge().then_some(EDGE)), random)
    }

    pub fn of_machines(plan: &Rc<Plan>, ids: impl IntoIterator<Item = i32>, random: Random) -> Self {
        let mut builder = turmoil::Builder::new();
        builder.rng_seed(random.u64()).enable_random_order().tick_duration(STEP).simulation_duration(Duration::MAX);
        builder.min_message_latency(Duration::ZERO).max_message_latency(plan.latency_max).tcp_capacity(1024);
        let mut world = Self { sim: builder.build(), plan: plan.clone(), random, hosts: BTreeMap::new() };
        for id in ids {
            let delay = || Duration::from_millis(world.random.between(1, plan.sync_ms_max));
            let (delays, disk) = (Delays { read: delay(), sync: delay(), remove: delay() }, SimDisk::new());
            disk.set_delays(delays);
            disk.allow_file_system_syncs(plan.has_syncfs);
            let (clock, stop) = (Clock::manual(wall_ms()), watch::Sender::new(false));
            let plan = plan.clone();
            let settings = Box::new(move || settings(&plan, id));
            let host = Host {
                disk,
                delays,
                clock_error_ms: 0,
                may_end: false,
                settings,
                clock,
                stop,
                is_up: true,
                ending: None,
            };
            let (host, random) = (Rc::new(RefCell::new(host)), Random::seeded(world.random.u64()));
            world.hosts.insert(id, host.clone());
            world.sim.host(host_of(id), move || run_broker(host.clone(), random.clone()));
        }
        world
    }

    pub fn ids(&self) -> Vec<i32> {
        self.hosts.keys().copied().collect()
    }

    pub fn host(&self, id: i32) -> std::cell::RefMut<'_, Host> {
        self.hosts[&id].borrow_mut()
    }

    pub fn is_up(&self, id: i32) -> bool {
        self.host(id).is_up
    }

    /// Runs all hosts and threads for one step, and returns what has happened in the brokers.
    fn step(&mut self) -> Vec<(Moment, i32)> {
        self.sim.step().unwrap();
        threads::run_until(self.sim.elapsed());
        let have_all_power = self.hosts.values().all(|host| host.borrow().disk.has_power());
        for id in self.ids() {
            let mut host = self.host(id);
            host.clock.set(wall_ms() + host.clock_error_ms);
            assert!(host.disk.stalls().is_empty(), "broker {id}: {}", host.disk.stalls()[0]);
            if let Some(ending) = host.ending.take() {
                assert!(host.may_end, "broker {id} has ended by itself: {ending}");
                drop(host);
                tracing::info!(id, ending, "FAULT: the broker has ended");
                self.kill(id);
            }
        }
        trace::take_moments(have_all_power)
    }

    pub fn pass(&mut self, ms: u64) {
        self.pass_until(ms, |_, _| None::<()>);
    }

    /// Lets time pass until `found` returns something after a step, for at most `ms`.
    pub fn pass_until<T>(&mut self, ms: u64, mut found: impl FnMut(&Self, &[(Moment, i32)]) -> Option<T>) -> Option<T> {
        (0..ms.div_ceil(STEP.as_millis() as u64)).find_map(|_| {
            let moments = self.step();
            found(self, &moments)
        })
    }

    /// Ends a broker's process. Its connections close, and the page cache survives.
    pub fn kill(&mut self, id: i32) {
        let image = self.host(id).disk.process_killed();
        self.end(id, image);
    }

    /// Cuts a machine's power. Nobody is told, and unsynced writes are kept, lost or torn.
    pub fn cut_power(&mut self, id: i32) {
        let image = self.host(id).disk.power_cut(self.random.u64());
        self.isolate(id);
        self.end(id, image);
    }

    /// The image is taken first, because destructors delete files. The broker's threads keep the old disk, which fails.
    fn end(&mut self, id: i32, image: SimDisk) {
        std::mem::replace(&mut self.host(id).disk, image).crash_at(0);
        self.sim.crash(host_of(id));
        (self.host(id).is_up, self.host(id).ending) = (false, None);
    }

    /// Asks a broker to shut down.
    pub fn stop(&self, id: i32) {
        self.host(id).may_end = true;
        self.host(id).stop.send_replace(true);
    }

    /// Starts a broker that is down, and connects its machine.
    pub fn start(&mut self, id: i32) {
        if self.is_up(id) {
            return;
        }
        tracing::info!(id, "FAULT: the broker starts");
        let mut host = self.host(id);
        host.disk.set_delays(host.delays);
        host.disk.allow_file_system_syncs(self.plan.has_syncfs);
        (host.clock, host.stop) = (Clock::manual(wall_ms() + host.clock_error_ms), watch::Sender::new(false));
        (host.is_up, host.may_end) = (true, false);
        drop(host);
        self.others(id).for_each(|other| self.sim.repair(host_of(id), host_of(other)));
        self.sim.bounce(host_of(id));
    }

    /// Drops everything that a machine sends or is sent. Connections that lose a segment never deliver a later one.
    pub fn isolate(&self, id: i32) {
        self.others(id).for_each(|other| self.sim.partition(host_of(id), host_of(other)));
    }

    /// Repairs all links, and delivers what was held back.
    pub fn heal_network(&self) {
        for id in self.ids() {
            for other in self.others(id) {
                self.sim.release(host_of(id), host_of(other));
                self.sim.repair(host_of(id), host_of(other));
            }
        }
    }

    /// Returns all other hosts, including that of the clients.
    pub fn others(&self, id: i32) -> impl Iterator<Item = i32> + use<> {
        self.ids().into_iter().chain([CLIENTS]).filter(move |other| *other != id)
    }
}

/// Lets the true time leap ahead.
pub fn skip_ms(ms: i64) {
    SKIPPED_MS.fetch_add(ms, SeqCst);
}

/// Returns the true time in milliseconds since 1970.
pub fn wall_ms() -> i64 {
    (threads::EPOCH_SECONDS * 1000) as i64 + threads::now().as_millis() as i64 + SKIPPED_MS.load(SeqCst)
}
