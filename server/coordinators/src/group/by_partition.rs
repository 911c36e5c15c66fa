//! A map keyed by topic and partition.

use std::collections::BTreeMap;

/// Values by topic and partition. A topic without partitions is removed.
#[derive(Debug)]
pub(super) struct ByPartition<V>(BTreeMap<String, BTreeMap<i32, V>>);

impl<V> Default for ByPartition<V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<V> ByPartition<V> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, topic: &str, partition: i32) -> Option<&V> {
        self.0.get(topic)?.get(&partition)
    }

    /// Returns the value, inserting the default if it is missing.
    pub fn get_or_default(&mut self, topic: &str, partition: i32) -> &mut V
    where
        V: Default,
    {
        // The topic is almost always present already.
        if !self.0.contains_key(topic) {
            self.0.insert(topic.to_owned(), BTreeMap::new());
        }
        self.0.entry(topic.to_owned()).or_default().entry(partition).or_default()
    }

    pub fn insert(&mut self, topic: &str, partition: i32, value: V) {
        match self.0.get_mut(topic) {
            Some(partitions) => drop(partitions.insert(partition, value)),
            None => drop(self.0.insert(topic.to_owned(), BTreeMap::from([(partition, value)]))),
        }
    }

    pub fn remove(&mut self, topic: &str, partition: i32) {
        let Some(partitions) = self.0.get_mut(topic) else { return };
        partitions.remove(&partition);
        if partitions.is_empty() {
            self.0.remove(topic);
        }
    }

    /// Iterates over the topics with their partitions.
    pub fn topics(&self) -> impl Iterator<Item = (&String, &BTreeMap<i32, V>)> {
        self.0.iter()
    }

    /// The partitions of one topic.
    pub fn partitions(&self, topic: &str) -> impl Iterator<Item = i32> {
        self.0.get(topic).into_iter().flat_map(|partitions| partitions.keys().copied())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, i32, &V)> {
        self.0
            .iter()
            .flat_map(|(topic, partitions)| partitions.iter().map(move |(partition, value)| (topic, *partition, value)))
    }

    pub fn into_values(self) -> impl Iterator<Item = (String, i32, V)> {
        self.0.into_iter().flat_map(|(topic, partitions)| {
            partitions.into_iter().map(move |(partition, value)| (topic.clone(), partition, value))
        })
    }
}
