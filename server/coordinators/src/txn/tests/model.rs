//! A model test in which producers share a transactional id, lose responses, retry and time out against a minimal
//! partition. Each transaction must take effect exactly once, completely, and with the outcome that its producer
//! received.

use proptest::prelude::*;

use super::super::{record, transaction::Verdict, *};
use crate::txn::transaction::Transaction;

const PARTITION: (&str, i32) = ("t", 0);

#[derive(Debug, Clone, Copy)]
enum Op {
    /// A producer initialises, passing its previous id and epoch if `continues` is set.
    Init { producer: usize, continues: bool },
    /// A producer writes one value in its transaction.
    Write { producer: usize },
    /// A producer ends its transaction. The response may be lost.
    End { producer: usize, commit: bool, is_lost: bool },
    /// The coordinator aborts the transaction after a timeout.
    TimeOut,
    /// The marker reaches the partition. Unless the completion is recorded too, it is written again later.
    Finish { is_noted: bool },
}

fn op() -> impl Strategy<Value = Op> {
    let producer = 0..3_usize;
    prop_oneof![
        2 => (producer.clone(), any::<bool>()).prop_map(|(producer, continues)| Op::Init { producer, continues }),
        6 => producer.clone().prop_map(|producer| Op::Write { producer }),
        4 => (producer, any::<bool>(), any::<bool>())
            .prop_map(|(producer, commit, is_lost)| Op::End { producer, commit, is_lost }),
        1 => Just(Op::TimeOut),
        6 => any::<bool>().prop_map(|is_noted| Op::Finish { is_noted }),
    ]
}

#[derive(Debug, Default, Clone)]
struct Producer {
    identity: Option<ProducerIdentity>,
    /// Written since its last transaction ended.
    open: Vec<u32>,
    /// The producer has requested this outcome but has not received the response.
    in_doubt: Option<bool>,
}

#[derive(Debug, Default)]
struct Partition {
    epoch: i16,
    producer_id: i64,
    open: Vec<u32>,
    committed: Vec<u32>,
    aborted: Vec<u32>,
}

struct World {
    level: TransactionVersion,
    transaction: Option<Transaction>,
    producers: Vec<Producer>,
    /// The producer that owns the id, unless its transaction was aborted meanwhile.
    owner: Option<usize>,
    partition: Partition,
    next_id: i64,
    next_value: u32,
    now_ms: i64,
    /// The acknowledged transactions with their outcomes.
    acknowledged: Vec<(Vec<u32>, bool)>,
}

impl World {
    fn new(level: TransactionVersion, epoch: i16) -> Self {
        let mut world = Self {
            level,
            transaction: None,
            producers: vec![Producer::default(); 3],
            owner: None,
            partition: Partition::default(),
            next_id: 1,
            next_value: 0,
            now_ms: 0,
            acknowledged: Vec::new(),
        };
        // Near the maximum epoch, the producer id has to change.
        let mut first = Transaction::new(world.id(), 0);
        first.producer.epoch = epoch;
        world.transaction = Some(first);
        world
    }

    fn id(&mut self) -> i64 {
        self.next_id += 1;
        self.next_id
    }

    /// Applies a transition by encoding and decoding its record, and returns the new state.
    fn become_of(
        &mut self,
        act: impl Fn(&Transaction, Option<i64>) -> Result<Verdict, TxnError>,
    ) -> Result<Transaction, TxnError> {
        let now = self.transaction.clone().unwrap();
        let mut verdict = act(&now, None)?;
        if verdict == Verdict::NeedsProducerId {
            let id = self.id();
            verdict = act(&now, Some(id))?;
        }
        let Verdict::Becomes(next) = verdict else { return Ok(now) };
        let bytes = record::encode_value(&next, self.level).unwrap();
        let mut read = record::decode_value(&bytes).unwrap();
        read.last_epoch = next.last_epoch;
        if self.level.0 == 0 {
            (read.previous_producer_id, read.next_producer_id) = (next.previous_producer_id, next.next_producer_id);
            read.version = next.version;
        }
        assert_eq!(read, next);
        assert!(follows(now.state, next.state), "{:?} → {:?}", now.state, next.state);
        assert!(next.producer.id != now.producer.id || next.producer.epoch >= now.producer.epoch);
        self.transaction = Some(next.clone());
        Ok(next)
    }

    fn init(&mut self, at: usize, continues: bool) {
        let former = self.producers[at].identity.filter(|_| continues);
        let request = InitProducerId { transactional_id: "x".into(), timeout_ms: 1000, former };
        let (level, now_ms) = (self.level, self.now_ms);
        let next = self.become_of(|transaction, id| transaction.init(&request, id, level, now_ms));
        if next.is_ok() {
            self.owner = None;
        }
        if let Ok(next) = next
            && next.state == TransactionState::Empty
        {
            self.owner = Some(at);
            assert!(next.producer.epoch < i16::MAX, "no producer is left that could fence it");
            self.producers[at] = Producer { identity: Some(next.producer), ..Producer::default() };
        }
    }

