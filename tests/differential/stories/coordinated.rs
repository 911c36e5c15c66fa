//! Valid and invalid transactions through the coordinator, for each protocol version. `transactions` writes markers
//! directly.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, ListTransactionsRequest, ProduceRequest, ProducerId, TransactionalId,
    TxnOffsetCommitRequest, WriteTxnMarkersRequest,
    add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
    txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use tidemark_record::BatchBuilder;

use super::producing::{create, filled, text, to_partition};
use crate::peer::{PATIENCE, Peer};

const TOPIC: &str = "coordinated";
const GROUP: &str = "coordinated";
const NOBODY: (i64, i16) = (-1, -1);
/// TRANSACTIONAL_ID_NOT_FOUND.
const NOT_FOUND: i16 = 105;

/// The versions of a client's requests: InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn,
/// Produce.
#[derive(Clone, Copy)]
struct Client {
    name: &'static str,
    init: i16,
    add: i16,
    add_offsets: i16,
    commit: i16,
    end: i16,
    produce: i16,
}

const CLASSIC: [Client; 3] = [
    Client { name: "first", init: 0, add: 0, add_offsets: 0, commit: 0, end: 0, produce: 3 },
    Client { name: "classic", init: 4, add: 3, add_offsets: 3, commit: 3, end: 3, produce: 9 },
    Client { name: "abortable", init: 5, add: 3, add_offsets: 4, commit: 4, end: 4, produce: 11 },
];
/// A client with transaction version 2: the broker adds its partitions, and each transaction has its own epoch
/// (KIP-890).
const NEWEST: Client = Client { name: "newest", init: 5, add: 3, add_offsets: 4, commit: 5, end: 5, produce: 12 };

/// A transactional id over a peer.
struct TxnSession<'a> {
    peer: &'a mut Peer,
    client: Client,
    id: TransactionalId,
}

impl TxnSession<'_> {
    fn case(&self, api: &str, case: &str) -> String {
        format!("{api}, {}: {case}", self.client.name)
    }

    /// Waits until no transaction of the id is ending: until then anything may be answered with
    /// CONCURRENT_TRANSACTIONS.
    fn settle(&mut self) {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![self.id.clone()]);
        harness::eventually("the transaction has ended", PATIENCE, || {
            let found = self.peer.prepare(&request, 0).transaction_states.remove(0);
            (!found.transaction_state.starts_with("Prepare")).then_some(())
        });
    }

    fn init(&mut self, case: &str, timeout_ms: i32, former: (i64, i16)) -> (i64, i16) {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(timeout_ms);
        let request = match self.client.init {
            ..3 => request,
            _ => request.with_producer_id(ProducerId(former.0)).with_producer_epoch(former.1),
        };
        let answer = self.peer.ask(&self.case("InitProducerId", case), &request, self.client.init).expect("an answer");
        self.settle();
        (answer.producer_id.0, answer.producer_epoch)
    }

    fn add(&mut self, case: &str, producer: (i64, i16), partitions: &[(&str, i32)]) {
        let topics = partitions.iter().map(|(topic, partition)| {
            let name = if topic.starts_with("__") { text(topic).into() } else { self.peer.topic(topic) };
            AddPartitionsToTxnTopic::default().with_name(name).with_partitions(vec![*partition])
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(ProducerId(producer.0))
            .with_v3_and_below_producer_epoch(producer.1)
            .with_v3_and_below_topics(topics.collect());
        self.peer.ask(&self.case("AddPartitionsToTxn", case), &request, self.client.add);
    }

    fn add_offsets(&mut self, case: &str, producer: (i64, i16)) {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(producer.0))
            .with_producer_epoch(producer.1)
            .with_group_id(GroupId(self.peer.text(GROUP)));
        self.peer.ask(&self.case("AddOffsetsToTxn", case), &request, self.client.add_offsets);
    }

    fn commit(&mut self, case: &str, producer: (i64, i16), topic: &str) {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(1);
        let partition = partition.with_committed_metadata(Some(text("")));
        let topic = TxnOffsetCommitRequestTopic::default().with_name(self.peer.topic(topic));
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_group_id(GroupId(self.peer.text(GROUP)))
            .with_producer_id(ProducerId(producer.0))
            .with_producer_epoch(producer.1)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        self.peer.ask(&self.case("TxnOffsetCommit", case), &request, self.client.commit);
    }

    fn record(&self, producer: (i64, i16), partition: i32, sequence: i32) -> ProduceRequest {
        let batch = filled(BatchBuilder::new().producer(producer.0, producer.1, sequence).transactional(), 1);
        let request = to_partition(self.peer, TOPIC, partition, Some(batch.build().expect("plain")));
        request.with_transactional_id(Some(self.id.clone()))
    }

    fn write(&mut self, case: &str, producer: (i64, i16), sequence: i32) {
        self.write_to(case, producer, 0, sequence);
    }

    fn write_to(&mut self, case: &str, producer: (i64, i16), partition: i32, sequence: i32) {
        let request = self.record(producer, partition, sequence);
        self.peer.ask(&self.case("Produce", case), &request, self.client.produce);
    }

    /// Ends a transaction in one partition of which its coordinator knows nothing, under a later epoch.
    fn fence(&mut self, producer: (i64, i16), partition: i32) {
        let topic = WritableTxnMarkerTopic::default().with_name(self.peer.topic(TOPIC));
        let marker = WritableTxnMarker::default()
            .with_producer_id(ProducerId(producer.0))
            .with_producer_epoch(producer.1 + 1)
            .with_topics(vec![topic.with_partition_indexes(vec![partition])]);
        let answer = self.peer.prepare(&WriteTxnMarkersRequest::default().with_markers(vec![marker]), 1);
        assert_eq!(answer.markers[0].topics[0].partitions[0].error_code, 0);
    }

    fn end(&mut self, case: &str, producer: (i64, i16), committed: bool) -> (i64, i16) {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(producer.0))
            .with_producer_epoch(producer.1)
            .with_committed(committed);
        let answer = self.peer.ask(&self.case("EndTxn", case), &request, self.client.end).expect("an answer");
        self.settle();
        (answer.producer_id.0, answer.producer_epoch)
    }

    fn describe(&mut self, case: &str) {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![self.id.clone()]);
        self.peer.ask(&self.case("DescribeTransactions", case), &request, 0);
    }

    /// Sends every transactional request from a producer without a transaction.
    fn refused(&mut self, who: &str, producer: (i64, i16)) {
        self.add(who, producer, &[(TOPIC, 0)]);
        self.add_offsets(who, producer);
        self.write(who, producer, 0);
        self.commit(who, producer, TOPIC);
        self.end(&format!("{who} commits"), producer, true);
        self.end(&format!("{who} aborts"), producer, false);
    }
}

