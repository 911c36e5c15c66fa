//! Tests consumer group records against bytes written by Apache Kafka 4.3.1, and against malformed input.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::group::record::{ClassicMember, MemberState, OwnedPartitions, RecordKey};

const NOW: i64 = 1_700_000_000_000;
const TOPIC: Uuid = Uuid::from_u128(1 << 64 | 2);

fn hex(text: &str) -> Vec<u8> {
    (0..text.len() / 2).map(|at| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).unwrap()).collect()
}

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// A sample member of either protocol.
fn member(is_classic: bool) -> ConsumerMember {
    let only = |text: &str, so: bool| so.then(|| text.to_owned());
    let protocols = vec![("range".to_owned(), Bytes::from_static(&[1, 2]))];
    ConsumerMember {
        instance_id: only("i", is_classic),
        rack_id: only("r", is_classic),
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        topics: names(&["a", "b"]),
        regex: only("x.*", !is_classic),
        rebalance_timeout_ms: 300_000,
        assignor: only("range", !is_classic),
        classic: is_classic.then_some(ClassicMember { session_timeout_ms: 45_000, protocols }),
    }
}

fn current(state: MemberState, assigned: &[(i32, i32)], revoking: &[(i32, i32)]) -> CurrentAssignment {
    let owned = |partitions: &[(i32, i32)]| -> OwnedPartitions {
        let partitions: BTreeMap<i32, i32> = partitions.iter().copied().collect();
        if partitions.is_empty() { OwnedPartitions::new() } else { OwnedPartitions::from([(TOPIC, partitions)]) }
    };
    CurrentAssignment { epoch: 7, previous_epoch: 6, state, assigned: owned(assigned), revoking: owned(revoking) }
}

/// Returns records with the exact bytes that Kafka writes for them.
fn written() -> Vec<(ConsumerGroupRecord, &'static str, Option<&'static str>)> {
    use ConsumerGroupRecord as Record;
    let (m, regex): (Arc<str>, _) = ("m".into(), "x.*".to_owned());
    let target = Partitions::from([(TOPIC, BTreeSet::from([0, 1]))]);
    let resolved = ResolvedRegex { topics: names(&["xa", "xb"]), version: 9, resolved_ms: NOW };
    vec![
        (
            Record::Group(Some(GroupEpoch { epoch: 7, topics_hash: 0x0102_0304_0506_0708 })),
            "0003000167",
            Some("0000000000070100080102030405060708"),
        ),
        (Record::Group(Some(GroupEpoch { epoch: 7, topics_hash: 0 })), "0003000167", Some("00000000000700")),
        (Record::PartitionMetadata(false), "0004000167", None),
        (
            Record::Member(m.clone(), Some(Box::new(member(true)))),
            "000500016700016d",
            Some(
                "00000269027202630b2f3132372e302e302e31030261026200000493e000010011010000afc8020672616e676503010200\
                 00",
            ),
        ),
        (
            Record::Member(m.clone(), Some(Box::new(member(false)))),
            "000500016700016d",
            Some("0000000002630b2f3132372e302e302e31030261026204782e2a000493e00672616e676501000100"),
        ),
        (
            Record::TargetEpoch(Some(TargetEpoch { epoch: 7, assigned_ms: NOW })),
            "0006000167",
            Some("0000000000070100080000018bcfe56800"),
        ),
        (
            Record::Target(m.clone(), Some(Arc::new(target))),
            "000700016700016d",
            Some("000002000000000000000100000000000000020300000000000000010000"),
        ),
        (
            Record::Current(m, Some(current(MemberState::UnrevokedPartitions, &[(0, 5), (1, 7)], &[]))),
            "000800016700016d",
            Some(
                "000000000007000000060102000000000000000100000000000000020300000000000000010100090300000005000000070100",
            ),
        ),
        (
            Record::Regex(regex, Some(resolved)),
            "00100001670003782e2a",
            Some("00000303786103786200000000000000090000018bcfe5680000"),
        ),
    ]
}

fn read(key: &[u8], value: Option<&[u8]>) -> Result<(String, ConsumerGroupRecord), RecordError> {
    match RecordKey::decode(key)? {
        RecordKey::ConsumerGroup { group, key } => Ok((group, ConsumerGroupRecord::decode(key, value)?)),
        _ => Err(RecordError::Impossible("another kind of key")),
    }
}

#[test]
fn bytes_match_kafka() {
    for (record, key, value) in written() {
        let (key, value) = (hex(key), value.map(hex));
        assert_eq!(record.encode("g").unwrap(), (key.clone(), value.clone()), "{record:?}");
        assert_eq!(read(&key, value.as_deref()).unwrap(), ("g".to_owned(), record));
    }
}

#[test]
fn an_assignment_without_epochs_uses_the_member_epoch() {
    // The first is the format from before 4.2. The second has null under the tag, which Kafka can also write.
    let old = [
        "0000000000070000000600020000000000000001000000000000000202000000030002000000000000000100000000000000020200\
         0000030000",
        "0000000000070000000600020000000000000001000000000000000202000000030100010002000000000000000100000000000000\
         02020000000301000100\
         00",
    ];
    for old in old {
        let read = CurrentAssignment::decode(&hex(old)).unwrap();
        assert_eq!(read, current(MemberState::Stable, &[(3, 7)], &[(3, 7)]));
    }
}

#[test]
fn a_tombstone_has_no_value() {
    for (record, key, _) in written() {
        let (_, deleted) = read(&hex(key), None).unwrap();
        assert_eq!(deleted.encode("g").unwrap(), (hex(key), None), "{record:?}");
    }
}

proptest! {
    #[test]
    fn damaged_bytes_cause_no_panic(row in 0_usize..9, at in 0_usize..120, byte: u8, len in 0_usize..120) {
        let (_, key, value) = written().remove(row);
        let (mut key, mut value) = (hex(key), value.map(hex).unwrap_or_default());
        let end = key.len() + value.len();
        let target = if at % end < key.len() { key.get_mut(at % end) } else { value.get_mut(at % end - hex(written()[row].1).len()) };
        if let Some(target) = target {
            *target = byte;
        }
        value.truncate(len);
        let _ = read(&key, Some(&value));
    }
}
