//! Selects a protocol that all members support, and extracts the topics from consumer subscriptions.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;

use super::member::Member;

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

/// How many members support each protocol.
#[derive(Debug, Default)]
pub(super) struct ProtocolSupport {
    members: HashMap<String, usize>,
    /// The memory used by all members' protocol metadata.
    pub bytes: usize,
}

/// The memory used by one member's protocol metadata.
pub(super) fn bytes_of(protocols: &[(String, Bytes)]) -> usize {
    protocols.iter().map(|(name, metadata)| size_of::<(String, Bytes)>() + name.len() + metadata.len()).sum()
}

impl ProtocolSupport {
    pub fn add(&mut self, protocols: &[(String, Bytes)]) {
        self.bytes += bytes_of(protocols);
        for (name, _) in protocols {
            *self.members.entry(name.clone()).or_default() += 1;
        }
    }

    pub fn remove(&mut self, protocols: &[(String, Bytes)]) {
        self.bytes -= bytes_of(protocols);
        for (name, _) in protocols {
            if let Some(count) = self.members.get_mut(name) {
                *count -= 1;
                if *count == 0 {
                    self.members.remove(name);
                }
            }
        }
    }

    /// Whether one of these protocols is supported by all `members`.
    pub fn any_common(&self, protocols: &[(String, Bytes)], members: usize) -> bool {
        protocols.iter().any(|(name, _)| self.members.get(name).copied().unwrap_or(0) == members)
    }

    /// The common protocol that most members prefer. Ties are broken by name.
    pub fn choose<'m>(&self, members: impl ExactSizeIterator<Item = &'m Member>) -> Option<String> {
        let count = members.len();
        let mut votes: HashMap<&str, usize> = HashMap::new();
        for member in members {
            let mut common = member.protocols.iter().filter(|(name, _)| self.members.get(name) == Some(&count));
            if let Some((name, _)) = common.next() {
                *votes.entry(name.as_str()).or_default() += 1;
            }
        }
        let best = votes.into_iter().max_by(|(a, a_votes), (b, b_votes)| a_votes.cmp(b_votes).then(b.cmp(a)));
        best.map(|(name, _)| name.to_owned())
    }
}

/// The topics that the members subscribe to, or `None` if a subscription cannot be parsed.
pub(super) fn subscribed<'m>(members: impl Iterator<Item = &'m Member>, protocol: &str) -> Option<HashSet<String>> {
    let mut topics = HashSet::new();
    let mut last: Option<Bytes> = None;
    for member in members {
        let metadata = member.metadata(protocol);
        // Members of one application usually send identical metadata.
        if last.as_ref() != Some(&metadata) {
            read_topics(&metadata, &mut topics)?;
            last = Some(metadata);
        }
    }
    Some(topics)
}

/// Parses the topics and user data of a subscription, which are the same in all versions.
fn read_topics(mut rest: &[u8], topics: &mut HashSet<String>) -> Option<()> {
    let _version = read::<2>(&mut rest)?;
    let count = i32::from_be_bytes(read(&mut rest)?);
    for _ in 0..count {
        let len = usize::try_from(i16::from_be_bytes(read(&mut rest)?)).ok()?;
        let (name, after) = rest.split_at_checked(len)?;
        let name = std::str::from_utf8(name).ok()?;
        if !topics.contains(name) {
            topics.insert(name.to_owned());
        }
        rest = after;
    }
    let user_data = i32::from_be_bytes(read(&mut rest)?);
    (user_data <= 0 || usize::try_from(user_data).ok()? <= rest.len()).then_some(())
}

fn read<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*head)
}
