//! The subscriptions and assignments that the members of a consumer group exchange through the coordinator.
//!
//! The client library writes version 0, because every client reads it, and reads only the fields of that version. The
//! coordinator reads and writes all versions for the classic members of a group with the consumer protocol. The bytes
//! come from other clients, so no memory is allocated for counts that exceed the input.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use crate::fields::{Reader, RecordError, TOPIC_NAME_LEN_MAX, Writer};

/// The protocol type of consumers; Kafka Connect has another.
pub const PROTOCOL_TYPE: &str = "consumer";
/// The version that is written. Later ones append the owned partitions and the rack.
const VERSION: i16 = 0;
/// The newest version whose assignments are written.
const NEWEST: i16 = 3;

/// Partitions by topic, in order.
pub type Partitions = BTreeMap<String, Vec<i32>>;

/// A member's subscription with the fields of all versions.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subscription {
    /// The version in which the member expects its assignment.
    pub version: i16,
    /// The subscribed topics.
    pub topics: Vec<String>,
    /// The partitions that the member has, by topic.
    pub owned: Vec<(String, Vec<i32>)>,
    /// The member's rack.
    pub rack_id: Option<String>,
}

impl Subscription {
    /// Decodes a subscription, or returns `None` if it is invalid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut topics = Vec::new();
        let (mut reader, version) = open_subscription(bytes, &mut topics).ok().filter(|(_, version)| *version >= 0)?;
        let owned = if version >= 1 { partitions(&mut reader).ok()? } else { Vec::new() };
        let _generation = if version >= 2 { reader.i32().ok()? } else { -1 };
        let rack_id = if version >= 3 { reader.nullable_string().ok()? } else { None };
        Some(Self { version, topics, owned, rack_id })
    }
}

/// The assignment of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Assignment {
    /// The assigned partitions, by topic.
    pub partitions: Vec<(String, Vec<i32>)>,
    /// Whether the assignor has added data of its own.
    pub has_user_data: bool,
}

impl Assignment {
    /// Decodes an assignment, or returns `None` if it is invalid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes, "an assignment");
        reader.i16().ok().filter(|version| *version >= 0)?;
        let partitions = partitions(&mut reader).ok()?;
        Some(Self { partitions, has_user_data: !user_data(&mut reader).ok()?.is_empty() })
    }

    /// Encodes an assignment for a member whose subscription has this version.
    pub fn encode(version: i16, partitions: &[(&str, Vec<i32>)]) -> Bytes {
        encode(version.min(NEWEST), partitions, |writer, (topic, partitions)| {
            writer.string(Some(topic), "a topic")?;
            writer.i32s(partitions.iter().copied())
        })
    }
}

/// Encodes the subscription with which a member joins.
pub fn subscription(topics: &[String]) -> Bytes {
    encode(VERSION, topics, |writer, topic| writer.string(Some(topic), "a topic"))
}

/// Decodes the topics of a subscription, or returns `None` if it is invalid.
pub fn subscribed(bytes: &[u8]) -> Option<Vec<String>> {
    let mut topics: Vec<String> = Vec::new();
    let (_, version) = open_subscription(bytes, &mut topics).ok()?;
    (version >= 0 && topics.iter().all(|topic| topic.len() <= TOPIC_NAME_LEN_MAX)).then_some(topics)
}

/// Adds the topics of a subscription to a set. Like Kafka's coordinator, it checks neither the version nor the names.
pub fn add_subscribed(bytes: &[u8], topics: &mut HashSet<String>) -> Option<()> {
    open_subscription(bytes, topics).ok().map(drop)
}

/// Encodes the assignment of one member.
pub fn assignment(partitions: &Partitions) -> Bytes {
    let named: Vec<_> = partitions.iter().map(|(topic, partitions)| (topic.as_str(), partitions.clone())).collect();
    Assignment::encode(VERSION, &named)
}

/// Decodes an assignment into sorted partitions, or returns `None` if it is invalid.
pub fn assigned(bytes: &[u8]) -> Option<Vec<(String, i32)>> {
    let mut all = Vec::new();
    for (topic, partitions) in Assignment::decode(bytes)?.partitions {
        // The name is copied for each partition, so its limit bounds the memory.
        if topic.len() > TOPIC_NAME_LEN_MAX {
            return None;
        }
        all.extend(partitions.into_iter().map(|partition| (topic.clone(), partition)));
    }
    all.sort_unstable();
    all.dedup();
    Some(all)
}

