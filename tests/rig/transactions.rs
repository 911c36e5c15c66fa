//! A workload of transactions with one to four sends and polls each, which also commit their group's offsets. Some are
//! aborted and some are left open. `transactional` has the client.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use rdkafka::{Offset, TopicPartitionList, consumer::Consumer, util::Timeout};

use super::{
    Random,
    client::{Factory, Key, PolledKey},
    keys::LiveKeys,
    librdkafka::Librdkafka,
    recorder::Recorder,
    transactional::{TransactionOutcome, Transactional, member},
};
use crate::checker::{Function, Kind, MicroOp};

/// One in this many transactions is aborted.
const ABORT_ONE_IN: u64 = 8;
/// One in this many transactions is left open by a simulated crash.
const CRASH_ONE_IN: u64 = 200;
/// Most steps of a transaction.
const STEPS_MAX: u64 = 4;
/// Every second process uses this group. The others have a group each.
const SHARED_GROUP: &str = "shared";
const POLL_WAIT: Duration = Duration::from_millis(20);
const CONNECT_PAUSE: Duration = Duration::from_millis(200);
/// The interval between two fetches of the group's offsets.
const QUERY_INTERVAL: Duration = Duration::from_millis(200);
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

struct Shared {
    recorder: Arc<Recorder>,
    keys: Arc<LiveKeys>,
    client: Librdkafka,
    stop: AtomicBool,
    committed: AtomicU64,
}

/// A running load. On drop, it stops.
pub struct Transactions {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Transactions {
    /// Starts `places` concurrent processes, whose behaviour follows from the seed.
    pub fn start(recorder: &Arc<Recorder>, keys: &Arc<LiveKeys>, client: Librdkafka, places: u64, seed: u64) -> Self {
        let (recorder, keys) = (Arc::clone(recorder), Arc::clone(keys));
        let (stop, committed) = (AtomicBool::new(false), AtomicU64::new(0));
        let shared = Arc::new(Shared { recorder, keys, client, stop, committed });
        let random = Random::seeded(seed);
        let mut threads: Vec<_> = (0..places)
            .map(|place| {
                let (shared, random) = (Arc::clone(&shared), Random::seeded(random.u64()));
                std::thread::spawn(move || processes(&shared, place, &random))
            })
            .collect();
        let asking = Arc::clone(&shared);
        threads.push(std::thread::spawn(move || ask(&asking)));
        Self { shared, threads }
    }

    /// Transactions that were committed so far.
    pub fn committed(&self) -> u64 {
        self.shared.committed.load(Ordering::Relaxed)
    }

    /// Stops all processes without leaving a transaction open.
    ///
    /// # Panics
    /// Panics if one of their threads panicked.
    pub fn stop(mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in std::mem::take(&mut self.threads) {
            thread.join().expect("a transactional client failed");
        }
    }
}

impl Drop for Transactions {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

fn group_of(place: u64) -> String {
    if place.is_multiple_of(2) { SHARED_GROUP.to_owned() } else { format!("alone-{place}") }
}

/// Runs successive processes with the same transactional id.
fn processes(shared: &Shared, place: u64, random: &Random) {
    let (id, group) = (format!("place-{place}"), group_of(place));
    let connect = || Transactional::connect(&shared.client, &id, &group, shared.keys.topics());
    while !shared.is_stopped() {
        let Ok(session) = connect() else {
            std::thread::sleep(CONNECT_PAUSE);
            continue;
        };
        let process = Process { shared, id: shared.recorder.new_process(), group: group.clone(), session };
        while !shared.is_stopped() && process.transact(random) {}
    }
    // Ends what the last one left open.
    while connect().is_err() {
        std::thread::sleep(CONNECT_PAUSE);
    }
}

struct Process<'a> {
    shared: &'a Shared,
    id: u32,
    group: String,
    session: Transactional,
}

/// The operations of a transaction before its commit or abort.
#[derive(Default)]
struct CompletedWork {
    /// The polled records, with one entry per key.
    polled: Vec<PolledKey>,
    rebalances: Vec<String>,
    /// The transaction's group offsets, and the line that started their commit.
    offsets: Option<(Vec<(String, i64)>, u64)>,
}

impl CompletedWork {
    fn take(&mut self, polled: Vec<PolledKey>) {
        for of in polled {
            match self.polled.iter_mut().find(|known| known.key == of.key) {
                Some(known) => known.records.extend(of.records),
                None => self.polled.push(of),
            }
        }
    }
}

impl Process<'_> {
    /// Runs one transaction. Returns false if the process must stop.
    fn transact(&self, random: &Random) -> bool {
        let recorder = &self.shared.recorder;
        let steps = random.between(1, STEPS_MAX);
        // Include a send, because otherwise nothing would show whether the transaction committed.
        let send = random.below(steps);
        let steps: Vec<Option<(Key, u64)>> = (0..steps)
            .map(|step| {
                let sends = step == send || random.one_in(2);
                sends.then(|| (self.shared.keys.any_live(random), recorder.new_value()))
            })
            .collect();
        let sends = |offset_of: &dyn Fn(u64) -> Option<i64>| {
            let sent = |(key, value): &(Key, u64)| MicroOp::Send {
                key: key.to_string(),
                value: *value,
                offset: offset_of(*value),
            };
            steps.iter().flatten().map(sent).collect::<Vec<_>>()
        };
        let invoke = recorder.invoke(self.id, self.shared.client.name(), Function::Txn, sends(&|_| None));
        let mut done = CompletedWork::default();
        let crashes = random.one_in(CRASH_ONE_IN);
        let (kind, error) = self.run(&steps, random.one_in(ABORT_ONE_IN), crashes, &mut done);
        let mut ops = sends(&|value| self.session.offset_of(value).filter(|_| kind == Kind::Ok));
        let consumed = !done.polled.is_empty();
        ops.push(MicroOp::Poll(done.polled.into_iter().map(|of| (of.key.to_string(), of.records)).collect()));
        if let Some((offsets, commit)) = done.offsets {
            recorder.end((self.id, Function::Commit, commit), kind, Vec::new(), None);
            ops.push(MicroOp::Commit(self.group.clone(), offsets));
        }
        recorder.end_amid((self.id, Function::Txn, invoke), kind, ops, error, done.rebalances);
        match kind {
            Kind::Ok => {
                self.shared.committed.fetch_add(1, Ordering::Relaxed);
                true
            }
            Kind::Fail => !consumed || self.session.rewind().is_ok(),
            Kind::Info | Kind::Invoke => false,
        }
    }

