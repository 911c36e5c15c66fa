//! Reads the model's topic with seeded settings, and interrupts the reader.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::time::timeout;

use super::{
    broker,
    log::Log,
    world::{CHANGES, Change, Random, World},
};
use crate::{Bound, Client, Isolation, Order, TopicReader, TopicReaderConfig, fake_broker::TOPIC};

/// A reader that returns nothing for this long has caught up.
const QUIET: Duration = Duration::from_secs(12);
const HANG: Duration = Duration::from_secs(1_000_000);
/// The largest batch and record of the model, and the codec for one of them.
const OVERSHOOT_BYTES: usize = 1 << 20;

/// The number of the topic, a partition, and an index in its ledger.
pub type RecordId = (usize, usize, usize);

pub struct Trial {
    pub world: Arc<Mutex<World>>,
    random: Random,
    pub config: TopicReaderConfig,
    /// The offsets of each partition that are certainly in the range, and those that may be.
    pub certain: Vec<Range<i64>>,
    pub possible: Vec<Range<i64>>,
    /// The topic that the reader has last reported.
    pub topic: usize,
    pub read: Vec<RecordId>,
    pub reported: BTreeSet<RecordId>,
    pub last_offsets: BTreeMap<i32, i64>,
    pub causes: BTreeSet<&'static str>,
}

fn settings(random: &mut Random, world: &World) -> TopicReaderConfig {
    let time = |random: &mut Random| Bound::Timestamp(1000 + random.offset_below(world.now_ms - 990));
    let from = [Bound::Latest, Bound::Offset(random.offset_below(30)), Bound::Tail(9), time(random), time(random)];
    let to = [Bound::Offset(random.offset_below(300)), time(random), time(random)];
    let order = random.pick(&[Order::OldestFirst, Order::OldestFirst, Order::NewestFirst, Order::Arrival]);
    let follows = order != Order::NewestFirst && random.one_in(2);
    let memory_bytes = random.pick(&[1, 3000, 50_000, 32 << 20]);
    TopicReaderConfig {
        keys: None,
        records: None,
        partitions: random.one_in(5).then(|| (0..world.logs().len() as i32).step_by(2).collect()),
        from: if random.one_in(2) { Bound::Earliest } else { random.pick(&from) },
        to: if follows || random.one_in(2) { Bound::Latest } else { random.pick(&to) },
        follows,
        last: None,
        order,
        isolation: random.pick(&[Isolation::ReadUncommitted, Isolation::ReadCommitted]),
        memory_bytes,
        fetch_bytes: random.pick(&[1, 2000, 1 << 20]).min(memory_bytes),
        reads_ahead: random.one_in(2),
    }
}

impl Trial {
    fn new(seed: u64) -> Self {
        let (mut world, mut random) = (World::new(seed), Random::new(!seed));
        world.changes = CHANGES.into_iter().filter(|change| *change != Change::Recreate && !random.one_in(3)).collect();
        world.changes.push(Change::Append);
        for _ in 0..random.below(80) {
            let change = if random.one_in(2) { Change::Append } else { random.pick(&world.changes) };
            world.apply(change);
        }
        // A restore can remove the end of a fixed range, and then the reader fails.
        world.changes.retain(|change| *change != Change::Restore);
        let config = settings(&mut random, &world);
        let (certain, possible, read) = (Vec::new(), Vec::new(), Vec::new());
        let (reported, last_offsets, causes) = Default::default();
        Self {
            world: Arc::new(Mutex::new(world)),
            random,
            config,
            certain,
            possible,
            topic: 0,
            read,
            reported,
            last_offsets,
            causes,
        }
    }

    /// Returns the range in each partition as the topic is at present.
    fn ranges(&self) -> Vec<Range<i64>> {
        let range = |log: &Log| {
            let end = log.visible_end(self.config.isolation == Isolation::ReadCommitted);
            let mut stored = log.batches.iter().flat_map(|batch| &batch.records).map(|index| &log.ledger[*index]);
            let start = match self.config.from {
                Bound::Latest => end,
                Bound::Offset(offset) => offset,
                Bound::Tail(count) => (end - count).max(log.start),
                Bound::Timestamp(time) => stored
                    .find(|it| it.timestamp_ms >= time && it.offset >= log.start)
                    .map_or(end, |it| it.offset.min(end)),
                _ => log.start,
            };
            start..match self.config.to {
                Bound::Offset(offset) => offset.min(end),
                _ if self.config.follows => i64::MAX,
                _ => end,
            }
        };
        self.world.lock().logs().iter().map(range).collect()
    }

    async fn open(&mut self, client: &Client) -> TopicReader {
        let before = self.ranges();
        let reader = TopicReader::open(client.clone(), TOPIC, self.config.clone()).await.unwrap();
        let later = if self.config.follows { 0..i64::MAX } else { 0..0 };
        let before = before.into_iter().chain(std::iter::repeat(later));
        for (before, after) in before.zip(self.ranges()) {
            self.certain.push(before.start.max(after.start)..before.end.min(after.end));
            self.possible.push(before.start.min(after.start)..before.end.max(after.end));
        }
        reader
    }

