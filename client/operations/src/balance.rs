//! Plans where replicas and preferred leaders should be. This module does no I/O.
//!
//! The goals have an order. For each in turn, the planner takes the best single move of each partition, the smallest
//! partitions first, until no move brings that goal or an earlier one closer. No move harms an earlier goal.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_client::wire::own_topics::OwnTopic;

use crate::health::ClusterState;

/// The changes of: the replicas on drained brokers, the pairs of replicas in one rack, the bytes beyond nine tenths of a
/// disk, the unevenness of the topic, and that of all topics together. Lower is better.
type Cost = [i64; 5];

/// The repair begins no move while this many partitions or bytes are moving, so that a pause soon has an effect.
const REPAIRS_MAX: usize = 32;
const REPAIR_BYTES_MAX: i64 = 1 << 30;

/// The replicas that a partition should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The brokers now, beginning with the preferred leader.
    pub from: Vec<i32>,
    /// The brokers afterwards.
    pub to: Vec<i32>,
    bytes: i64,
    topic_number: usize,
}

#[derive(Debug, Clone, Default)]
struct Host {
    rack: Option<String>,
    is_drained: bool,
    /// Whether it may get replicas.
    is_open: bool,
    free_bytes: i64,
    reserve_bytes: i64,
    /// Its replicas, or later its leaderships, in each topic and in all.
    by_topic: Vec<i64>,
    total: i64,
}

/// The placements of all partitions.
#[derive(Debug, Clone)]
pub struct Plan {
    hosts: BTreeMap<i32, Host>,
    /// All partitions, including those that stay.
    pub partitions: Vec<Placement>,
}

impl Placement {
    /// Returns the bytes that must be copied.
    pub fn copied_bytes(&self) -> i64 {
        self.bytes * self.to.iter().filter(|id| !self.from.contains(id)).count() as i64
    }
}

impl Plan {
    /// Plans an even cluster.
    pub fn balance(state: &ClusterState) -> Self {
        Self::of(state, &|id| state.is_drained(id)).balanced()
    }

    /// Plans only the moves that empty one broker.
    pub fn drain(state: &ClusterState, broker: i32) -> Self {
        let mut plan = Self::of(state, &|id| id == broker);
        plan.move_replicas(1);
        // Tidemark's own topics have grown with the cluster, so they also shrink with it.
        let remaining =
            state.brokers.iter().filter(|one| one.broker.id != broker && !state.is_drained(one.broker.id)).count();
        for one in plan
            .partitions
            .iter_mut()
            .filter(|one| one.to.len() > remaining.max(1) && OwnTopic::of(&one.topic).is_some())
        {
            one.to.retain(|id| *id != broker);
        }
        plan.sorted()
    }

    /// Returns the moves away from absent brokers that should begin now. Nobody watches them, so unlike a drain they leave
    /// a disk's last tenth free, and reduce the replicas of no partition.
    #[doc(hidden)]
    pub fn next_repairs(state: &ClusterState, gone: &BTreeSet<i32>) -> Vec<Placement> {
        let mut plan = Self::of(state, &|id| gone.contains(&id));
        plan.hosts.values_mut().for_each(|host| host.free_bytes -= std::mem::take(&mut host.reserve_bytes));
        let count_gone = |ids: &[i32]| ids.iter().filter(|id| gone.contains(id)).count();
        let mut moving = Vec::new();
        let mut waiting = BTreeMap::new();
        for (one, placement) in state.partitions.iter().zip(std::mem::take(&mut plan.partitions)) {
            for id in &one.adding {
                plan.hosts.entry(*id).or_default().free_bytes -= one.bytes;
            }
            if one.is_stuck() || count_gone(&placement.from) * 2 >= placement.from.len() {
                continue;
            } else if count_gone(&one.removing) > 0 && count_gone(&one.adding) == 0 {
                moving.push(one.bytes);
            }
            waiting.insert((placement.topic_number, one.partition), count_gone(&placement.to));
            plan.partitions.push(placement);
        }
        plan.move_replicas(1);
        let changed =
            plan.partitions.into_iter().filter(|one| count_gone(&one.to) < waiting[&(one.topic_number, one.partition)]);
        let begins = |one: &Placement| {
            let has_turn = moving.len() < REPAIRS_MAX && moving.iter().sum::<i64>() < REPAIR_BYTES_MAX;
            moving.push(one.bytes);
            has_turn
        };
        changed.take_while(begins).collect()
    }

