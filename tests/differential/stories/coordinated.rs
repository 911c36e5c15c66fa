//! Valid and invalid transactions through the coordinator, for each protocol version. `transactions` writes markers
//! directly.

use harness::{requests::text, until};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, ListTransactionsRequest, ProduceRequest, ProducerId, TransactionalId,
    TxnOffsetCommitRequest, WriteTxnMarkersRequest,
    add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
    txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use tidemark_record::BatchBuilder;

use super::producing::{create, filled, to_partition};
use crate::peer::Peer;

const TOPIC: &str = "coordinated";
const GROUP: &str = "coordinated";
const NO_PRODUCER: (i64, i16) = (-1, -1);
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

/// Sends the requests of one transactional id to a broker.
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
        until("the transaction has ended", || {
            let found = self.peer.prepare(&request, 0).transaction_states.remove(0);
            !found.transaction_state.starts_with("Prepare")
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
        let response =
            self.peer.ask(&self.case("InitProducerId", case), &request, self.client.init).expect("an answer");
        self.settle();
        (response.producer_id.0, response.producer_epoch)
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
        let response = self.peer.prepare(&WriteTxnMarkersRequest::default().with_markers(vec![marker]), 1);
        assert_eq!(response.markers[0].topics[0].partitions[0].error_code, 0);
    }

    fn end(&mut self, case: &str, producer: (i64, i16), committed: bool) -> (i64, i16) {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(producer.0))
            .with_producer_epoch(producer.1)
            .with_committed(committed);
        let response = self.peer.ask(&self.case("EndTxn", case), &request, self.client.end).expect("an answer");
        self.settle();
        (response.producer_id.0, response.producer_epoch)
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
fn judged_by_the_log(session: &mut TxnSession<'_>) {
    let producer = session.init("for partitions that do not know it", 60_000, NO_PRODUCER);
    session.fence(producer, 2);
    session.write_to("an old epoch, and a partition that was not added", producer, 2, 0);
    if session.client.produce < NEWEST.produce {
        session.add("a partition that does not know it", producer, &[(TOPIC, 3)]);
    }
    session.write_to("the second batch without the first", producer, 3, 1);
    session.write_to("the first batch", producer, 3, 0);
    session.write_to("the second batch behind it", producer, 3, 1);
    session.end("commits what there is", producer, true);
}

/// Partitions are added first, and the epoch stays.
fn classic(session: &mut TxnSession<'_>) {
    let producer = session.init("the first", 60_000, NO_PRODUCER);
    session.describe("nothing yet");
    session.write("a partition that was not added", producer, 0);
    session.commit("a group that was not added", producer, TOPIC);
    session.end("nothing to commit", producer, true);
    session.end("nothing to abort", producer, false);
    session.add("one of two is unknown", producer, &[(TOPIC, 0), ("nowhere", 0)]);
    session.add("an unknown partition", producer, &[(TOPIC, 9)]);
    session.add("an internal topic", producer, &[("__consumer_offsets", 0)]);
    session.add("one", producer, &[(TOPIC, 0)]);
    session.add("the marker is a duplicate", producer, &[(TOPIC, 0)]);
    session.write("the first", producer, 0);
    session.add_offsets("a group", producer);
    session.commit("a place", producer, TOPIC);
    session.commit("an offset for an unknown partition", producer, "nowhere");
    session.describe("open");
    session.end("commits", producer, true);
    session.describe("committed");
    session.end("commits again", producer, true);
    session.end("aborts what is committed", producer, false);
    session.write("behind the end", producer, 1);
    session.add("the next", producer, &[(TOPIC, 1)]);
    session.end("aborts", producer, false);
    session.end("aborts again", producer, false);
    session.end("commits what is aborted", producer, true);
    session.add("left open", producer, &[(TOPIC, 0)]);
    session.write("left open", producer, 1);
    session.init("while one is open", 60_000, NO_PRODUCER);
    let next = session.init("once that is aborted", 60_000, NO_PRODUCER);
    session.refused("a zombie", producer);
    session.refused("a stranger", (next.0 + 990_000, next.1));
    session.refused("a future epoch", (next.0, next.1 + 1));
    session.init("after an error", 60_000, next);
    session.init("after an error, its answer lost", 60_000, next);
    session.init("a zombie after an error", 60_000, producer);
    session.describe("at last");
}

fn newest(session: &mut TxnSession<'_>) {
    let first = session.init("the first", 60_000, NO_PRODUCER);
    session.end("nothing to commit", first, true);
    let first = session.end("nothing to abort", first, false);
    session.write("the first", first, 0);
    session.commit("a place", first, TOPIC);
    session.describe("open");
    let second = session.end("commits", first, true);
    session.end("commits again", first, true);
    session.end("aborts what is committed", first, false);
    session.describe("committed");
    session.commit("only an offset", second, TOPIC);
    session.write("the epoch before", first, 1);
    let third = session.end("aborts", second, false);
    session.end("aborts again", second, false);
    session.write("left open", third, 0);
    session.init("while one is open", 60_000, NO_PRODUCER);
    let next = session.init("once that is aborted", 60_000, NO_PRODUCER);
    session.refused("a zombie", third);
    session.refused("a stranger", (next.0 + 990_000, next.1));
    session.refused("a future epoch", (next.0, next.1 + 1));
    session.describe("at last");
}

fn refusals(session: &mut TxnSession<'_>) {
    for timeout_ms in [0, -1, 900_001] {
        session.init(&format!("a timeout of {timeout_ms} ms"), timeout_ms, NO_PRODUCER);
    }
    session.init("an id without an epoch", 60_000, (5, -1));
    session.init("an epoch without an id", 60_000, (-1, 5));
    session.refused("an id that nobody has", (990_001, 0));
    session.describe("an id that nobody has");
    session.id = TransactionalId(text(""));
    session.init("an empty id", 60_000, NO_PRODUCER);
    session.describe("an empty id");
}

/// The batched and verify-only requests that brokers send to each other.
fn among_brokers(peer: &mut Peer) {
    let id = |name: &str| TransactionalId(peer.text(name));
    let ids = [id("brokers"), id("nobody")];
    let mut session = TxnSession { peer, client: Client { name: "brokers", ..NEWEST }, id: ids[0].clone() };
    let producer = session.init("the first", 60_000, NO_PRODUCER);
    for version in 4..=5 {
        for verify_only in [true, false, true] {
            let transactions = ids.iter().map(|id| {
                let topic = AddPartitionsToTxnTopic::default().with_name(session.peer.topic(TOPIC));
                AddPartitionsToTxnTransaction::default()
                    .with_transactional_id(id.clone())
                    .with_producer_id(ProducerId(producer.0))
                    .with_producer_epoch(producer.1)
                    .with_verify_only(verify_only)
                    .with_topics(vec![topic.with_partitions(vec![i32::from(version) - 4])])
            });
            let request = AddPartitionsToTxnRequest::default().with_transactions(transactions.collect());
            let again = session.peer.responses.len();
            session.peer.ask(
                &format!("AddPartitionsToTxn {version}, verify {verify_only}, {again}"),
                &request,
                version,
            );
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
    until("the coordinator has loaded", || {
        let found = peer.prepare(&unknown, 0).transaction_states.remove(0);
        found.error_code == NOT_FOUND && peer.prepare(&first, 4).error_code == 0
    });
}

pub fn run(peer: &mut Peer) {
    create(peer, TOPIC, 4, &[]);
    peer.await_group(GROUP);
    for client in CLASSIC.into_iter().chain([NEWEST, Client { name: "refusals", ..CLASSIC[1] }]) {
        let id = TransactionalId(peer.text(client.name));
        prepare(peer, &id);
        let mut session = TxnSession { peer, client, id };
        match client.name {
            "newest" => newest(&mut session),
            "refusals" => refusals(&mut session),
            _ => classic(&mut session),
        }
        if client.name != "refusals" {
            judged_by_the_log(&mut session);
        }
    }
    among_brokers(peer);
    list(peer);
}

/// Sends a record that reuses a sequence number of an aborted transaction.
pub fn repeat(peer: &mut Peer, case: &str) {
    create(peer, TOPIC, 1, &[]);
    let id = TransactionalId(peer.text("repeats"));
    prepare(peer, &id);
    let mut session = TxnSession { peer, client: Client { name: "apart", ..CLASSIC[1] }, id };
    let producer = session.init("the first", 60_000, NO_PRODUCER);
    session.add("one", producer, &[(TOPIC, 0)]);
    session.write("the first", producer, 0);
    session.end("aborts", producer, false);
    session.add("the marker is a duplicate", producer, &[(TOPIC, 0)]);
    let request = session.record(producer, 0, 0);
    peer.ask(case, &request, CLASSIC[1].produce);
}