    /// Reads to the end, or until the topic has stopped changing. The reader is interrupted in every way that it allows.
    async fn read_all(&mut self, client: &Client, mut reader: TopicReader) {
        let is_resumable = self.config.order != Order::NewestFirst
            && !matches!(self.config.to, Bound::Timestamp(_))
            && !matches!(self.config.from, Bound::Offset(_));
        let (interruptions, mut has_begun) = (self.random.pick(&[20, 200, 100_000]), false);
        for _ in 0..200_000 {
            let is_settled = self.world.lock().changes_left == 0;
            if is_settled {
                self.world.lock().settle();
            }
            let patience = if is_settled { QUIET } else { Duration::from_millis(self.random.pick(&[0, 1, 300, 6000])) };
            let is_idle = reader.peek() == crate::Next::CaughtUp;
            let event = timeout(patience, reader.next()).await.map(Result::unwrap);
            if !has_begun && self.config.from == Bound::Earliest {
                // Records that are deleted before the first event may be left out.
                self.certain.iter_mut().zip(&self.world.lock().topics[0]).for_each(|(it, log)| it.start = log.start);
                has_begun = event.is_ok();
            }
            match event {
                Ok(Some(event)) => self.check(event, &reader),
                Ok(None) => return,
                Err(_) if is_settled && is_idle && self.config.follows && reader.peek() == crate::Next::CaughtUp => {
                    return;
                }
                Err(_) => self.world.lock().stir(),
            }
            let limit = 2 * self.config.memory_bytes + 3 * (self.config.fetch_bytes + OVERSHOOT_BYTES);
            assert!(reader.memory_bytes() <= limit, "the reader holds {} bytes", reader.memory_bytes());
            match self.random.below(interruptions) {
                0 => reader.release_memory(),
                1 | 2 if is_resumable => {
                    let from = Bound::Cursor(reader.cursor().to_string().parse().unwrap());
                    let to = reader.end().map_or(Bound::Latest, Bound::Cursor);
                    let config = TopicReaderConfig { from, to, ..self.config.clone() };
                    reader = TopicReader::open(client.clone(), TOPIC, config).await.unwrap();
                }
                _ => {}
            }
        }
        panic!("the reader does not end");
    }
}

/// Runs a trial for each seed on a paused clock, and names those that fail.
fn for_each_seed(count: u64, mut run: impl AsyncFnMut(Trial, Client)) {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    let mut failed = Vec::new();
    for seed in variable("SEED").map_or(0..variable("SEEDS").unwrap_or(count), |seed| seed..seed + 1) {
        let trial = Trial::new(seed);
        let config = format!("{:?}", trial.config);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let client = runtime.block_on(Client::connect(broker::config(&trial.world))).unwrap();
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            runtime.block_on(async { timeout(HANG, run(trial, client)).await.unwrap() })
        }));
        failed.extend(outcome.is_err().then(|| format!("SEED={seed} fails with {config}")));
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn every_record_is_returned_or_reported_whatever_happens_to_the_topic() {
    let mut causes = BTreeSet::new();
    for_each_seed(250, async |mut trial, client| {
        trial.world.lock().changes_left = trial.random.below(120);
        let reader = trial.open(&client).await;
        let late = [Change::Recreate, Change::Restore].into_iter().take(1 + usize::from(trial.config.follows));
        for change in late.filter(|_| trial.random.one_in(2)) {
            let mut world = trial.world.lock();
            world.topics[0].iter_mut().for_each(|log| log.backed_up = log.end);
            world.changes.push(change);
        }
        trial.read_all(&client, reader).await;
        trial.check_complete();
        causes.append(&mut trial.causes);
    });
    assert!(causes.len() == 4 || std::env::var("SEED").is_ok(), "the trials only had {causes:?}");
}

#[test]
fn the_order_does_not_depend_on_the_memory_or_on_interruptions() {
    for_each_seed(150, async |mut trial, client| {
        trial.world.lock().settle();
        let is_backward = trial.config.order == Order::NewestFirst;
        trial.config.order = if is_backward { Order::NewestFirst } else { Order::OldestFirst };
        let last = (!is_backward && trial.random.one_in(3)).then(|| trial.random.below(40));
        trial.config.last = last.map(|count| count as u64);
        let reader = trial.open(&client).await;
        trial.config.last = None;
        trial.read_all(&client, reader).await;
        if let Some(count) = last {
            let newest: BTreeSet<_> = trial.merged(true).into_iter().take(count).collect();
            return assert_eq!(trial.read.iter().copied().collect::<BTreeSet<_>>(), newest);
        }
        trial.check_complete();
        assert_eq!(trial.read, trial.merged(is_backward));
    });
}
