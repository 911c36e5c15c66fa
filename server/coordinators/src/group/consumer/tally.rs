//! Counts the members' subscriptions and preferences incrementally, so that no query has to iterate over all members.

use std::collections::{BTreeMap, HashMap, hash_map::Entry};

use crate::group::record::ConsumerMember;

/// Counts of members.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct MemberCounts {
    /// The subscribers per topic name.
    pub topics: HashMap<String, usize>,
    /// The subscribers per regular expression.
    pub regexes: HashMap<String, usize>,
    /// The members per preferred assignor.
    assignors: BTreeMap<String, usize>,
    /// The members that use the classic protocol.
    pub classic: usize,
    /// The classic members per supported protocol name.
    classic_protocols: HashMap<String, usize>,
}

impl MemberCounts {
    pub fn add(&mut self, member: &ConsumerMember) {
        member.topics.iter().for_each(|topic| count(&mut self.topics, topic));
        member.regex().into_iter().for_each(|regex| count(&mut self.regexes, regex));
        if let Some(assignor) = &member.assignor {
            *self.assignors.entry(assignor.clone()).or_default() += 1;
        }
        if let Some(classic) = &member.classic {
            self.classic += 1;
            classic.protocols.iter().for_each(|(name, _)| count(&mut self.classic_protocols, name));
        }
    }

    pub fn remove(&mut self, member: &ConsumerMember) {
        member.topics.iter().for_each(|topic| discount(&mut self.topics, topic));
        member.regex().into_iter().for_each(|regex| discount(&mut self.regexes, regex));
        if let Some(assignor) = &member.assignor
            && let Some(count) = self.assignors.get_mut(assignor)
        {
            *count -= 1;
            if *count == 0 {
                self.assignors.remove(assignor);
            }
        }
        if let Some(classic) = &member.classic {
            self.classic -= 1;
            classic.protocols.iter().for_each(|(name, _)| discount(&mut self.classic_protocols, name));
        }
    }

    /// The assignor that most members prefer. Ties are broken by name.
    pub fn preferred_assignor(&self) -> Option<&str> {
        let best = self.assignors.iter().max_by(|(a, a_votes), (b, b_votes)| a_votes.cmp(b_votes).then(b.cmp(a)));
        best.map(|(name, _)| name.as_str())
    }

    /// Whether all members that speak the classic protocol support one of these.
    pub fn supports_any<'p>(&self, mut protocols: impl Iterator<Item = &'p str>) -> bool {
        protocols.any(|name| self.classic_protocols.get(name).copied().unwrap_or(0) == self.classic)
    }
}

fn count(counts: &mut HashMap<String, usize>, name: &str) {
    match counts.get_mut(name) {
        Some(count) => *count += 1,
        None => drop(counts.insert(name.to_owned(), 1)),
    }
}

fn discount(counts: &mut HashMap<String, usize>, name: &str) {
    if let Entry::Occupied(mut entry) = counts.entry(name.to_owned()) {
        *entry.get_mut() -= 1;
        if *entry.get() == 0 {
            entry.remove();
        }
    }
}
