//! Divides the partitions of one topic among the members that subscribe to it.

/// Gives each partition ceil(members / partitions) members, as Kafka's assignor `simple` does. `before` has the sorted
/// partitions of each member, which it keeps as far as the balance allows.
pub(super) fn assign(partitions: usize, before: &[Vec<i32>]) -> Vec<Vec<i32>> {
    let sharing = before.len().div_ceil(partitions.max(1));
    let quota = partitions * sharing / before.len().max(1);
    let mut missing = vec![sharing; partitions];
    let mut after = vec![Vec::new(); before.len()];
    for (kept, held) in after.iter_mut().zip(before) {
        for partition in held {
            if let Some(missing @ 1..) = missing.get_mut(*partition as usize).filter(|_| kept.len() < quota) {
                *missing -= 1;
                kept.push(*partition);
            }
        }
    }
    for (partition, missing) in (0..).zip(missing) {
        for _ in 0..missing {
            // Only a partition with several members can be offered to one that has it.
            let others = after.iter_mut().zip(before).filter(|(own, _)| sharing == 1 || !own.contains(&partition));
            if let Some((own, _)) =
                others.min_by_key(|(own, held)| (own.len(), held.binary_search(&partition).is_err()))
            {
                own.insert(own.partition_point(|other| *other < partition), partition);
            }
        }
    }
    after
}

#[cfg(test)]
mod tests {
    use tidemark_system::Random;

    use super::*;

    #[test]
    fn every_partition_has_its_members_and_every_member_a_fair_part() {
        let (random, mut held) = (Random::seeded(1), vec![Vec::new()]);
        for step in 0..2000 {
            let partitions = 1 + step / 100;
            held.retain(|_| !random.one_in(6));
            held.resize(held.len() + random.between(1, 4) as usize, Vec::new());
            held = assign(partitions, &held);
            let sharing = held.len().div_ceil(partitions);
            for partition in 0..partitions as i32 {
                assert_eq!(held.iter().filter(|own| own.contains(&partition)).count(), sharing, "{held:?}");
            }
            let quota = partitions * sharing / held.len();
            assert!(held.iter().all(|own| (quota..=quota + 1).contains(&own.len())), "{held:?}");
        }
    }

    #[test]
    fn a_new_member_takes_only_what_the_balance_needs() {
        assert_eq!(assign(6, &[vec![0, 2, 4], vec![], vec![1, 3, 5]]), [[0, 2], [4, 5], [1, 3]]);
    }
}