    /// Plans further replicas for the chosen topics, as far as brokers can take them. The plan has only these topics.
    pub fn replicate(state: &ClusterState, factor: usize, is_chosen: &dyn Fn(&str) -> bool) -> Self {
        let mut plan = Self::of(state, &|_| false);
        plan.count(usize::MAX);
        plan.partitions.retain(|one| is_chosen(&one.topic));
        plan.until_stable(&|Self { hosts, partitions }, index| {
            let one = Some(&mut partitions[index]).filter(|one| one.to.len() < factor)?;
            let free =
                hosts.iter().filter(|(id, host)| host.is_open && host.free_bytes > one.bytes && !one.to.contains(id));
            let neighbours =
                |host: &Host| one.to.iter().filter(|id| host.rack.is_some() && hosts[id].rack == host.rack).count();
            let (&to, _) =
                free.min_by_key(|(_, host)| (neighbours(host), host.by_topic[one.topic_number], host.total))?;
            one.to.push(to);
            add(hosts, to, one.topic_number, (1, one.bytes));
            Some(())
        });
        plan
    }

    /// Returns the partitions that change.
    pub fn changes(&self) -> impl Iterator<Item = &Placement> {
        self.partitions.iter().filter(|one| one.from != one.to)
    }

    /// Returns a partition that keeps a replica on a drained broker, because no other broker can take it.
    pub fn stranded(&self) -> Option<&Placement> {
        self.partitions.iter().find(|one| one.to.iter().any(|id| self.hosts[id].is_drained))
    }

    /// Returns the partitions that would be in more racks if those had the space.
    pub fn crowded(&self) -> impl Iterator<Item = &Placement> {
        self.partitions.iter().filter(|one| {
            let mut others = self.hosts.iter().filter(|(id, host)| host.is_open && !one.to.contains(id));
            others.any(|(to, _)| one.to.iter().any(|from| matches!(self.cost(one, *from, *to), [_, ..0, ..])))
        })
    }

    /// Returns the brokers to which [`Self::balance`] would give more replicas if they had the space.
    pub fn short_of_space(&self) -> Vec<i32> {
        let mut plan = self.clone();
        plan.count(usize::MAX);
        let is_better = |[_, racks, _, of_topic, of_all]: Cost| [racks, of_topic, of_all] < [0; 3];
        let deserves_more = |to: &i32| {
            let mut others = plan.partitions.iter().filter(|one| !one.to.contains(to));
            others.any(|one| one.to.iter().any(|from| is_better(plan.cost(one, *from, *to))))
        };
        plan.hosts.iter().filter(|(_, host)| host.is_open).map(|(id, _)| *id).filter(deserves_more).collect()
    }

    fn of(state: &ClusterState, is_drained: &dyn Fn(i32) -> bool) -> Self {
        let mut plan = Self { hosts: BTreeMap::new(), partitions: Vec::new() };
        for one in &state.brokers {
            let (id, (free_bytes, total_bytes)) = (one.broker.id, one.disk.unwrap_or((i64::MAX / 2, 0)));
            let is_open = one.is_up() && !is_drained(id) && !state.is_drained(id);
            plan.hosts.insert(
                id,
                Host {
                    rack: one.broker.rack.clone(),
                    is_open,
                    free_bytes: free_bytes - state.description(id).map_or(0, |own| own.reserve_bytes),
                    reserve_bytes: total_bytes / 10,
                    ..Host::default()
                },
            );
        }
        for (topic_number, all) in state.partitions.chunk_by(|one, other| one.topic == other.topic).enumerate() {
            for one in all {
                one.replicas.iter().for_each(|id| plan.hosts.entry(*id).or_default().is_drained = is_drained(*id));
                // A move that is under way continues.
                let to = one.replicas.iter().copied().filter(|id| !one.removing.contains(id)).collect();
                let from = one.replicas.iter().copied().filter(|id| !one.adding.contains(id)).collect();
                plan.partitions.push(Placement {
                    topic: one.topic.clone(),
                    partition: one.partition,
                    from,
                    to,
                    bytes: one.bytes,
                    topic_number,
                });
            }
        }
        plan
    }

    fn balanced(mut self) -> Self {
        (1..=Cost::default().len()).for_each(|goals| self.move_replicas(goals));
        self.choose_leaders();
        self.sorted()
    }

    fn sorted(mut self) -> Self {
        self.partitions.sort_by_key(|one| (one.topic_number, one.partition));
        self
    }

    /// Counts the first `replicas` of each partition.
    fn count(&mut self, replicas: usize) {
        let topics = self.partitions.iter().map(|one| one.topic_number + 1).max().unwrap_or(0);
        self.hosts.values_mut().for_each(|host| (host.by_topic, host.total) = (vec![0; topics], 0));
        for one in &self.partitions {
            one.to.iter().take(replicas).for_each(|id| add(&mut self.hosts, *id, one.topic_number, (1, 0)));
        }
    }

