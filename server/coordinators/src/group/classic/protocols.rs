//! Selects a protocol that all members support, and extracts the topics from consumer subscriptions.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use tidemark_wire::consumer_protocol::add_subscribed;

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
            add_subscribed(&metadata, &mut topics)?;
            last = Some(metadata);
        }
    }
    Some(topics)
}