/// Checks the partition's own producer validation, independently of the coordinator.
fn judged_by_the_log(told: &mut TxnSession<'_>) {
    let producer = told.init("for partitions that do not know it", 60_000, NOBODY);
    told.fence(producer, 2);
    told.write_to("an old epoch, and a partition that was not added", producer, 2, 0);
    if told.client.produce < NEWEST.produce {
        told.add("a partition that does not know it", producer, &[(TOPIC, 3)]);
    }
    told.write_to("the second batch without the first", producer, 3, 1);
    told.write_to("the first batch", producer, 3, 0);
    told.write_to("the second batch behind it", producer, 3, 1);
    told.end("commits what there is", producer, true);
}

/// Partitions are added first, and the epoch stays.
fn classic(told: &mut TxnSession<'_>) {
    let producer = told.init("the first", 60_000, NOBODY);
    told.describe("nothing yet");
    told.write("a partition that was not added", producer, 0);
    told.commit("a group that was not added", producer, TOPIC);
    told.end("nothing to commit", producer, true);
    told.end("nothing to abort", producer, false);
    told.add("one of two is unknown", producer, &[(TOPIC, 0), ("nowhere", 0)]);
    told.add("an unknown partition", producer, &[(TOPIC, 9)]);
    told.add("an internal topic", producer, &[("__consumer_offsets", 0)]);
    told.add("one", producer, &[(TOPIC, 0)]);
    told.add("the marker is a duplicate", producer, &[(TOPIC, 0)]);
    told.write("the first", producer, 0);
    told.add_offsets("a group", producer);
    told.commit("a place", producer, TOPIC);
    told.commit("an offset for an unknown partition", producer, "nowhere");
    told.describe("open");
    told.end("commits", producer, true);
    told.describe("committed");
    told.end("commits again", producer, true);
    told.end("aborts what is committed", producer, false);
    told.write("behind the end", producer, 1);
    told.add("the next", producer, &[(TOPIC, 1)]);
    told.end("aborts", producer, false);
    told.end("aborts again", producer, false);
    told.end("commits what is aborted", producer, true);
    told.add("left open", producer, &[(TOPIC, 0)]);
    told.write("left open", producer, 1);
    told.init("while one is open", 60_000, NOBODY);
    let next = told.init("once that is aborted", 60_000, NOBODY);
    told.refused("a zombie", producer);
    told.refused("a stranger", (next.0 + 990_000, next.1));
    told.refused("a future epoch", (next.0, next.1 + 1));
    told.init("after an error", 60_000, next);
    told.init("after an error, its answer lost", 60_000, next);
    told.init("a zombie after an error", 60_000, producer);
    told.describe("at last");
}

fn newest(told: &mut TxnSession<'_>) {
    let first = told.init("the first", 60_000, NOBODY);
    told.end("nothing to commit", first, true);
    let first = told.end("nothing to abort", first, false);
    told.write("the first", first, 0);
    told.commit("a place", first, TOPIC);
    told.describe("open");
    let second = told.end("commits", first, true);
    told.end("commits again", first, true);
    told.end("aborts what is committed", first, false);
    told.describe("committed");
    told.commit("only an offset", second, TOPIC);
    told.write("the epoch before", first, 1);
    let third = told.end("aborts", second, false);
    told.end("aborts again", second, false);
    told.write("left open", third, 0);
    told.init("while one is open", 60_000, NOBODY);
    let next = told.init("once that is aborted", 60_000, NOBODY);
    told.refused("a zombie", third);
    told.refused("a stranger", (next.0 + 990_000, next.1));
    told.refused("a future epoch", (next.0, next.1 + 1));
    told.describe("at last");
}

