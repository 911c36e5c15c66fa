//! The assignors must give every partition to exactly one subscriber, evenly and with as few moves as possible.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use proptest::prelude::*;
use tokio::time::Instant;
use uuid::Uuid;

use crate::group::{
    consumer::assign::{Assignor, AssignorMember, Subscriptions},
    record::Partitions,
};

/// Members with their subscriptions and previous targets. Topics are identified by number.
#[derive(Debug, Clone)]
struct Case {
    /// Partitions by topic.
    topics: Vec<i32>,
    /// Topics by member.
    members: Vec<Vec<usize>>,
    targets: Vec<Partitions>,
}

fn id(topic: usize) -> Uuid {
    Uuid::from_u128(topic as u128)
}

impl Case {
    fn assign(&self, assignor: Assignor) -> Vec<Partitions> {
        let mut subscriptions = Subscriptions::default();
        let ids: Vec<Arc<str>> = (0..self.members.len()).map(|member| format!("m{member:04}").into()).collect();
        let nothing = Partitions::new();
        let members = self.members.iter().enumerate().map(|(index, topics)| AssignorMember {
            id: &ids[index],
            instance_id: None,
            subscription: subscriptions.add(topics.iter().map(|topic| (id(*topic), self.topics[*topic])).collect()),
            target: self.targets.get(index).unwrap_or(&nothing),
        });
        let members: Vec<_> = members.collect();
        assignor.assign(&members, &subscriptions)
    }

    /// Checks that each subscribed partition has exactly one owner, which subscribes to its topic.
    fn check(&self, assigned: &[Partitions]) {
        let mut owners: BTreeMap<(Uuid, i32), usize> = BTreeMap::new();
        for (member, partitions) in assigned.iter().enumerate() {
            for (topic, partition) in partitions.iter().flat_map(|(topic, all)| all.iter().map(|one| (*topic, *one))) {
                assert!(self.members[member].iter().any(|read| id(*read) == topic), "{member} does not read {topic}");
                assert_eq!(owners.insert((topic, partition), member), None, "{topic} {partition} is given out twice");
            }
        }
        let read = (0..self.topics.len()).filter(|topic| self.members.iter().any(|topics| topics.contains(topic)));
        let wanted = read.flat_map(|topic| (0..self.topics[topic]).map(move |partition| (id(topic), partition)));
        assert_eq!(owners.into_keys().collect::<Vec<_>>(), wanted.collect::<Vec<_>>(), "all partitions, and no others");
    }
}

fn size(partitions: &Partitions) -> usize {
    partitions.values().map(std::collections::BTreeSet::len).sum()
}

fn any_case() -> impl Strategy<Value = Case> {
    let topics = prop::collection::vec(1..12_i32, 1..5);
    (topics, prop::collection::vec(0_u8..32, 1..9), any::<bool>()).prop_map(|(topics, masks, is_even)| {
        let reads = |mask: &u8| {
            let mask = if is_even { 31 } else { *mask };
            (0..topics.len()).filter(|topic| mask & 1 << topic != 0).collect()
        };
        Case { members: masks.iter().map(reads).collect(), topics, targets: Vec::new() }
    })
}

proptest! {
    #[test]
    fn every_partition_is_assigned_once(mut case in any_case(), assignor in prop::sample::select(vec![Assignor::Uniform, Assignor::Range])) {
        let first = case.assign(assignor);
        case.check(&first);
        case.targets = first.clone();
        prop_assert_eq!(case.assign(assignor), first, "nothing changes, and nothing moves");
    }

    #[test]
    fn uniform_is_even_and_moves_little(mut case in any_case(), leaves: prop::sample::Index, grows: prop::sample::Index) {
        case.targets = case.assign(Assignor::Uniform);
        // A member leaves, and a topic gets a partition.
        let leaves = leaves.index(case.members.len());
        let (lost, gone) = (case.members.remove(leaves), case.targets.remove(leaves));
        let grows = grows.index(case.topics.len());
        case.topics[grows] += 1;
        let next = case.assign(Assignor::Uniform);
        case.check(&next);
        let loads: Vec<usize> = next.iter().map(size).collect();
        for (donor, partitions) in next.iter().enumerate() {
            for (receiver, topics) in case.members.iter().enumerate() {
                let can_take = topics.iter().any(|topic| partitions.contains_key(&id(*topic)));
                prop_assert!(!can_take || loads[donor] <= loads[receiver] + 1, "{donor} has more than {receiver}: {loads:?}");
            }
        }
        let is_homogeneous = case.members.iter().all(|topics| *topics == lost);
        if is_homogeneous && !case.members.is_empty() {
            let moved = |(before, after): (&Partitions, &Partitions)| {
                let stays = |topic: &Uuid, partition: &i32| after.get(topic).is_some_and(|all| all.contains(partition));
                before.iter().map(|(topic, all)| all.iter().filter(|one| !stays(topic, one)).count()).sum::<usize>()
            };
            let moved: usize = case.targets.iter().zip(&next).map(moved).sum();
            prop_assert_eq!(moved, 0, "remaining members keep their partitions; {} are reassigned", size(&gone));
        }
    }

    #[test]
    fn range_assigns_consecutive_partitions_in_one_member_order(case in any_case()) {
        let assigned = case.assign(Assignor::Range);
        for topic in 0..case.topics.len() {
            let ranges: Vec<Vec<i32>> =
                assigned.iter().filter_map(|partitions| Some(partitions.get(&id(topic))?.iter().copied().collect())).collect();
            let flat: Vec<i32> = ranges.iter().flatten().copied().collect();
            prop_assert!(flat.is_sorted(), "{ranges:?}");
            let lens = ranges.iter().map(Vec::len);
            prop_assert!(lens.clone().max().unwrap_or(0) <= lens.min().unwrap_or(0) + 1, "{ranges:?}");
        }
    }
}

#[test]
fn a_thousand_members_with_many_partitions_are_assigned() {
    for (assignor, is_mixed) in [(Assignor::Uniform, false), (Assignor::Uniform, true), (Assignor::Range, true)] {
        let reads = |member: usize| (0..100).filter(|topic| !is_mixed || !(topic + member).is_multiple_of(3)).collect();
        let mut case = Case { topics: vec![100; 100], members: (0..1000).map(reads).collect(), targets: Vec::new() };
        let began = Instant::now();
        case.targets = case.assign(assignor);
        case.members.pop();
        case.targets.pop();
        case.check(&case.assign(assignor));
        // A quadratic algorithm would take minutes.
        assert!(began.elapsed() < Duration::from_secs(20), "{assignor:?}: {:?}", began.elapsed());
    }
}