/// Writes a version, a list, and null user data. A name that is too long for the format gives an empty message.
fn encode<T>(version: i16, list: &[T], write: impl Fn(&mut Writer, &T) -> Result<(), RecordError>) -> Bytes {
    let mut writer = Writer::new(version, false);
    let written =
        writer.count(list.len(), "the topics").and_then(|()| list.iter().try_for_each(|one| write(&mut writer, one)));
    writer.null_count();
    written.map(|()| writer.out.into()).unwrap_or_default()
}

/// Reads the fields that every version has, and returns a reader of the rest with the version.
fn open_subscription<'a>(bytes: &'a [u8], topics: &mut impl Extend<String>) -> Result<(Reader<'a>, i16), RecordError> {
    let mut reader = Reader::new(bytes, "a subscription");
    let version = reader.i16()?;
    for _ in 0..reader.count()? {
        topics.extend([reader.string()?]);
    }
    user_data(&mut reader)?;
    Ok((reader, version))
}

fn partitions(reader: &mut Reader<'_>) -> Result<Vec<(String, Vec<i32>)>, RecordError> {
    (0..reader.count()?).map(|_| Ok((reader.string()?, reader.i32s()?))).collect()
}

/// Every negative length means null.
fn user_data<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], RecordError> {
    let len = reader.i32()?.max(0);
    reader.read(|fields| fields.bytes(len as usize))
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::{
        messages::{
            ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicName,
            consumer_protocol_assignment::TopicPartition,
        },
        protocol::{Decodable, Encodable, StrBytes},
    };
    use proptest::prelude::*;

    use super::*;

    fn text(text: &str) -> StrBytes {
        StrBytes::from_string(text.to_owned())
    }

    fn encoded(version: i16, their_message: &impl Encodable) -> Vec<u8> {
        let mut bytes = BytesMut::from(&version.to_be_bytes()[..]);
        their_message.encode(&mut bytes, version).unwrap();
        bytes.to_vec()
    }

    /// `t` with partitions 3 and 1.
    fn theirs() -> ConsumerProtocolAssignment {
        let topic = TopicPartition::default().with_topic(TopicName(text("t"))).with_partitions(vec![3, 1]);
        ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic])
    }

    #[test]
    fn other_clients_messages_are_decoded_in_every_version() {
        for version in 0..=3 {
            let their_message = ConsumerProtocolSubscription::default().with_topics(vec![text("b"), text("a")]);
            let their_message = their_message.with_user_data(Some(Bytes::from_static(b"sticky")));
            assert_eq!(
                subscribed(&encoded(version, &their_message)),
                Some(vec!["b".to_owned(), "a".to_owned()]),
                "{version}"
            );
            let got = assigned(&encoded(version, &theirs()));
            assert_eq!(got, Some(vec![("t".to_owned(), 1), ("t".to_owned(), 3)]), "{version}");
        }
    }

    #[test]
    fn other_clients_can_decode_our_messages() {
        let mut bytes = subscription(&["a".to_owned(), "b".to_owned()]).slice(2..);
        let read = ConsumerProtocolSubscription::decode(&mut bytes, VERSION).unwrap();
        assert_eq!((read.topics, read.user_data, bytes.len()), (vec![text("a"), text("b")], None, 0));
        let mut bytes = assignment(&Partitions::from([("t".to_owned(), vec![3, 1])])).slice(2..);
        assert_eq!((ConsumerProtocolAssignment::decode(&mut bytes, VERSION).unwrap(), bytes.len()), (theirs(), 0));
    }

    #[test]
    fn truncated_messages_and_wrong_counts_are_rejected() {
        let whole = encoded(1, &theirs());
        for len in 0..whole.len() {
            assert_eq!(assigned(&whole[..len]), None, "cut to {len}");
        }
        assert_eq!(assigned(&[0, 0, 0x7f, 0xff, 0xff, 0xff]), None);
        assert_eq!(subscribed(&[0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0]), None);
        assert_eq!(subscribed(&[0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0]), None, "a negative version");
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = (subscribed(&bytes), assigned(&bytes));
        }
    }
}
