//! The subscriptions and assignments that the members of a consumer group exchange through the coordinator.
//!
//! Version 0 is written, because every client reads it. Of later versions, only the fields of version 0 are read. The
//! bytes come from other clients, so no memory is allocated for counts that exceed the input.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};

/// The protocol type of consumers; Kafka Connect has another.
pub const PROTOCOL_TYPE: &str = "consumer";
/// The version that is written. Later ones append the owned partitions and the rack.
const VERSION: i16 = 0;
/// The length of null user data.
const NULL: i32 = -1;
/// The longest topic name. The name is copied for each partition, so this limit bounds the memory.
const TOPIC_LEN_MAX: usize = 249;

/// Partitions by topic, in order.
pub type Partitions = BTreeMap<String, Vec<i32>>;

/// Encodes the subscription with which a member joins.
pub fn subscription(topics: &[String]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    put_count(&mut bytes, topics.len());
    topics.iter().for_each(|topic| put_text(&mut bytes, topic));
    bytes.put_i32(NULL);
    bytes.freeze()
}

/// Decodes the topics of a subscription, or returns `None` if it is invalid.
pub fn subscribed(bytes: &[u8]) -> Option<Vec<String>> {
    let mut reader = Reader::open(bytes)?;
    let mut topics = Vec::new();
    for _ in 0..reader.int()? {
        topics.push(reader.topic()?);
    }
    reader.user_data()?;
    Some(topics)
}

/// Encodes the assignment of one member.
pub fn assignment(partitions: &Partitions) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    put_count(&mut bytes, partitions.len());
    for (topic, partitions) in partitions {
        put_text(&mut bytes, topic);
        put_count(&mut bytes, partitions.len());
        partitions.iter().for_each(|partition| bytes.put_i32(*partition));
    }
    bytes.put_i32(NULL);
    bytes.freeze()
}

/// Decodes an assignment into sorted partitions, or returns `None` if it is invalid. Empty input is an empty
/// assignment.
pub fn assigned(bytes: &[u8]) -> Option<Vec<(String, i32)>> {
    let mut reader = Reader::open(bytes)?;
    let mut partitions = Vec::new();
    for _ in 0..reader.int()? {
        let topic = reader.topic()?;
        for _ in 0..reader.int()? {
            partitions.push((topic.clone(), reader.int()?));
        }
    }
    reader.user_data()?;
    partitions.sort_unstable();
    partitions.dedup();
    Some(partitions)
}

fn put_count(bytes: &mut BytesMut, count: usize) {
    bytes.put_i32(i32::try_from(count).unwrap_or(i32::MAX));
}

/// The length of a topic name always fits into 16 bits.
fn put_text(bytes: &mut BytesMut, text: &str) {
    bytes.put_i16(i16::try_from(text.len()).unwrap_or(i16::MAX));
    bytes.put_slice(text.as_bytes());
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Starts reading after the version.
    fn open(bytes: &'a [u8]) -> Option<Self> {
        let (version, rest) = bytes.split_first_chunk()?;
        (i16::from_be_bytes(*version) >= 0).then_some(Self(rest))
    }

    fn int(&mut self) -> Option<i32> {
        let (int, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(i32::from_be_bytes(*int))
    }

    fn topic(&mut self) -> Option<String> {
        let (len, rest) = self.0.split_first_chunk()?;
        let len = usize::try_from(i16::from_be_bytes(*len)).ok().filter(|len| *len <= TOPIC_LEN_MAX)?;
        let (text, rest) = rest.split_at_checked(len)?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).ok()
    }

    fn user_data(&mut self) -> Option<()> {
        let len = usize::try_from(self.int()?.max(0)).ok()?;
        self.0 = self.0.get(len..)?;
        Some(())
    }
}

#[cfg(test)]
mod tests {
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
