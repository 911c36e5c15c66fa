//! Kafka's `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment` (v0–3), which classic consumers embed in
//! JoinGroup and SyncGroup. In a consumer-protocol group, the coordinator reads and writes them in place of a group
//! leader.

use bytes::Bytes;

use super::topics::Topics;
use crate::group::record::Partitions;

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

/// The newest version whose assignments are written.
const NEWEST: i16 = 3;

/// A consumer's subscribed topics and owned partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    pub version: i16,
    pub topics: Vec<String>,
    pub owned: Partitions,
    pub rack_id: Option<String>,
}

impl Subscription {
    /// Parses a subscription, or returns `None` if it is malformed. Owned partitions of deleted topics are dropped.
    pub fn read(bytes: &[u8], topics: &Topics) -> Option<Self> {
        let mut rest = ByteReader(bytes);
        let version = rest.i16()?;
        if version < 0 {
            return None;
        }
        let names = (0..rest.count()?).map(|_| rest.string()?).collect::<Option<Vec<_>>>()?;
        rest.user_data()?;
        let owned = if version >= 1 { rest.partitions(topics)? } else { Partitions::new() };
        let _generation = if version >= 2 { rest.i32()? } else { -1 };
        let rack_id = if version >= 3 { rest.string()? } else { None };
        Some(Self { version, topics: names, owned, rack_id })
    }
}

/// Parses a leader's assignment. Returns `None` if it is malformed or has user data, which a conversion would lose.
pub(super) fn read_assignment(bytes: &[u8], topics: &Topics) -> Option<Partitions> {
    if bytes.is_empty() {
        return Some(Partitions::new());
    }
    let mut rest = ByteReader(bytes);
    let _version = rest.i16().filter(|version| *version >= 0)?;
    let assigned = rest.partitions(topics)?;
    (rest.user_data()? == 0).then_some(assigned)
}

/// An assignment for a consumer whose subscription has this version. Topics that are not there any more are left out.
pub(super) fn write_assignment(version: i16, assigned: &Partitions, topics: &Topics) -> Bytes {
    let named: Vec<_> =
        assigned.iter().filter_map(|(id, partitions)| Some((topics.name_of(*id)?, partitions))).collect();
    let mut out = version.min(NEWEST).to_be_bytes().to_vec();
    let count = |len: usize| i32::try_from(len).unwrap_or(i32::MAX).to_be_bytes();
    out.extend(count(named.len()));
    for (name, partitions) in named {
        // Names of topics are short.
        out.extend(i16::try_from(name.len()).unwrap_or(i16::MAX).to_be_bytes());
        out.extend_from_slice(name.as_bytes());
        out.extend(count(partitions.len()));
        partitions.iter().for_each(|partition| out.extend(partition.to_be_bytes()));
    }
    out.extend((-1_i32).to_be_bytes());
    out.into()
}

/// A reader over untrusted bytes.
struct ByteReader<'a>(&'a [u8]);

impl ByteReader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*head)
    }

    fn i16(&mut self) -> Option<i16> {
        self.take().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    /// Reads an array length and checks it against the remaining bytes.
    fn count(&mut self) -> Option<usize> {
        usize::try_from(self.i32()?).ok().filter(|count| *count <= self.0.len())
    }

    /// Reads a nullable string. The outer `None` means that the input is truncated.
    fn string(&mut self) -> Option<Option<String>> {
        let Ok(len) = usize::try_from(self.i16()?) else { return Some(None) };
        let (text, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(Some(std::str::from_utf8(text).ok()?.to_owned()))
    }

    /// Skips the assignor's user data and returns its length.
    fn user_data(&mut self) -> Option<usize> {
        let len = usize::try_from(self.i32()?).unwrap_or(0);
        self.0 = self.0.split_at_checked(len)?.1;
        Some(len)
    }

    fn partitions(&mut self, topics: &Topics) -> Option<Partitions> {
        let mut partitions = Partitions::new();
        for _ in 0..self.count()? {
            let name = self.string()??;
            let found = (0..self.count()?).map(|_| self.i32()).collect::<Option<Vec<_>>>()?;
            if let Some(topic) = topics.get(&name) {
                partitions.entry(topic.id).or_default().extend(found);
            }
        }
        Some(partitions)
    }
}