    fn run(
        &self,
        steps: &[Option<(Key, u64)>],
        aborts: bool,
        crashes: bool,
        done: &mut CompletedWork,
    ) -> TransactionOutcome {
        if let Err(error) = self.session.begin() {
            return (Kind::Info, Some(error));
        }
        let worked = steps.iter().try_for_each(|step| match step {
            Some((key, value)) => self.session.send(key, *value),
            None => self.session.poll(POLL_WAIT).map(|polled| done.take(polled)),
        });
        done.rebalances = self.session.rebalances();
        // After a rebalance, the polled records may belong to another member.
        let moved = !done.rebalances.is_empty() && !done.polled.is_empty();
        let worked = worked.and_then(|()| if moved { Err("the group has moved".to_owned()) } else { Ok(()) });
        let worked = worked.and_then(|()| self.send_offsets(done));
        if crashes {
            return (Kind::Info, Some("left open".to_owned()));
        }
        match worked {
            Ok(()) if !aborts => self.session.commit(),
            worked => {
                let (kind, error) = self.session.abort();
                (kind, worked.err().or(error))
            }
        }
    }

    fn send_offsets(&self, done: &mut CompletedWork) -> Result<(), String> {
        let next = |of: &PolledKey| Some((of.key.clone(), of.records.last()?.offset + 1));
        let next: Vec<_> = done.polled.iter().filter_map(next).collect();
        if next.is_empty() {
            return Ok(());
        }
        let offsets: Vec<_> = next.iter().map(|(key, next)| (key.to_string(), *next)).collect();
        let ops = vec![MicroOp::Commit(self.group.clone(), offsets.clone())];
        let invoke = self.shared.recorder.invoke(self.id, self.shared.client.name(), Function::Commit, ops);
        done.offsets = Some((offsets, invoke));
        self.session.send_offsets(&next)
    }
}

/// Fetches the shared group's committed offsets, as a new member would.
fn ask(shared: &Shared) {
    let (recorder, process) = (&shared.recorder, shared.recorder.new_process());
    let Ok(consumer) = member(&shared.client, SHARED_GROUP) else { return };
    let mut requested = TopicPartitionList::new();
    for key in shared.keys.all() {
        requested.add_partition(&key.topic, key.partition);
    }
    while !shared.is_stopped() {
        std::thread::sleep(QUERY_INTERVAL);
        let ops = |reported: &TopicPartitionList| {
            let reported = reported.elements().into_iter().map(|place| {
                let offset = match place.offset() {
                    Offset::Offset(offset) => Some(offset),
                    _ => None,
                };
                (format!("{}-{}", place.topic(), place.partition()), offset)
            });
            vec![MicroOp::Committed(SHARED_GROUP.to_owned(), reported.collect())]
        };
        let invoke = recorder.invoke(process, shared.client.name(), Function::Offsets, ops(&requested));
        let what = (process, Function::Offsets, invoke);
        match consumer.committed_offsets(requested.clone(), Timeout::After(QUERY_TIMEOUT)) {
            Ok(reported) if reported.elements().iter().all(|place| place.error().is_ok()) => {
                recorder.end(what, Kind::Ok, ops(&reported), None);
            }
            Ok(_) => recorder.end(
                what,
                Kind::Fail,
                Vec::new(),
                Some("some offsets are missing from the response".to_owned()),
            ),
            Err(error) => recorder.end(what, Kind::Fail, Vec::new(), Some(error.to_string())),
        }
    }
}
