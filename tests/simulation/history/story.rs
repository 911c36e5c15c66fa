//! Chooses the steps of a run, takes the ordinary ones, and compares the cluster with the book.

use std::{collections::BTreeMap, path::PathBuf, rc::Rc, time::Duration};

use tidemark_client::{Client, admin::NewTopic};
use tidemark_server::os::{
    disk::sim::{Delays, SimDisk},
    random::Random,
};

use super::{
    book::{Book, DAY_MS, FOREVER, HOUR_MS, Log, WEEK_MS, assert_has},
    cluster::{Cluster, DELETE_DELAY_MS, File, MACHINES},
    operator::{self, insist, require},
};
use crate::{
    errands::Errands,
    plan::{Plan, one_of},
    store::{BUCKET, Bucket},
    threads, trace,
    world::{World, skip_ms, wall_ms},
};

/// This topic is tiered if the run has a store.
pub const COLD: &str = "sensors.cold";
const TOPICS: [&str; 2] = ["orders", COLD];
const LIVES: [i64; 5] = [FOREVER, FOREVER, 400 * DAY_MS, 100 * DAY_MS, 20 * DAY_MS];
/// A leader stops waiting for the commit of an upload after ten seconds.
const STALL_MS: u64 = 13_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Write,
    ChooseForTopic,
    ChooseForCluster,
    EditFiles,
    /// A broker joins whose file says nothing or has Kafka's sample value, and leads all topics.
    AddBroker,
    /// A broker gets an empty disk and a file that says nothing, and leads all topics.
    ReplaceBox,
    DeleteAndRestore,
    MistypeAndRestore,
    /// A slice vanishes from the bucket while the disks have its records.
    LoseSlice,
    /// The followers' disks hang while the leader commits an upload.
    Stall,
    Days,
    BackUp,
    RestoreBackup,
    RecoverFromBucket,
    ReturnToImage,
    Promote,
}

pub struct Story {
    pub world: World,
    errands: Errands,
    pub random: Random,
    pub cluster: Cluster,
    pub book: Book,
    /// The last backup, with the book of its time.
    pub backup: Option<(PathBuf, Book)>,
    pub folder: PathBuf,
    counts: BTreeMap<String, u64>,
}

pub fn run(seed: u64, prints: bool) -> bool {
    let folder = crate::run::begin_with_folder(seed, prints);
    trace::allow_copied_clusters();
    let mut story = Story::new(Random::seeded(seed), folder);
    story.tell();
    let counts: String = story.counts.iter().map(|(name, count)| format!(" {name}={count}")).collect();
    let owed: usize = story.book.topics.values().map(|topic| topic.owed.len()).sum();
    println!("{:016x} Seconds={} Owed={owed}{counts}", trace::summary().0, threads::now().as_secs());
    crate::run::end(&story.folder)
}

impl Story {
    fn new(random: Random, folder: PathBuf) -> Self {
        let has_store = !random.one_in(3);
        BUCKET.get_or_init(|| Bucket::failing_rarely(Random::seeded(random.u64())));
        let plan = Rc::new(Plan::of(&random));
        let mut world = World::of_machines(&plan, 1..=2 * MACHINES, Random::seeded(random.u64()));
        let errands = Errands::new(&mut world);
        for id in world.ids() {
            world.kill(id);
        }
        let life_ms = one_of(&random, &LIVES);
        let file = File { life_ms: (!random.one_in(5)).then_some(life_ms), tiers: has_store };
        let cluster = Cluster::found(&mut world, Vec::from_iter(1..=one_of(&random, &[1, 3, 3])), file, has_store);
        let book = Book { of_files: file.life_ms, ..Book::default() };
        Self { world, errands, random, cluster, book, backup: None, folder, counts: BTreeMap::new() }
    }

