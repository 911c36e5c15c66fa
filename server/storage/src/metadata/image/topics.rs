//! The topics of an image. A copy shares them, and knows later which of them have changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use rpds::RedBlackTreeMapSync as Map;
use uuid::Uuid;

use crate::metadata::{PartitionInfo, Topic, metric_name, shared_map::update};

/// Images that are more changes apart are compared topic by topic.
const CHANGES_KEPT: usize = 1024;

/// Numbers the changes of all images, so that an image which has a number has everything that led to it.
static NEXT_CHANGE: AtomicU64 = AtomicU64::new(0);

/// A topic in an older image and in a newer one.
pub type TopicChange<'a> = (Option<&'a Arc<Topic>>, Option<&'a Arc<Topic>>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Topics {
    pub by_name: Map<String, Arc<Topic>>,
    names: Map<Uuid, String>,
    /// Maps metric names to topic names, for the topics whose names can collide.
    pub metric_names: Map<String, BTreeSet<String>>,
    pub counts: Counts,
    changes: Changes,
}

/// Sums over all partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub partitions: usize,
    pub with_target: usize,
    /// By broker, and only above 0: the replicas that it has or should have, and its wanted members of Raft groups.
    pub replicas: BTreeMap<i32, usize>,
    pub members: BTreeMap<i32, usize>,
}

/// The topic of each of the last changes. They are no part of an image's value.
#[derive(Debug, Clone, Default, Eq)]
struct Changes(Map<u64, Uuid>);

impl PartialEq for Changes {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Changes {
    fn add(&mut self, id: Uuid) {
        self.0.insert_mut(NEXT_CHANGE.fetch_add(1, Ordering::Relaxed), id);
        if let Some((&oldest, _)) = self.0.first().filter(|_| self.0.size() > CHANGES_KEPT) {
            self.0.remove_mut(&oldest);
        }
    }
}

impl Counts {
    /// `sign` is 1 or -1.
    fn add(&mut self, info: &PartitionInfo, sign: isize) {
        let add = |counts: &mut BTreeMap<i32, usize>, broker| {
            let count = counts.remove(&broker).unwrap_or(0).saturating_add_signed(sign);
            counts.extend((count > 0).then_some((broker, count)));
        };
        self.partitions = self.partitions.saturating_add_signed(sign);
        self.with_target = self.with_target.saturating_add_signed(sign * isize::from(info.target.is_some()));
        info.broker_ids().into_iter().for_each(|broker| add(&mut self.replicas, broker));
        if info.wanted().len() > 1 {
            info.wanted().iter().for_each(|replica| add(&mut self.members, replica.broker_id));
        }
    }
}

impl Topics {
    pub fn by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.by_name.get(self.names.get(&id)?)
    }

    pub fn colliding(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_name.get(self.metric_names.get(&metric_name(name)?)?.first()?)
    }

    pub fn create(&mut self, id: Uuid, name: &str) {
        if self.by_name.contains_key(name) || self.names.contains_key(&id) {
            return;
        }
        let topic = Topic {
            id,
            name: name.to_owned(),
            partitions: Vec::new(),
            configs: BTreeMap::new(),
            mirror: None,
            mirrored_offsets: Vec::new(),
            restored_ends: Vec::new(),
            restored_epoch: 0,
            breaks: Vec::new(),
            offset_maps: BTreeMap::new(),
            keeps_fewer_replicas: false,
            undo: Default::default(),
            damaged_slices: Default::default(),
        };
        self.changes.add(id);
        self.names.insert_mut(id, name.to_owned());
        self.by_name.insert_mut(name.to_owned(), Arc::new(topic));
        if let Some(metric_name) = metric_name(name) {
            update(&mut self.metric_names, metric_name, |names| _ = names.insert(name.to_owned()));
        }
    }

    pub fn delete(&mut self, id: Uuid) {
        let Some(topic) = self.by_id(id).cloned() else { return };
        self.changes.add(id);
        self.names.remove_mut(&id);
        self.by_name.remove_mut(&topic.name);
        topic.partitions.iter().for_each(|info| self.counts.add(info, -1));
        if let Some(metric_name) = metric_name(&topic.name) {
            update(&mut self.metric_names, metric_name, |names| _ = names.remove(&topic.name));
        }
    }

    /// The caller must keep the counts right if it changes partitions.
    pub fn get_mut(&mut self, id: Uuid) -> Option<(&mut Topic, &mut Counts)> {
        let topic = self.by_name.get_mut(self.names.get(&id)?)?;
        self.changes.add(id);
        Some((Arc::make_mut(topic), &mut self.counts))
    }

    /// Adds a partition if `index` is the next one.
    pub fn add_partition(&mut self, id: Uuid, index: i32, info: PartitionInfo) {
        if let Some((topic, counts)) = self.get_mut(id)
            && usize::try_from(index) == Ok(topic.partitions.len())
        {
            counts.add(&info, 1);
            topic.partitions.push(info);
        }
    }

    pub fn change_partition(&mut self, id: Uuid, index: i32, change: impl FnOnce(&mut PartitionInfo)) {
        if let Some((topic, counts)) = self.get_mut(id)
            && let Some(info) = usize::try_from(index).ok().and_then(|index| topic.partitions.get_mut(index))
        {
            counts.add(info, -1);
            change(info);
            counts.add(info, 1);
        }
    }

    pub fn changes_since<'a>(&'a self, old: &'a Self) -> Vec<TopicChange<'a>> {
        let ids: BTreeSet<Uuid> = match old.changes.0.last().filter(|(last, _)| self.changes.0.contains_key(*last)) {
            Some((last, _)) => self.changes.0.range(last + 1..).map(|(_, id)| *id).collect(),
            None => old.names.keys().chain(self.names.keys()).copied().collect(),
        };
        let mut changes: Vec<_> = ids.into_iter().map(|id| (old.by_id(id), self.by_id(id))).collect();
        changes.retain(|(old, new)| old.map(Arc::as_ptr) != new.map(Arc::as_ptr));
        changes.sort_by_key(|(_, new)| new.map(|topic| &topic.name));
        changes
    }
}
