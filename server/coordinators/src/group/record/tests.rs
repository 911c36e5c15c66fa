//! Tests records against bytes written by Apache Kafka 4.3.1, and against malformed input.

use bytes::Bytes;
use proptest::prelude::*;
use uuid::Uuid;

use super::*;

const NOW: i64 = 1_700_000_000_000;

fn hex(text: &str) -> Vec<u8> {
    (0..text.len() / 2).map(|at| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).unwrap()).collect()
}

fn offset(version: i16) -> OffsetCommitValue {
    OffsetCommitValue {
        offset: 42,
        leader_epoch: if version >= 3 { 9 } else { -1 },
        metadata: "note".to_owned(),
        commit_ms: NOW,
        expire_ms: (version == 1).then_some(NOW + 500),
        topic_id: if version >= 4 { Uuid::from_u128(1 << 64 | 2) } else { Uuid::nil() },
    }
}

fn group(version: i16) -> GroupMetadataValue {
    let member = MemberValue {
        member_id: "m-1".to_owned(),
        group_instance_id: (version >= 3).then(|| "i".to_owned()),
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        rebalance_timeout_ms: if version >= 1 { 300_000 } else { -1 },
        session_timeout_ms: 45_000,
        subscription: Bytes::from_static(&[1, 2]),
        assignment: Bytes::from_static(&[3]),
    };
    GroupMetadataValue {
        protocol_type: "consumer".to_owned(),
        generation: 5,
        protocol: Some("range".to_owned()),
        leader: Some("m-1".to_owned()),
        state_since_ms: if version >= 2 { NOW } else { -1 },
        members: vec![member],
    }
}

const OFFSETS: [&str; 5] = [
    "0000000000000000002a00046e6f74650000018bcfe56800",
    "0001000000000000002a00046e6f74650000018bcfe568000000018bcfe569f4",
    "0002000000000000002a00046e6f74650000018bcfe56800",
    "0003000000000000002a0000000900046e6f74650000018bcfe56800",
    "0004000000000000002a00000009056e6f74650000018bcfe5680001001000000000000000010000000000000002",
];

const GROUPS: [&str; 5] = [
    "00000008636f6e73756d657200000005000572616e676500036d2d310000000100036d2d31000163000a2f3132372e302e302e31\
     0000afc80000000201020000000103",
    "00010008636f6e73756d657200000005000572616e676500036d2d310000000100036d2d31000163000a2f3132372e302e302e31\
     000493e00000afc80000000201020000000103",
    "00020008636f6e73756d657200000005000572616e676500036d2d310000018bcfe568000000000100036d2d31000163000a2f31\
     32372e302e302e31000493e00000afc80000000201020000000103",
    "00030008636f6e73756d657200000005000572616e676500036d2d310000018bcfe568000000000100036d2d3100016900016300\
     0a2f3132372e302e302e31000493e00000afc80000000201020000000103",
    "000409636f6e73756d6572000000050672616e6765046d2d310000018bcfe5680002046d2d31026902630b2f3132372e302e302e\
     31000493e00000afc803010202030000",
];

#[test]
fn keys_are_those_of_kafka() {
    let partition = 7;
    let key = RecordKey::Offset { group: "g".to_owned(), topic: "t".to_owned(), partition };
    assert_eq!(RecordKey::decode(&hex("000000016700017400000007")), Ok(key));
    let written = hex("000100056772c3bc7000017400000007");
    let key = RecordKey::Offset { group: "grüp".to_owned(), topic: "t".to_owned(), partition };
    assert_eq!(RecordKey::decode(&written), Ok(key));
    assert_eq!(RecordKey::of_offset("grüp", "t", partition), Ok(written));
    let written = hex("0002000167");
    assert_eq!(RecordKey::decode(&written), Ok(RecordKey::Group { group: "g".to_owned() }));
    assert_eq!(RecordKey::of_group("g"), Ok(written));
    assert_eq!(RecordKey::decode(&hex("0009000167")), Ok(RecordKey::Unknown(9)));
    assert_eq!(RecordKey::of_group(&"g".repeat(40_000)), Err(RecordError::TooLong("the group id")));
}

#[test]
fn every_version_of_a_value_is_read() {
    for (version, (kafkas_offset, kafkas_group)) in (0..).zip(OFFSETS.iter().zip(GROUPS)) {
        assert_eq!(OffsetCommitValue::decode(&hex(kafkas_offset)), Ok(offset(version)), "v{version}");
        let kafkas_group = kafkas_group.replace(' ', "");
        assert_eq!(GroupMetadataValue::decode(&hex(&kafkas_group)), Ok(group(version)), "v{version}");
    }
    let unknown = RecordError::Version { what: "an offset's value", version: 5 };
    assert_eq!(OffsetCommitValue::decode(&[0, 5, 1]), Err(unknown));
    assert!(GroupMetadataValue::decode(&[0xff, 0xff]).is_err());
}