    fn unevenness(&self, one: &Placement, from: i32, to: i32) -> [i64; 2] {
        let (from, to) = (&self.hosts[&from], &self.hosts[&to]);
        [to.by_topic[one.topic_number] + 1 - from.by_topic[one.topic_number], to.total + 1 - from.total]
    }

    fn cost(&self, one: &Placement, from: i32, to: i32) -> Cost {
        let (old, new, [of_topic, of_all]) = (&self.hosts[&from], &self.hosts[&to], self.unevenness(one, from, to));
        let neighbours = |host: &Host| {
            one.to.iter().filter(|id| **id != from && host.rack.is_some() && self.hosts[id].rack == host.rack).count()
                as i64
        };
        let excess = |host: &Host, more: i64| {
            let beyond = host.reserve_bytes - host.free_bytes;
            (beyond + more).max(0) - beyond.max(0)
        };
        [
            -i64::from(old.is_drained),
            neighbours(new) - neighbours(old),
            excess(new, one.bytes) + excess(old, -one.bytes),
            of_topic,
            of_all,
        ]
    }

    fn move_replicas(&mut self, goals: usize) {
        self.partitions.sort_by_key(|one| one.bytes);
        self.count(usize::MAX);
        self.until_stable(&|plan, index| {
            let one = &plan.partitions[index];
            let free = plan
                .hosts
                .iter()
                .filter(|(id, host)| host.is_open && host.free_bytes > one.bytes && !one.to.contains(id));
            let pairs = free.flat_map(|(to, _)| (0..one.to.len()).map(move |place| (place, *to)));
            let moves = pairs.map(|(place, to)| (plan.cost(one, one.to[place], to), place, to));
            // Only a drain is worth a disk's last tenth.
            let (cost, place, to) =
                moves.filter(|([drained, _, excess, ..], ..)| *drained < 0 || *excess <= 0).min()?;
            (cost[..goals] < Cost::default()[..goals]).then(|| {
                let one = &mut plan.partitions[index];
                add(&mut plan.hosts, std::mem::replace(&mut one.to[place], to), one.topic_number, (-1, one.bytes));
                add(&mut plan.hosts, to, one.topic_number, (1, one.bytes));
            })
        });
    }

    fn choose_leaders(&mut self) {
        self.count(1);
        self.until_stable(&|plan, index| {
            let one = &plan.partitions[index];
            let followers = (1..one.to.len()).filter(|place| plan.hosts[&one.to[*place]].is_open);
            let (cost, place) = followers.map(|place| (plan.unevenness(one, one.to[0], one.to[place]), place)).min()?;
            (cost < [0; 2]).then(|| {
                let one = &mut plan.partitions[index];
                one.to.swap(0, place);
                add(&mut plan.hosts, one.to[place], one.topic_number, (-1, 0));
                add(&mut plan.hosts, one.to[0], one.topic_number, (1, 0));
            })
        });
    }

    /// Offers each partition to `improve` until it changes none.
    fn until_stable(&mut self, improve: &dyn Fn(&mut Self, usize) -> Option<()>) {
        while (0..self.partitions.len()).filter_map(|index| improve(self, index)).count() > 0 {}
    }
}

fn add(hosts: &mut BTreeMap<i32, Host>, id: i32, topic_number: usize, (count, bytes): (i64, i64)) {
    if let Some(host) = hosts.get_mut(&id) {
        host.by_topic[topic_number] += count;
        host.total += count;
        host.free_bytes -= count * bytes;
    }
}

#[cfg(test)]
mod tests {
    use tidemark_system::Random;

    use super::*;

    /// All replicas begin on the first three brokers.
    fn cluster(random: &Random, racks: u64) -> Plan {
        let host = |id| {
            (
                id as i32,
                Host {
                    rack: (racks > 0).then(|| random.below(racks).to_string()),
                    is_open: true,
                    free_bytes: 1 << 40,
                    ..Host::default()
                },
            )
        };
        let mut plan = Plan { hosts: (0..random.between(4, 8)).map(host).collect(), partitions: Vec::new() };
        for topic_number in 0..random.between(1, 8) as usize {
            let replicas = random.between(1, 3) as i32;
            for partition in 0..random.between(1, 12) as i32 {
                let from: Vec<_> = (0..replicas).map(|place| (partition + place) % 3).collect();
                plan.partitions.push(Placement {
                    topic: String::new(),
                    partition,
                    to: from.clone(),
                    from,
                    bytes: random.between(1, 1000) as i64,
                    topic_number,
                });
            }
        }
        plan
    }

