//! Assigns partitions to the members of a group, like Kafka's assignors of the same names. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::wire::consumer_protocol::Partitions;

/// An assignment strategy. All members of a group must support the one that is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assignor {
    /// Each member gets a contiguous range of each topic, so that co-partitioned topics stay together.
    Range,
    /// The partitions of all topics go to the members in turn.
    RoundRobin,
}

/// A member, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Subscriber {
    pub(super) member_id: String,
    pub(super) instance_id: Option<String>,
    pub(super) topics: BTreeSet<String>,
}

/// The assigned partitions by member id.
pub(super) type Shares = BTreeMap<String, Partitions>;

impl Assignor {
    /// The supported assignors in order of preference. Every Kafka client supports the first.
    pub(super) const ALL: [Self; 2] = [Self::Range, Self::RoundRobin];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
        }
    }

    /// Assigns topics with these partition counts. Every member gets an entry, which may be empty.
    pub(super) fn assign(self, mut members: Vec<Subscriber>, topics: &BTreeMap<String, i32>) -> Shares {
        // A static member keeps its rank when it rejoins with a new member id.
        members.sort_by(|one, other| one.rank().cmp(&other.rank()));
        let mut shares: Shares = members.iter().map(|member| (member.member_id.clone(), Partitions::new())).collect();
        let mut give = |member: &Subscriber, topic: &str, partition: i32| {
            let share = shares.entry(member.member_id.clone()).or_default();
            share.entry(topic.to_owned()).or_default().push(partition);
        };
        let mut turn = 0;
        for (topic, &partitions) in topics {
            let readers: Vec<_> = members.iter().filter(|member| member.topics.contains(topic)).collect();
            if readers.is_empty() {
                continue;
            }
            for partition in 0..partitions {
                let reader = match self {
                    Self::Range => readers.get(run(partition, partitions, readers.len())).copied(),
                    Self::RoundRobin => next_reader(&members, topic, &mut turn),
                };
                reader.into_iter().for_each(|reader| give(reader, topic, partition));
            }
        }
        shares
    }
}

impl Subscriber {
    fn rank(&self) -> (bool, &str) {
        (self.instance_id.is_none(), self.instance_id.as_deref().unwrap_or(&self.member_id))
    }
}

/// Returns the member whose range contains the partition. The first ranges take the remainder.
fn run(partition: i32, partitions: i32, readers: usize) -> usize {
    let (partition, partitions) = (partition as usize, partitions as usize);
    let (len, longer) = (partitions / readers, partitions % readers);
    let in_longer = longer * (len + 1);
    if partition < in_longer { partition / (len + 1) } else { longer + (partition - in_longer) / len }
}

/// Returns the next member in turn that subscribes to the topic.
fn next_reader<'a>(members: &'a [Subscriber], topic: &str, turn: &mut usize) -> Option<&'a Subscriber> {
    let places = (0..members.len()).map(|step| (*turn + step) % members.len());
    let (place, reader) = places
        .filter_map(|place| members.get(place).map(|member| (place, member)))
        .find(|(_, member)| member.topics.contains(topic))?;
    *turn = place + 1;
    Some(reader)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn member(id: &str, topics: &[&str]) -> Subscriber {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        Subscriber { member_id: id.to_owned(), instance_id: None, topics }
    }

    fn topics(counts: &[(&str, i32)]) -> BTreeMap<String, i32> {
        counts.iter().map(|(topic, count)| ((*topic).to_owned(), *count)).collect()
    }

    /// `a: x0 x1 | b: x2`
    fn shown(shares: &Shares) -> String {
        let share = |(member, share): (&String, &Partitions)| {
            let each =
                |(topic, all): (&String, &Vec<i32>)| all.iter().map(|one| format!(" {topic}{one}")).collect::<String>();
            format!("{member}:{}", share.iter().map(each).collect::<Vec<String>>().concat())
        };
        shares.iter().map(share).collect::<Vec<_>>().join(" | ")
    }

    #[test]
    fn range_assigns_consecutive_partitions_of_each_topic() {
        let members = || vec![member("b", &["x", "y"]), member("a", &["x", "y"])];
        let shares = Assignor::Range.assign(members(), &topics(&[("x", 3), ("y", 3)]));
        assert_eq!(shown(&shares), "a: x0 x1 y0 y1 | b: x2 y2");
        let one = Assignor::Range.assign(members(), &topics(&[("x", 1)]));
        assert_eq!(shown(&one), "a: x0 | b:");
    }

    #[test]
    fn round_robin_continues_across_topics() {
        let members = vec![member("a", &["x", "y"]), member("b", &["x", "y"])];
        let shares = Assignor::RoundRobin.assign(members, &topics(&[("x", 3), ("y", 3)]));
        assert_eq!(shown(&shares), "a: x0 x2 y1 | b: x1 y0 y2");
        let members = vec![member("a", &["x"]), member("b", &["x", "y"]), member("c", &["x", "y"])];
        let shares = Assignor::RoundRobin.assign(members, &topics(&[("x", 1), ("y", 2)]));
        assert_eq!(shown(&shares), "a: x0 | b: y0 | c: y1");
    }

    #[test]
    fn static_members_are_ordered_by_instance_id() {
        let named = |id: &str, name: &str| Subscriber { instance_id: Some(name.to_owned()), ..member(id, &["x"]) };
        let members = vec![member("0", &["x"]), named("9", "one"), named("1", "two")];
        let shares = Assignor::Range.assign(members, &topics(&[("x", 3)]));
        assert_eq!(shown(&shares), "0: x2 | 1: x1 | 9: x0");
    }

    proptest! {
        #[test]
        fn every_subscribed_partition_is_assigned_to_one_subscriber(
            wants in proptest::collection::vec(proptest::collection::btree_set("[x-z]", 0..3), 1..6),
            counts in proptest::collection::btree_map("[x-z]", 0..9_i32, 0..4),
        ) {
            let members: Vec<_> = wants.iter().enumerate().map(|(id, topics)| Subscriber {
                member_id: id.to_string(), instance_id: None, topics: topics.clone(),
            }).collect();
            for assignor in Assignor::ALL {
                let shares = assignor.assign(members.clone(), &counts);
                prop_assert_eq!(shares.len(), members.len());
                let mut given = Vec::new();
                for member in &members {
                    for (topic, partitions) in &shares[&member.member_id] {
                        prop_assert!(member.topics.contains(topic));
                        given.extend(partitions.iter().map(|partition| (topic.clone(), *partition)));
                    }
                }
                given.sort();
                let wanted = counts.iter().filter(|(topic, _)| wants.iter().any(|topics| topics.contains(*topic)));
                let all: Vec<_> = wanted.flat_map(|(topic, count)| (0..*count).map(|p| (topic.clone(), p))).collect();
                prop_assert_eq!(given, all);
            }
        }
    }
}
