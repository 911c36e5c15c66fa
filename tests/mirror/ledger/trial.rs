//! Runs the writers and the readers through the conditions, and balances the book.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use harness::{
    now_ms,
    rig::{self, OUTSIDE, Random},
    topics::delete_below,
    until,
    wait::TIMEOUT,
};

use super::{
    book::Book,
    devices::{self, COMMANDS, MQTT},
    queue::{self, QUEUE},
    readers::{self, KAFKA, ROUTE, WAYS_OUT},
    site::{CORE, Door, EDGE, Site},
    writers::{WAYS_IN, Write},
};
use crate::{
    mirror::pair::{await_equal, cli, json},
    program::BINARY,
};

/// What happens to the broker of the writers, unless it names the core or the link.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Condition {
    PowerCut,
    PowerCutInTheCore,
    /// The link drops everything without closing a connection.
    DeadLink,
    /// The round trip takes 600 ms.
    DistantLink,
    MorePartitions,
    /// The machine boots in 1970, and its clock is set later.
    BootWithoutClock,
    /// The edge deletes records that the core does not have. It does not occur after the promotion.
    Gap,
    /// The writers move to the core, which then loses its power.
    Promotion,
}

/// Threads that repeat their work until they are stopped.
#[derive(Default)]
pub struct Crew {
    is_stopped: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Crew {
    /// `work` gets the current door of one broker with each call. After a failure, it has a short pause.
    fn add<W>(&mut self, site: &Site, side: usize, prepare: impl FnOnce(&Door) -> W + Send + 'static)
    where
        W: FnMut(&Door) -> Option<()>,
    {
        let (doors, is_stopped) = (site.doors.clone(), self.is_stopped.clone());
        self.threads.push(thread::spawn(move || {
            let door = || doors[side].lock().clone();
            let mut work = prepare(&door());
            while !is_stopped.load(Ordering::Relaxed) {
                work(&door()).unwrap_or_else(|| thread::sleep(Duration::from_millis(50)));
            }
        }));
    }

    pub fn stop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
    }
}

impl Drop for Crew {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

pub struct Trial {
    pub site: Site,
    pub book: Arc<Book>,
    /// The broker that takes the writes.
    home: usize,
    /// The broker that has registered the device, and takes its commands.
    registrar: usize,
    pub writers: Crew,
    readers: Crew,
    partitions: usize,
}

impl Trial {
    /// Starts the brokers with these programs, and then the device and the writers.
    pub fn begin(joins: bool, programs: [&str; 2]) -> Self {
        let (site, book, mut readers) = (Site::start(joins, programs), Arc::new(Book::default()), Crew::default());
        let (registrar, tenant) = if joins { (CORE, "acme --edge copy") } else { (EDGE, "acme") };
        cli(site.broker(registrar), &format!("tenant add {tenant}")).success();
        let (password, own) = (cli(site.broker(registrar), "device add acme pump").success(), book.clone());
        let mut device = devices::listener(COMMANDS, move |door| devices::log_in(door, password.trim()));
        readers.add(&site, EDGE, |_| move |door: &Door| device(&own, door));
        devices::resume(&site.door(CORE)).unwrap().subscribed("ledger/+", 1).disconnect();
        let mut trial = Self { site, book, home: EDGE, registrar, writers: Crew::default(), readers, partitions: 2 };
        trial.start_writers();
        trial
    }

    pub fn start_readers(&mut self) {
        for &(_, open) in WAYS_OUT {
            let book = self.book.clone();
            self.readers.add(&self.site, CORE, move |door| {
                let mut read = open(door);
                move |door: &Door| read(&book, door)
            });
        }
    }

    pub fn start_writers(&mut self) {
        self.writers = Crew::default();
        for &(way, pause_ms, write) in WAYS_IN.iter().chain(&[(COMMANDS, 200, devices::command as Write)]) {
            let book = self.book.clone();
            let work = move |door: &Door| {
                let ids = write(&book, door)?;
                book.open().note(way, ids);
                thread::sleep(Duration::from_millis(pause_ms));
                Some(())
            };
            self.writers.add(&self.site, if way == COMMANDS { self.registrar } else { self.home }, |_| work);
        }
    }

    /// Waits until every way in has had another success.
    pub fn await_writes(&self) {
        let before: Vec<_> = WAYS_IN
            .iter()
            .filter(|(way, ..)| self.site.has(way))
            .map(|(way, ..)| (way, self.book.open().count(way)))
            .collect();
        for (way, count) in before {
            until(&format!("a write succeeds: {way}"), || self.book.open().count(way) > count);
        }
    }

    /// Keeps the link in a state while the edge takes writes. After the promotion, the writers need the link, too.
    fn await_writes_at_the_edge(&self) {
        if self.home == EDGE { self.await_writes() } else { thread::sleep(Duration::from_secs(1)) }
    }