    fn spread(counts: impl Iterator<Item = i64> + Clone) -> i64 {
        counts.clone().max().unwrap() - counts.min().unwrap()
    }

    #[test]
    fn a_plan_keeps_the_factor_uses_all_racks_empties_drained_brokers_and_needs_no_second() {
        for seed in 0..300 {
            let mut plan = cluster(&Random::seeded(seed), 1 + seed % 4);
            plan.hosts.entry(0).and_modify(|host| (host.is_drained, host.is_open) = (true, false));
            let plan = plan.balanced();
            let racks: BTreeSet<_> = plan.hosts.values().skip(1).map(|host| &host.rack).collect();
            for one in &plan.partitions {
                assert_eq!(BTreeSet::from_iter(&one.to).len(), one.from.len(), "seed {seed}");
                let own: BTreeSet<_> = one.to.iter().map(|id| &plan.hosts[id].rack).collect();
                assert_eq!(own.len(), racks.len().min(one.to.len()), "seed {seed}");
            }
            assert_eq!(plan.stranded().or(plan.crowded().next()), None, "seed {seed}");
            assert_eq!(plan.clone().balanced().partitions, plan.partitions, "seed {seed}");
        }
    }

    #[test]
    fn without_racks_each_topic_and_the_whole_become_even() {
        for seed in 0..300 {
            let mut plan = cluster(&Random::seeded(seed), 0).balanced();
            assert!(spread(plan.hosts.values().map(|host| host.total)) <= 4, "the leaders of seed {seed}");
            plan.count(usize::MAX);
            assert!(spread(plan.hosts.values().map(|host| host.total)) <= 1, "seed {seed}");
            for one in &plan.partitions {
                assert!(spread(plan.hosts.values().map(|host| host.by_topic[one.topic_number])) <= 1, "seed {seed}");
            }
        }
    }

    #[test]
    fn only_a_full_broker_is_short_of_space() {
        for seed in 0..300 {
            let plan = cluster(&Random::seeded(seed), seed % 4);
            assert!(plan.balanced().short_of_space().is_empty(), "seed {seed}");
            let mut plan = cluster(&Random::seeded(seed), 0);
            plan.hosts.entry(3).and_modify(|host| host.free_bytes = 0);
            if plan.partitions.len() > plan.hosts.len() {
                assert_eq!(plan.balanced().short_of_space(), [3], "seed {seed}");
            }
        }
    }

    #[test]
    fn a_repair_keeps_a_tenth_free_counts_running_moves_and_needs_a_majority() {
        use crate::health::{BrokerState, Descriptions, PartitionState};
        let broker = |id| BrokerState {
            broker: tidemark_client::cluster::Broker { id, host: String::new(), port: 0, rack: None },
            is_fenced: id == 3,
            is_reached: id != 3,
            role: "-",
            leads: 0,
            holds: 0,
            bytes: 0,
            disk: Some((350, 1000)),
        };
        let partition = |partition, replicas: &[i32]| PartitionState {
            topic: "t".to_owned(),
            partition,
            leader: Some(1),
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            isr: vec![1, 2],
            lags: Vec::new(),
            damaged: Vec::new(),
            offline: vec![3],
            adding: Vec::new(),
            removing: Vec::new(),
            bytes: 100,
        };
        let moving = PartitionState { adding: vec![4], removing: vec![3], ..partition(1, &[1, 2, 4, 3]) };
        let state = ClusterState {
            cluster_id: String::new(),
            controller: Some(1),
            is_cut_off: false,
            is_denied: false,
            brokers: (1..=4).map(broker).collect(),
            partitions: vec![partition(0, &[1, 3]), moving, partition(2, &[1, 2, 3]), partition(3, &[1, 2, 3])],
            hidden_replicas: 0,
            descriptions: Descriptions(BTreeMap::new()),
        };
        let moves = Plan::next_repairs(&state, &[3].into());
        assert_eq!(Vec::from_iter(moves.into_iter().map(|one| (one.partition, one.to))), [(2, vec![1, 2, 4])]);
    }

    #[test]
    fn a_small_disk_keeps_its_reserve() {
        for (seed, racks) in (0..300).flat_map(|seed| [(seed, 0), (seed, 1 + seed % 3)]) {
            let mut plan = cluster(&Random::seeded(seed), racks);
            plan.hosts.entry(3).and_modify(|host| (host.free_bytes, host.reserve_bytes) = (1000, 100));
            let taken: i64 =
                plan.balanced().partitions.iter().filter(|one| one.to.contains(&3)).map(|one| one.bytes).sum();
            assert!(taken <= 900, "seed {seed} with {racks} racks");
        }
    }
}