    #[track_caller]
    pub fn ask<T: 'static>(&mut self, job: impl AsyncFnOnce(Client) -> T + 'static) -> T {
        self.errands.ask(&mut self.world, self.cluster.first(), job)
    }

    fn tell(&mut self) {
        use Step::*;
        self.await_health();
        for topic in TOPICS {
            self.book.topic(topic);
            self.ask(async move |client| operator::create(&client, NewTopic::new(topic)).await);
        }
        self.take(Write);
        let ordinary = [Write, ChooseForTopic, ChooseForCluster, EditFiles, Days, BackUp, LoseSlice, Stall];
        let drastic = [
            AddBroker,
            ReplaceBox,
            DeleteAndRestore,
            MistypeAndRestore,
            RestoreBackup,
            RecoverFromBucket,
            ReturnToImage,
            Promote,
        ];
        for _ in 0..self.random.between(1, 4) {
            for _ in 0..self.random.between(0, 3) {
                self.take(one_of(&self.random, &ordinary));
            }
            self.take(one_of(&self.random, &drastic));
            self.take(Write);
        }
        // A broker distrusts its clock after a whole month without a record.
        self.pass_days(15);
        self.pass_days(16);
        self.check();
    }

    fn can_take(&self, step: Step) -> bool {
        let is_replicated = self.cluster.voters.len() > 1;
        match step {
            Step::AddBroker => is_replicated && self.cluster.ids() == self.cluster.voters,
            Step::ReplaceBox => is_replicated,
            Step::Stall => is_replicated && self.cluster.has_store,
            Step::LoseSlice | Step::RecoverFromBucket | Step::ReturnToImage => self.cluster.has_store,
            _ => true,
        }
    }

    fn take(&mut self, step: Step) {
        if !self.can_take(step) {
            return;
        }
        tracing::info!(?step, cluster = ?self.cluster, "STEP");
        *self.counts.entry(format!("{step:?}")).or_default() += 1;
        let topic = one_of(&self.random, &TOPICS);
        let life_ms = one_of(&self.random, &LIVES);
        let choice = (!self.random.one_in(4)).then_some(life_ms);
        match step {
            Step::Write => TOPICS.into_iter().for_each(|topic| self.write_history(topic)),
            Step::ChooseForTopic => self.choose(Some(topic), choice),
            Step::ChooseForCluster => self.choose(None, choice),
            Step::EditFiles => self.edit_files(life_ms),
            Step::AddBroker => {
                let file = File { life_ms: one_of(&self.random, &[None, Some(WEEK_MS)]), tiers: false };
                self.set_up_box(self.cluster.first() + MACHINES - 1, file);
            }
            Step::ReplaceBox => {
                let id = one_of(&self.random, &self.cluster.voters);
                self.world.cut_power(id);
                self.set_up_box(id, File::default());
            }
            Step::DeleteAndRestore => {
                self.ask(async move |client| operator::delete(&client, topic).await);
                self.undo(topic);
                let known = self.book.topic(topic);
                // The restore also brings back what a recent choice has removed, under the former retention.
                known.may_keep_more |= wall_ms() - known.released_ms < 2 * DAY_MS;
            }
            Step::MistypeAndRestore => self.mistype(topic),
            Step::LoseSlice => self.lose_slice(),
            Step::Stall => self.stall(),
            Step::Days => self.pass_days(self.random.between(2, 20) as i64),
            Step::BackUp => self.back_up(),
            Step::RestoreBackup => self.restore_backup(),
            Step::RecoverFromBucket => self.recover_from_bucket(),
            Step::ReturnToImage => self.return_to_image(),
            Step::Promote => self.promote(),
        }
        self.book.release(wall_ms());
        tracing::info!(book = ?self.book, "STEP");
    }

    pub fn await_health(&mut self) {
        let brokers = self.cluster.files.len();
        self.ask(async move |client| operator::await_health(&client, brokers).await);
    }

    /// Writes a few records whose age is at most `age_ms_max`.
    pub fn write(&mut self, topic: &'static str, age_ms_max: i64) -> Log {
        let timestamp = |_| wall_ms() - self.random.between(0, age_ms_max as u64) as i64;
        let mut timestamps = Vec::from_iter((0..self.random.between(1, 4)).map(timestamp));
        timestamps.sort_unstable();
        let written = self.ask(async move |client| operator::write(&client, topic, 0, &timestamps).await);
        let known = self.book.topic(topic);
        known.owed.extend(&written);
        known.newest_ms = written.values().copied().fold(known.newest_ms, i64::max);
        written
    }

    /// Writes records of any age that the topic keeps, up to a year. A broker that starts without a recent record would
    /// distrust its clock, so one follows.
    fn write_history(&mut self, topic: &'static str) {
        self.write(topic, self.book.life_ms(topic).min(365 * DAY_MS) - DAY_MS);
        self.write(topic, 0);
    }

    fn choose(&mut self, topic: Option<&str>, life_ms: Option<i64>) {
        match topic {
            Some(topic) => self.book.topic(topic).life_ms = life_ms,
            None => self.book.of_cluster = life_ms,
        }
        let topic = topic.map(str::to_owned);
        self.ask(async move |client| operator::choose(&client, topic, life_ms).await);
    }

    fn edit_files(&mut self, life_ms: i64) {
        for (id, file) in self.cluster.files.clone() {
            self.world.cut_power(id);
            self.cluster.start(&mut self.world, id, File { life_ms: Some(life_ms), ..file }, None);
            self.await_start(id);
        }
        self.book.of_files = Some(life_ms);
    }

    fn await_start(&mut self, id: i32) {
        self.errands.ask(&mut self.world, id, async |_| ());
        self.await_health();
    }

    /// Starts a broker on an empty disk, and lets it lead all topics for a round of retention.
    fn set_up_box(&mut self, id: i32, file: File) {
        self.cluster.start(&mut self.world, id, file, Some(SimDisk::new()));
        self.await_start(id);
        let mut brokers = self.cluster.ids();
        brokers.sort_by_key(|other| *other != id);
        brokers.truncate(3);
        for topic in TOPICS {
            let brokers = brokers.clone();
            self.ask(async move |client| operator::move_to(&client, topic, brokers).await);
        }
        self.await_health();
        self.world.pass(1000);
    }

    fn undo(&mut self, topic: &'static str) {
        self.ask(async move |client| operator::restore_topic(&client, topic, topic, None).await);
        self.await_health();
    }

    fn mistype(&mut self, topic: &'static str) {
        self.write_history(topic);
        let life_ms = self.book.life_ms(topic);
        self.ask(async move |client| {
            operator::choose(&client, Some(topic.to_owned()), Some(365)).await;
            insist(async || require(operator::read(&client, topic, 0).await.is_empty(), "the retention has not acted"))
                .await;
        });
        self.choose(Some(topic), Some(life_ms));
        self.world.pass(200);
        self.write_history(topic);
        self.undo(topic);
    }

    fn lose_slice(&mut self) {
        let before = self.ask(async |client| operator::await_upload(&client, COLD).await);
        self.write(COLD, 0);
        let after = self.ask(async |client| operator::await_upload(&client, COLD).await);
        BUCKET.get().unwrap().lose(after.difference(&before).next().unwrap());
        self.pass_days(2);
    }

    fn stall(&mut self) {
        let leader = self.ask(async |client| operator::leader_of(&client, COLD).await);
        self.write(COLD, 0);
        let followers = Vec::from_iter(self.cluster.ids().into_iter().filter(|id| *id != leader));
        for &id in &followers {
            let host = self.world.host(id);
            host.disk.set_delays(Delays { sync: Duration::from_millis(STALL_MS), ..host.delays });
        }
        self.world.pass(2000);
        // The jump makes a sweep due.
        skip_ms(HOUR_MS / 4);
        self.world.pass(STALL_MS - 2000);
        for id in followers {
            let host = self.world.host(id);
            host.disk.set_delays(host.delays);
        }
        self.world.pass(3000);
        self.await_health();
        self.check_deletions();
    }

    /// Switches the cluster off for some days, and then lets it run until it has deleted all that it wants to.
    pub fn pass_days(&mut self, days: i64) {
        let brokers = self.cluster.files.len() as i32;
        let witness = format!("witness-{}", wall_ms());
        let topic = NewTopic::new(&witness).partitions(brokers).config("retention.ms", DAY_MS.to_string());
        let name = witness.clone();
        self.ask(async move |client| {
            operator::create(&client, topic).await;
            for partition in 0..brokers {
                operator::write(&client, &name, partition, &[wall_ms()]).await;
            }
        });
        self.cluster.cut_power(&mut self.world);
        skip_ms(days * DAY_MS);
        self.cluster.start_again(&mut self.world);
        self.book.release(wall_ms());
        self.await_health();
        // The witness shows that the brokers trust their clocks.
        self.ask(async move |client| {
            for partition in 0..brokers {
                let is_empty = async || operator::read(&client, &witness, partition).await.is_empty();
                insist(async || require(is_empty().await, "the witness has not expired")).await;
            }
            operator::delete(&client, &witness).await;
        });
        if self.cluster.has_store {
            self.world.pass(DELETE_DELAY_MS);
            // Each jump ends a delay of deletions, and makes a sweep due. A larger one would suspend expiry.
            for _ in 0..2 {
                skip_ms(HOUR_MS / 4);
                self.world.pass(2000);
            }
        }
        self.world.pass(1000);
    }

    /// A broker uploads a missing slice again, so the records alone would not show that it has deleted one.
    fn check_deletions(&mut self) {
        let slices = self.ask(async |client| operator::slices(&client, COLD).await);
        BUCKET.get().unwrap().assert_never_deleted(&slices);
    }

    fn check(&mut self) {
        if self.cluster.has_store {
            self.check_deletions();
        }
        for topic in TOPICS {
            let found = self.ask(async move |client| operator::read(&client, topic, 0).await);
            assert_has(topic, &found, &self.book.topics[topic].owed);
            let has_expired = self.book.has_expired(topic, wall_ms());
            assert!(!has_expired || found.is_empty(), "{topic} keeps records although all have expired: {found:?}");
        }
    }
}
