//! Offsets that a producer commits for members of a consumer group, while partitions move from one member to another.

use harness::requests::text;
use kafka_protocol::{
    messages::{
        AddOffsetsToTxnRequest, GroupId, InitProducerIdRequest, OffsetCommitRequest, ProducerId, TransactionalId,
        TxnOffsetCommitRequest,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    protocol::StrBytes,
};
use tidemark_client::wire::newest::{PartitionOffset, TopicOffsets, TxnOffsetCommitRequestV6};

use super::{
    consumer_groups::{ask, beat, join_topic, owning},
    group_members::Member,
    group_offsets::commit,
    producing::create_for_groups,
};
use crate::peer::Peer;

const TOPIC: &str = "consumed-in-transactions";
const GROUP: &str = "consumers-in-transactions";

/// A producer that may commit offsets of the group.
fn begin(peer: &mut Peer) -> TxnOffsetCommitRequest {
    let id = TransactionalId(peer.text("of-consumers"));
    peer.await_coordinator(&id);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let producer = harness::eventually("a producer id", crate::peer::TIMEOUT, || {
        Some(peer.prepare(&init, 4)).filter(|response| response.error_code == 0)
    });
    let group = GroupId(peer.text(GROUP));
    let add = AddOffsetsToTxnRequest::default()
        .with_transactional_id(id.clone())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_group_id(group.clone());
    assert_eq!(peer.prepare(&add, 3).error_code, 0);
    TxnOffsetCommitRequest::default()
        .with_transactional_id(id)
        .with_group_id(group)
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
}

pub fn run(peer: &mut Peer) {
    let topic = create_for_groups(peer, TOPIC, 4);
    peer.await_group(GROUP);
    let request = join_topic(peer, GROUP, "a", TOPIC);
    let first = ask(peer, "in a transaction, the first joins", &request).member_epoch;
    let request = join_topic(peer, GROUP, "b", TOPIC);
    ask(peer, "in a transaction, the second joins", &request);
    let request = beat(peer, GROUP, "a", first);
    ask(peer, "in a transaction, the first learns of the revocation", &request);
    let begun = begin(peer);
    commits(peer, &begun, first, "before it has revoked");
    let request = owning(beat(peer, GROUP, "a", first), topic, &[0, 1]);
    let next = ask(peer, "in a transaction, the first has revoked", &request).member_epoch;
    ask(peer, "in a transaction, the second gets its partitions", &beat(peer, GROUP, "b", next));
    commits(peer, &begun, next, "after it has revoked");
    for (case, topic_id, generation_id) in
        [("its own", topic, next), ("a stale epoch", topic, next + 1), ("no such topic", uuid::Uuid::max(), next)]
    {
        let request = TxnOffsetCommitRequestV6 {
            transactional_id: begun.transactional_id.to_string(),
            group_id: begun.group_id.to_string(),
            producer_id: begun.producer_id.0,
            producer_epoch: begun.producer_epoch,
            generation_id,
            member_id: "a".into(),
            instance_id: None,
            topics: vec![TopicOffsets { topic_id, partitions: vec![PartitionOffset::default()] }],
        };
        peer.ask(&format!("TxnOffsetCommit v6, {case}"), &request, 6);
    }
}

/// Commits as the first member, which has this epoch, and as others.
fn commits(peer: &mut Peer, begun: &TxnOffsetCommitRequest, epoch: i32, when: &str) {
    let long: &'static str = "x".repeat(4097).leak();
    for (case, member_id, epoch, partition, note) in [
        ("its own", "a", epoch, 0, ""),
        ("its own, by the epoch before", "a", epoch - 1, 0, ""),
        ("its own, by an old epoch", "a", epoch - 2, 0, ""),
        ("another's, by the epoch before", "a", epoch - 1, 3, ""),
        ("another's, by the epoch before, with a long note", "a", epoch - 1, 3, long),
        ("another's", "a", epoch, 3, ""),
        ("a future epoch", "a", epoch + 1, 0, ""),
        ("a stranger's", "x", epoch, 0, ""),
        ("nobody's", "", -1, 0, ""),
    ] {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(1)
            .with_committed_metadata(Some(StrBytes::from_static_str(note)));
        let topic = TxnOffsetCommitRequestTopic::default().with_name(peer.topic(TOPIC));
        let request = begun
            .clone()
            .with_member_id(text(member_id))
            .with_generation_id(epoch)
            .with_topics(vec![topic.with_partitions(vec![partition.clone()])]);
        for version in [3, 5] {
            peer.ask(&format!("TxnOffsetCommit v{version}, {case}, {when}"), &request, version);
        }
        let member = Member { id: member_id.to_owned(), generation: epoch, instance: None };
        let mut request: OffsetCommitRequest = commit(peer, GROUP, &member, &[(TOPIC, partition.partition_index, 1)]);
        request.topics[0].partitions[0].committed_metadata = partition.committed_metadata;
        peer.ask(&format!("OffsetCommit v9, {case}, {when}"), &request, 9);
    }
}
