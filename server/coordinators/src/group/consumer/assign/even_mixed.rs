//! The uniform assignor for members with different subscriptions.
//!
//! Members keep their partitions, and free ones go to the least loaded subscriber. Partitions then move away from the
//! most loaded members, topic by topic, until the balance stops improving.

use std::collections::{BTreeSet, HashMap};

use uuid::Uuid;

use super::assignor::{AssignorMember, Subscriptions};
use crate::group::record::Partitions;

/// The limit on balancing rounds. The first does most of the work, and each further one roughly halves the imbalance.
const ROUNDS_MAX: usize = 16;

/// A topic with its subscribers and partition owners, given as member indexes.
struct Topic {
    id: Uuid,
    readers: Vec<usize>,
    owners: Vec<Option<usize>>,
}

pub(super) fn assign(members: &[AssignorMember<'_>], subscriptions: &Subscriptions) -> Vec<Partitions> {
    let mut topics = read_topics(members, subscriptions);
    let mut loads = vec![0; members.len()];
    keep(members, &mut topics, &mut loads);
    // Assign the topics with the fewest subscribers per partition first.
    topics.sort_by(|a, b| {
        let by_share = (b.owners.len() * a.readers.len()).cmp(&(a.owners.len() * b.readers.len()));
        by_share.then(a.readers.len().cmp(&b.readers.len())).then(a.id.cmp(&b.id))
    });
    topics.iter_mut().for_each(|topic| topic.fill(&mut loads));
    for _ in 0..ROUNDS_MAX {
        let moved: usize = topics.iter_mut().map(|topic| topic.balance(&mut loads)).sum();
        if moved == 0 {
            break;
        }
    }
    let mut targets = vec![Partitions::new(); members.len()];
    for topic in &topics {
        for (partition, owner) in (0..).zip(&topic.owners) {
            if let Some(target) = owner.and_then(|owner| targets.get_mut(owner)) {
                target.entry(topic.id).or_default().insert(partition);
            }
        }
    }
    targets
}

fn read_topics(members: &[AssignorMember<'_>], subscriptions: &Subscriptions) -> Vec<Topic> {
    let mut places: HashMap<Uuid, usize> = HashMap::new();
    let mut topics: Vec<Topic> = Vec::new();
    for (index, member) in members.iter().enumerate() {
        for (id, count) in subscriptions.lists.get(member.subscription).into_iter().flatten() {
            let place = *places.entry(*id).or_insert_with(|| {
                topics.push(Topic { id: *id, readers: Vec::new(), owners: vec![None; *count as usize] });
                topics.len() - 1
            });
            if let Some(topic) = topics.get_mut(place) {
                topic.readers.push(index);
            }
        }
    }
    topics
}

/// Lets members keep their partitions of topics that they still subscribe to.
fn keep(members: &[AssignorMember<'_>], topics: &mut [Topic], loads: &mut [usize]) {
    let places: HashMap<Uuid, usize> = topics.iter().enumerate().map(|(place, topic)| (topic.id, place)).collect();
    for (index, (member, load)) in members.iter().zip(loads).enumerate() {
        for (topic_id, partitions) in member.target {
            let topic = places.get(topic_id).and_then(|place| topics.get_mut(*place));
            // The subscribers are sorted by member index.
            let Some(topic) = topic.filter(|topic| topic.readers.binary_search(&index).is_ok()) else { continue };
            for partition in partitions {
                let owner = usize::try_from(*partition).ok().and_then(|place| topic.owners.get_mut(place));
                if let Some(owner) = owner.filter(|owner| owner.is_none()) {
                    *owner = Some(index);
                    *load += 1;
                }
            }
        }
    }
}

impl Topic {
    /// Readers with their loads, the least loaded first.
    fn by_load(&self, loads: &[usize]) -> BTreeSet<(usize, usize)> {
        self.readers.iter().filter_map(|reader| Some((*loads.get(*reader)?, *reader))).collect()
    }

    /// Gives each free partition to the least loaded subscriber.
    fn fill(&mut self, loads: &mut [usize]) {
        if self.owners.iter().all(Option::is_some) {
            return;
        }
        let mut receivers = self.by_load(loads);
        for owner in self.owners.iter_mut().filter(|owner| owner.is_none()) {
            let Some((load, receiver)) = receivers.pop_first() else { return };
            *owner = Some(receiver);
            receivers.insert((load + 1, receiver));
        }
        write_back(&receivers, loads);
    }

    /// Moves partitions while an owner has at least two more than another subscriber. Returns the number of moves.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        let mut receivers = self.by_load(loads);
        let (least, most) = (receivers.first().map(|(load, _)| *load), receivers.last().map(|(load, _)| *load));
        if least.zip(most).is_none_or(|(least, most)| most <= least + 1) {
            return 0;
        }
        let mut places: HashMap<usize, Vec<usize>> = HashMap::new();
        for (place, owner) in self.owners.iter().enumerate() {
            places.entry(owner.unwrap_or_default()).or_default().push(place);
        }
        let mut givers: BTreeSet<(usize, usize)> =
            receivers.iter().filter(|(_, member)| places.contains_key(member)).copied().collect();
        let mut moved = 0;
        while let (Some((most, donor)), Some((least, receiver))) = (givers.pop_last(), receivers.first().copied()) {
            if most <= least + 1 {
                break;
            }
            let Some(place) = places.get_mut(&donor).and_then(Vec::pop) else { continue };
            if let Some(owner) = self.owners.get_mut(place) {
                *owner = Some(receiver);
            }
            places.entry(receiver).or_default().push(place);
            for (old, new, member) in [(most, most - 1, donor), (least, least + 1, receiver)] {
                receivers.remove(&(old, member));
                receivers.insert((new, member));
                givers.remove(&(old, member));
                givers.insert((new, member));
            }
            moved += 1;
        }
        write_back(&receivers, loads);
        moved
    }
}

fn write_back(by_load: &BTreeSet<(usize, usize)>, loads: &mut [usize]) {
    for (load, member) in by_load {
        if let Some(known) = loads.get_mut(*member) {
            *known = *load;
        }
    }
}