#[test]
fn the_encoding_matches_kafkas() {
    assert_eq!(offset(4).encode(), Ok(hex(OFFSETS[4])));
    assert_eq!(offset(1).encode(), Ok(hex(OFFSETS[1])));
    let plain = OffsetCommitValue { metadata: String::new(), topic_id: Uuid::nil(), ..offset(4) };
    assert_eq!(plain.encode(), Ok(hex("0004000000000000002a00000009010000018bcfe5680000")));
    assert_eq!(group(3).encode(), Ok(hex(GROUPS[3])));
    let empty = GroupMetadataValue { generation: 6, protocol: None, leader: None, members: vec![], ..group(3) };
    let written = hex("00030008636f6e73756d657200000006ffffffff0000018bcfe5680000000000");
    assert_eq!(empty.encode(), Ok(written.clone()));
    assert_eq!(GroupMetadataValue::decode(&written), Ok(empty));
}

#[test]
fn tags_of_newer_brokers_are_skipped() {
    let mut bytes = hex(OFFSETS[4]);
    let tagged = bytes.len() - 19;
    bytes[tagged] = 2;
    bytes.extend([9, 3, 1, 2, 3]);
    assert_eq!(OffsetCommitValue::decode(&bytes), Ok(offset(4)));
    // A malformed topic id must not lose the offset.
    bytes.splice(tagged.., [1, 0, 2, 7, 7]);
    assert_eq!(OffsetCommitValue::decode(&bytes), Ok(OffsetCommitValue { topic_id: Uuid::nil(), ..offset(4) }));
}

#[test]
fn truncated_records_and_wrong_counts_are_rejected() {
    for bytes in OFFSETS.map(hex) {
        for len in 0..bytes.len() {
            assert!(OffsetCommitValue::decode(&bytes[..len]).is_err(), "{len}");
        }
    }
    for bytes in GROUPS.map(|text| hex(&text.replace(' ', ""))) {
        for len in 0..bytes.len() {
            assert!(GroupMetadataValue::decode(&bytes[..len]).is_err(), "{len}");
        }
    }
    let mut group = hex(&GROUPS[3].replace(' ', ""));
    let count = group.windows(4).rposition(|four| four == [0, 0, 0, 1]).unwrap();
    let members = group.windows(4).position(|four| four == [0, 0, 0, 1]).unwrap();
    for (at, name) in [(members, "members"), (count, "assignment")] {
        let before = group[at..at + 4].to_vec();
        for lie in [i32::MAX, -1, -2, 60] {
            group[at..at + 4].copy_from_slice(&lie.to_be_bytes());
            assert!(GroupMetadataValue::decode(&group).is_err(), "{lie} {name}");
        }
        group[at..at + 4].copy_from_slice(&before);
    }
    assert!(GroupMetadataValue::decode(&group).is_ok());
}

proptest! {
    #[test]
    fn damaged_records_never_panic(which in 0_usize..10, place: usize, byte: u8, key: Vec<u8>) {
        let all: Vec<_> = OFFSETS.iter().chain(&GROUPS).collect();
        let mut bytes = hex(&all[which].replace(' ', ""));
        let place = place % bytes.len();
        bytes[place] = byte;
        let _ = OffsetCommitValue::decode(&bytes);
        if let Ok(group) = GroupMetadataValue::decode(&bytes) {
            prop_assert!(group.members.len() <= bytes.len());
            let now = crate::group::classic::CurrentTime { mono_ms: 0, wall_ms: 0 };
            let _ = crate::group::classic::Group::loaded("g", group, now);
        }
        let _ = RecordKey::decode(&key);
        let _ = RecordKey::decode(&bytes);
    }

    #[test]
    fn written_values_round_trip(
        offset: i64, leader_epoch: i32, metadata in ".{0,40}", commit_ms: i64, expires: bool, id: u128,
    ) {
        let expire_ms = expires.then_some(77);
        let (leader_epoch, topic_id) = if expires { (-1, Uuid::nil()) } else { (leader_epoch, Uuid::from_u128(id)) };
        let value = OffsetCommitValue { offset, leader_epoch, metadata, commit_ms, expire_ms, topic_id };
        prop_assert_eq!(OffsetCommitValue::decode(&value.encode().unwrap()), Ok(value));
    }
}