    fn write(&mut self, at: usize) {
        let producer = &self.producers[at];
        let Some(identity) = producer.identity.filter(|_| producer.in_doubt.is_none()) else { return };
        let partitions = TopicPartitions::from([(PARTITION.0.to_owned(), [PARTITION.1].into())]);
        let request =
            AddPartitions { transactional_id: "x".into(), producer: identity, partitions, version: self.level };
        let now_ms = self.now_ms;
        // The partition verifies only transactions that are not open there. Older clients, which keep their epoch,
        // always add the partition before their first write.
        let is_open = !self.partition.open.is_empty()
            && (self.partition.producer_id, self.partition.epoch) == (identity.id, identity.epoch)
            && (self.level.bumps_epoch() || !producer.open.is_empty());
        if !is_open && let Err(error) = self.become_of(|transaction, _| transaction.add(&request, now_ms)) {
            assert!(
                self.owner != Some(at) || error == TxnError::ConcurrentTransactions,
                "{error} is fatal for a producer"
            );
            return;
        }
        assert!(is_open || self.partition.open.is_empty(), "two transactions in one");
        (self.partition.producer_id, self.partition.epoch) = (identity.id, identity.epoch);
        self.next_value += 1;
        self.partition.open.push(self.next_value);
        self.producers[at].open.push(self.next_value);
    }

    fn end(&mut self, at: usize, commit: bool, is_lost: bool) {
        let commit = self.producers[at].in_doubt.unwrap_or(commit);
        let Some(identity) = self.producers[at].identity else { return };
        let is_empty = self.producers[at].open.is_empty() && self.producers[at].in_doubt.is_none();
        if is_empty && (commit || !self.level.bumps_epoch()) {
            // Clients know that there is nothing to end.
            return;
        }
        let request = EndTransaction { transactional_id: "x".into(), producer: identity, commit, version: self.level };
        let now_ms = self.now_ms;
        let ended = self.become_of(|transaction, id| transaction.end(&request, id, now_ms));
        if is_lost || ended == Err(TxnError::ConcurrentTransactions) {
            self.producers[at].in_doubt = Some(commit);
            return;
        }
        let producer = &mut self.producers[at];
        match ended {
            Ok(next) => {
                self.acknowledged.push((std::mem::take(&mut producer.open), commit));
                producer.in_doubt = None;
                if self.level.bumps_epoch() {
                    producer.identity = Some(next.completed(0).producer);
                }
            }
            // A fenced producer never learns the outcome of its transaction.
            Err(_) => *producer = Producer::default(),
        }
    }

    fn finish(&mut self, is_noted: bool) {
        let Some(ending) = self.transaction.clone().filter(|transaction| transaction.state.is_ending()) else { return };
        let partition = &mut self.partition;
        if ending.partitions.contains_key(PARTITION.0) && !partition.open.is_empty() {
            assert_eq!(partition.producer_id, ending.producer.id);
            assert!(ending.producer.epoch >= partition.epoch);
            assert!(!ending.version.bumps_epoch() || ending.producer.epoch > partition.epoch);
            let ended = if ending.state == TransactionState::PrepareCommit {
                &mut partition.committed
            } else {
                &mut partition.aborted
            };
            ended.append(&mut partition.open);
            partition.epoch = ending.producer.epoch;
        }
        if is_noted {
            let next = ending.completed(self.now_ms);
            assert!(follows(ending.state, next.state) && next.partitions.is_empty());
            self.transaction = Some(next);
        }
    }

    fn step(&mut self, op: Op) {
        self.now_ms += 1;
        match op {
            Op::Init { producer, continues } => self.init(producer, continues),
            Op::Write { producer } => self.write(producer),
            Op::End { producer, commit, is_lost } => self.end(producer, commit, is_lost),
            Op::TimeOut => {
                let (level, now_ms) = (self.level, self.now_ms);
                if self.become_of(|transaction, id| transaction.abort(id, level, now_ms)).is_ok() {
                    self.owner = None;
                }
            }
            Op::Finish { is_noted } => self.finish(is_noted),
        }
    }

    fn check(&self) {
        for (values, commit) in &self.acknowledged {
            let (existing, elsewhere) = match commit {
                true => (&self.partition.committed, &self.partition.aborted),
                false => (&self.partition.aborted, &self.partition.committed),
            };
            assert!(
                values.iter().all(|value| existing.contains(value) && !elsewhere.contains(value)),
                "{values:?} {commit}"
            );
        }
    }
}

/// Kafka's table of valid state transitions.
fn follows(before: TransactionState, after: TransactionState) -> bool {
    use TransactionState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
    match after {
        Empty => before.is_idle(),
        Ongoing | PrepareAbort => before.is_idle() || before == Ongoing,
        PrepareCommit => before == Ongoing,
        CompleteCommit => before == PrepareCommit,
        CompleteAbort => before == PrepareAbort,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn consumers_see_the_outcome_that_the_producer_received(
        ops in proptest::collection::vec(op(), 1..60),
        level in prop_oneof![Just(0_i16), Just(2)],
        epoch in prop_oneof![3 => Just(0_i16), 1 => i16::MAX - 12..i16::MAX - 1],
    ) {
        let mut world = World::new(TransactionVersion(level), epoch);
        for op in ops {
            world.step(op);
        }
        // Producers that are still in doubt retry until they get a response.
        for producer in 0..3 {
            for _ in 0..3 {
                if world.producers[producer].in_doubt.is_some() {
                    world.step(Op::End { producer, commit: true, is_lost: false });
                }
                world.step(Op::Finish { is_noted: true });
            }
        }
        world.step(Op::TimeOut);
        world.step(Op::Finish { is_noted: true });
        prop_assert!(world.partition.open.is_empty(), "a transaction stays open for ever");
        world.check();
    }
}
