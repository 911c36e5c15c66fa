//! Transactions without a coordinator: WriteTxnMarkers, fencing and `read_committed` fetches. Both brokers accept
//! unverified batches if `transaction.partition.verification.enable` is false.

use std::collections::BTreeSet;

use bytes::Bytes;
use harness::requests::text;
use kafka_protocol::messages::{
    DescribeProducersRequest, ProducerId, TransactionalId, WriteTxnMarkersRequest,
    describe_producers_request::TopicRequest,
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use tidemark_record::BatchBuilder;

use super::{
    fetch, list_offsets,
    producing::{T0, append, batch, create, filled, to_partition},
};
use crate::peer::Peer;

const TOPIC: &str = "ended";

fn marker(peer: &Peer, id: i64, epoch: i16, commit: bool, coordinator_epoch: i32) -> WritableTxnMarker {
    let topic = WritableTxnMarkerTopic::default().with_name(peer.topic(TOPIC)).with_partition_indexes(vec![0]);
    WritableTxnMarker::default()
        .with_producer_id(ProducerId(id))
        .with_producer_epoch(epoch)
        .with_transaction_result(commit)
        .with_coordinator_epoch(coordinator_epoch)
        .with_topics(vec![topic])
}

fn end(peer: &mut Peer, case: &str, marker: WritableTxnMarker) {
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    peer.ask(&format!("WriteTxnMarkers, {case}"), &request, 1);
}

fn within(id: i64, epoch: i16, sequence: i32) -> Bytes {
    filled(BatchBuilder::new().producer(id, epoch, sequence).transactional(), 1).build().expect("plain")
}

fn write(peer: &mut Peer, case: &str, batch: Bytes) {
    let request = to_partition(peer, TOPIC, 0, Some(batch)).with_transactional_id(Some(TransactionalId(text("t"))));
    peer.ask(&format!("Produce, in a transaction: {case}"), &request, 9);
}

fn look(peer: &mut Peer, when: &str) {
    for isolation in [0, 1] {
        for offset in [0, 2, 5, 6] {
            let mut request = fetch::request(peer, TOPIC, vec![fetch::partition(0, offset)]);
            request.isolation_level = isolation;
            peer.ask(&format!("Fetch, isolation {isolation} from {offset}, {when}"), &request, 11);
        }
        // The latest record is told apart from its marker only where there is one.
        let latest = if when == "one aborted" || when == "two open" { -3 } else { -1 };
        for timestamp in BTreeSet::from([-1, latest, T0]) {
            let mut request = list_offsets::request(peer, TOPIC, timestamp, -1);
            request.isolation_level = isolation;
            peer.ask(&format!("ListOffsets, isolation {isolation} {timestamp}, {when}"), &request, 7);
        }
    }
    let topic = TopicRequest::default().with_name(peer.topic(TOPIC)).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    peer.ask(&format!("DescribeProducers, {when}"), &request, 0);
}

pub fn run(peer: &mut Peer) {
    // Markers carry the current time, far from the records' timestamps. That would roll the segment, and Kafka ends a
    // fetch at a segment boundary.
    create(peer, TOPIC, 1, &[("segment.ms", "9223372036854775807")]);
    write(peer, "the first of 1", within(990_101, 0, 0));
    write(peer, "the first of 2", within(990_102, 0, 0));
    append(peer, TOPIC, batch(1));
    write(peer, "the second of 1", within(990_101, 0, 1));
    write(peer, "a repeat", within(990_101, 0, 1));
    write(
        peer,
        "not in the one that is open",
        filled(BatchBuilder::new().producer(990_101, 0, 2), 1).build().expect("plain"),
    );
    look(peer, "two open");
    end(peer, "1 aborts", marker(peer, 990_101, 0, false, 3));
    look(peer, "one aborted");
    end(peer, "of an older coordinator", marker(peer, 990_101, 0, false, 2));
    end(peer, "of an older producer", marker(peer, 990_101, -1, false, 3));
    end(peer, "1 aborts again", marker(peer, 990_101, 0, false, 3));
    write(peer, "the first of 3", within(990_103, 5, 0));
    end(peer, "2 commits under a later epoch", marker(peer, 990_102, 1, true, 3));
    write(peer, "the old epoch", within(990_102, 0, 1));
    write(peer, "the new epoch at 1", within(990_102, 1, 1));
    write(peer, "the new epoch at 0", within(990_102, 1, 0));
    look(peer, "two open again");
    end(peer, "an unknown producer commits", marker(peer, 990_109, 0, true, 0));
    write(peer, "at 4, behind a marker alone", within(990_109, 0, 4));
    end(peer, "3 aborts", marker(peer, 990_103, 5, false, 0));
    end(peer, "2 aborts", marker(peer, 990_102, 1, false, 3));
    look(peer, "all ended");
    refusals(peer);
}

fn refusals(peer: &mut Peer) {
    peer.ask("WriteTxnMarkers, none", &WriteTxnMarkersRequest::default(), 1);
    let good = marker(peer, 990_101, 0, true, 3);
    let mut unknown = good.clone();
    unknown.topics[0].partition_indexes = vec![9];
    end(peer, "an unknown partition", unknown);
    let mut nobody = good.clone();
    nobody.topics[0].name = text("nobody").into();
    end(peer, "an unknown topic", nobody);
    let mut topics_none = good;
    topics_none.topics.clear();
    end(peer, "no topics", topics_none);
    end(peer, "no producer", marker(peer, -1, 0, true, 3));
    end(peer, "a negative epoch of a new producer", marker(peer, 990_110, -1, true, 3));
    end(peer, "a negative coordinator", marker(peer, 990_111, 0, true, -1));
    let request = fetch::request(peer, TOPIC, vec![fetch::partition(0, 0)]);
    peer.ask("Fetch, behind all markers", &request, 11);
}