fn refusals(told: &mut TxnSession<'_>) {
    for timeout_ms in [0, -1, 900_001] {
        told.init(&format!("a timeout of {timeout_ms} ms"), timeout_ms, NOBODY);
    }
    told.init("an id without an epoch", 60_000, (5, -1));
    told.init("an epoch without an id", 60_000, (-1, 5));
    told.refused("an id that nobody has", (990_001, 0));
    told.describe("an id that nobody has");
    told.id = TransactionalId(text(""));
    told.init("an empty id", 60_000, NOBODY);
    told.describe("an empty id");
}

/// The batched and verify-only requests that brokers send to each other.
fn among_brokers(peer: &mut Peer) {
    let id = |name: &str| TransactionalId(peer.text(name));
    let ids = [id("brokers"), id("nobody")];
    let mut told = TxnSession { peer, client: Client { name: "brokers", ..NEWEST }, id: ids[0].clone() };
    let producer = told.init("the first", 60_000, NOBODY);
    for version in 4..=5 {
        for verify_only in [true, false, true] {
            let transactions = ids.iter().map(|id| {
                let topic = AddPartitionsToTxnTopic::default().with_name(told.peer.topic(TOPIC));
                AddPartitionsToTxnTransaction::default()
                    .with_transactional_id(id.clone())
                    .with_producer_id(ProducerId(producer.0))
                    .with_producer_epoch(producer.1)
                    .with_verify_only(verify_only)
                    .with_topics(vec![topic.with_partitions(vec![i32::from(version) - 4])])
            });
            let request = AddPartitionsToTxnRequest::default().with_transactions(transactions.collect());
            let again = told.peer.answers.len();
            told.peer.ask(&format!("AddPartitionsToTxn {version}, verify {verify_only}, {again}"), &request, version);
        }
    }
}

fn list(peer: &mut Peer) {
    let all = ListTransactionsRequest::default().with_duration_filter(-1);
    for (case, version, request) in [
        ("all", 0, all.clone()),
        ("all", 2, all.clone()),
        ("open", 1, all.clone().with_state_filters(vec![text("Ongoing")])),
        ("open and nonsense", 1, all.clone().with_state_filters(vec![text("Ongoing"), text("Nonsense")])),
        ("passing states", 1, all.clone().with_state_filters(vec![text("Dead"), text("PrepareEpochFence")])),
        ("of an unknown producer", 1, all.clone().with_producer_id_filters(vec![ProducerId(990_001)])),
        ("for long", 1, all.clone().with_duration_filter(3_600_000)),
        ("a pattern", 2, all.clone().with_transactional_id_pattern(Some(text(".*-(first|newest)")))),
        ("no pattern", 2, all.with_transactional_id_pattern(Some(text("(")))),
    ] {
        peer.ask(&format!("ListTransactions {version}, {case}"), &request, version);
    }
}

/// Waits until the id's coordinator has loaded, and there are producer ids: Kafka has none before it has been asked for
/// the first.
fn prepare(peer: &mut Peer, id: &TransactionalId) {
    peer.await_coordinator(id);
    let unknown = DescribeTransactionsRequest::default().with_transactional_ids(vec![id.clone()]);
    let first = InitProducerIdRequest::default().with_transactional_id(None);
    harness::eventually("the coordinator has loaded", PATIENCE, || {
        let found = peer.prepare(&unknown, 0).transaction_states.remove(0);
        (found.error_code == NOT_FOUND && peer.prepare(&first, 4).error_code == 0).then_some(())
    });
}

pub fn tell(peer: &mut Peer) {
    create(peer, TOPIC, 4, &[]);
    peer.await_group(GROUP);
    for client in CLASSIC.into_iter().chain([NEWEST, Client { name: "refusals", ..CLASSIC[1] }]) {
        let id = TransactionalId(peer.text(client.name));
        prepare(peer, &id);
        let mut told = TxnSession { peer, client, id };
        match client.name {
            "newest" => newest(&mut told),
            "refusals" => refusals(&mut told),
            _ => classic(&mut told),
        }
        if client.name != "refusals" {
            judged_by_the_log(&mut told);
        }
    }
    among_brokers(peer);
    list(peer);
}

/// A record under the sequence that one of an aborted transaction had.
pub fn repeat(peer: &mut Peer, case: &str) {
    create(peer, TOPIC, 1, &[]);
    let id = TransactionalId(peer.text("repeats"));
    prepare(peer, &id);
    let mut told = TxnSession { peer, client: Client { name: "apart", ..CLASSIC[1] }, id };
    let producer = told.init("the first", 60_000, NOBODY);
    told.add("one", producer, &[(TOPIC, 0)]);
    told.write("the first", producer, 0);
    told.end("aborts", producer, false);
    told.add("the marker is a duplicate", producer, &[(TOPIC, 0)]);
    let request = told.record(producer, 0, 0);
    peer.ask(case, &request, CLASSIC[1].produce);
}