    pub fn cause(&mut self, condition: Condition) {
        match condition {
            Condition::PowerCut => self.site.restart(self.home, |_| ()),
            Condition::PowerCutInTheCore => self.site.restart(CORE, |_| ()),
            Condition::DeadLink => {
                self.site.network.cut(OUTSIDE, CORE);
                self.await_writes_at_the_edge();
            }
            Condition::DistantLink => {
                let delayed = rig::Condition::Delayed(Duration::from_millis(300));
                [(OUTSIDE, CORE), (CORE, OUTSIDE)]
                    .into_iter()
                    .for_each(|(from, to)| self.site.network.set(from, to, delayed));
                self.await_writes_at_the_edge();
            }
            Condition::MorePartitions => {
                self.partitions += 1;
                let line = format!("topic alter {} -p {}", self.site.door(self.home).topic, self.partitions);
                cli(self.site.broker(self.home), &line).success();
            }
            Condition::BootWithoutClock => {
                self.site.restart(self.home, |clock| clock.jump(60_000 - now_ms()));
                self.await_writes();
                self.site.clocks[self.home].jump(0);
            }
            Condition::Gap if self.home == EDGE => self.delete_during_an_outage(),
            Condition::Gap => {}
            Condition::Promotion => self.promote(),
        }
        self.site.network.heal();
        self.await_writes();
    }

    fn delete_during_an_outage(&self) {
        self.site.network.cut(OUTSIDE, CORE);
        self.await_writes();
        let edge = self.site.broker(EDGE);
        let described = json(edge, "topic describe t");
        self.book.open().doom(&readers::consume(&self.site.door(EDGE), ""));
        for (index, partition) in (0..).zip(described["partitions"].as_array().unwrap()) {
            delete_below(edge, "t", index, partition["latest"].as_i64().unwrap());
        }
    }

    fn promote(&mut self) {
        self.writers.stop();
        let [from, to] = [EDGE, CORE].map(|side| self.site.door(side).kafka.to_string());
        let compared = await_equal(&from, &to, "t");
        for reader in [KAFKA, ROUTE, QUEUE, MQTT, super::amqp::AMQP] {
            self.book.receive(reader, |own| own.add_losses(&compared["gaps"]));
        }
        cli(self.site.broker(CORE), &format!("mirror promote copy.t --from {from} --to {to}")).success();
        self.site.restart(CORE, |_| ());
        self.home = CORE;
        self.start_writers();
    }
}

/// Returns the conditions in a seeded order. The promotion is in the last quarter, so that a gap can precede it.
fn schedule(rounds: u64, random: &Random) -> Vec<Condition> {
    use Condition::*;
    let mut order = Vec::new();
    for condition in [PowerCut, PowerCutInTheCore, DeadLink, DistantLink, MorePartitions, BootWithoutClock] {
        (0..rounds).for_each(|_| order.insert(random.below(order.len() as u64 + 1) as usize, condition));
    }
    let mut place = order.len() - random.below(order.len() as u64 / 4 + 1) as usize;
    for _ in 0..rounds {
        order.insert(random.below(place as u64 + 1) as usize, Gap);
        place += 1;
    }
    order.insert(place, Promotion);
    order
}

#[test]
fn every_record_that_was_answered_with_success_arrives_or_its_loss_is_reported() {
    run(false);
}

#[test]
fn the_same_holds_over_the_edge_link() {
    run(true);
}

/// Returns how often each condition occurs, and the seed.
pub fn rounds_and_seed() -> [u64; 2] {
    ["LEDGER_ROUNDS", "LEDGER_SEED"].map(|name| std::env::var(name).map_or(1, |value| value.parse().expect(name)))
}

fn run(joins: bool) {
    let ([rounds, seed], mut trial) = (rounds_and_seed(), Trial::begin(joins, [BINARY; 2]));
    trial.start_readers();
    trial.await_writes();
    let began = Instant::now();
    for condition in schedule(rounds, &Random::seeded(seed)) {
        println!("seed {seed}, after {:.1?} and {} ids: {condition:?}", began.elapsed(), trial.book.open().next_id);
        trial.cause(condition);
    }
    balance(trial, rounds);
}

/// Checks that every reader has received every record, or a report of its loss.
pub fn balance(mut trial: Trial, rounds: u64) {
    let book = trial.book.clone();
    trial.writers.stop();

    let names = || WAYS_OUT.iter().map(|(name, _)| *name).filter(|name| trial.site.has(name)).chain([COMMANDS]);
    assert!(book.open().count(COMMANDS) > 0);
    // On a busy machine a reader can be far behind, so the wait goes on while records arrive.
    let (mut lacking, mut changed) = (usize::MAX, Instant::now());
    while lacking > 0 && changed.elapsed() < TIMEOUT * rounds as u32 {
        thread::sleep(Duration::from_millis(200));
        let count = names().map(|name| book.open().unexplained(name).len()).sum();
        if count < lacking {
            (lacking, changed) = (count, Instant::now());
        }
    }
    queue::await_all_counted(&trial.site.door(CORE));
    trial.readers.stop();
    let replayed = readers::consume(&trial.site.door(CORE), "--read-committed");
    let mut entries = book.open();
    entries.received.insert("consume", replayed);
    let noted: Vec<_> = WAYS_IN.iter().map(|(way, ..)| (way, entries.count(way))).collect();
    println!(
        "noted {noted:?}, gaps {:?}, and {} on lost disks",
        entries.received[KAFKA].reported,
        entries.vanished.len()
    );
    let lacking = names().chain(["consume"]).map(|name| (name, entries.unexplained(name)));
    let lost = lacking.filter(|(_, ids)| !ids.is_empty()).map(|(name, ids)| {
        let stored = readers::consume(&trial.site.door(CORE), "");
        (name, ids.len(), Vec::from_iter(ids.iter().take(8).map(|id| entries.trace(*id, &stored))))
    });
    let lost: Vec<_> = lost.collect();
    assert!(lost.is_empty(), "each reader lacks these records without a report: {lost:#?}");
}
