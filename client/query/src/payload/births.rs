//! Finds the birth message that applies to a Sparkplug message. It may lie before the range that is read, or in another
//! partition, so a reader of its own collects them.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use tidemark_client::{
    Bound, Client, Cursor, Event, ReadError, Record, TopicReader, TopicReaderConfig, wire::wanted_keys::WantedKeys,
};

use super::sparkplug::{Address, Birth, NAMESPACE};

/// Beyond this memory, replaced births are forgotten first, and then no more are kept.
const BYTES_MAX: usize = 16 << 20;
/// Beyond this many groups, one search of all records takes the place of those by key.
const SEARCHES_MAX: usize = 64;

/// Routes store this, because retention may delete the birth of a node that stays connected. Its names must stay.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Found {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    birth: Birth,
}

/// The different births of each sender, oldest first.
type Senders = BTreeMap<String, Vec<Found>>;

#[derive(Debug)]
pub(crate) struct Births {
    client: Client,
    topic: String,
    /// How far the topic was searched by the keys of each group, and for all groups.
    searched: BTreeMap<Option<String>, Cursor>,
    senders: Senders,
    bytes: usize,
    has_changed: bool,
}

fn bytes_of(sender: &str, found: &Found) -> usize {
    512 + sender.len() + found.birth.bytes
}

impl Births {
    pub fn new(client: Client) -> Self {
        let (topic, searched, senders, bytes, has_changed) = Default::default();
        Self { client, topic, searched, senders, bytes, has_changed }
    }

    pub fn restore(&mut self, topic: &str, senders: Senders) {
        (self.topic, self.searched, self.senders) = (topic.to_owned(), BTreeMap::new(), senders);
        self.measure();
    }

    pub fn take_changed(&mut self) -> Option<&Senders> {
        std::mem::take(&mut self.has_changed).then_some(&self.senders)
    }

    /// Returns the last birth before a record: by offset in its own partition, and by time in the others.
    pub(super) async fn before(
        &mut self,
        (topic, partition): (&str, i32),
        record: &Record,
        address: Address<'_>,
    ) -> Result<Option<&Birth>, ReadError> {
        if self.topic != topic {
            self.restore(topic, Senders::new());
        }
        let has_topic_as_key = record.key.as_ref().is_some_and(|key| key.starts_with(NAMESPACE.as_bytes()));
        let group = (has_topic_as_key && self.searched.len() < SEARCHES_MAX).then(|| address.group.to_owned());
        // A search that has passed the record began after it was written, so it has seen all earlier births.
        if self
            .searched
            .get(&group)
            .and_then(|cursor| cursor.position(partition))
            .is_none_or(|at| at.offset <= record.offset)
        {
            Box::pin(self.search(group)).await?;
        }
        let precedes = |found: &&Found| {
            if found.partition == partition {
                found.offset <= record.offset
            } else {
                found.timestamp_ms <= record.timestamp_ms
            }
        };
        Ok(self.senders.get(&address.sender()).and_then(|all| all.iter().rfind(precedes)).map(|found| &found.birth))
    }

    async fn search(&mut self, group: Option<String>) -> Result<(), ReadError> {
        let keys = group
            .as_ref()
            .and_then(|group| WantedKeys::new(["NBIRTH", "DBIRTH"].map(|kind| format!("{NAMESPACE}{group}/{kind}/"))));
        let config = TopicReaderConfig {
            from: self.searched.get(&group).cloned().map_or(Bound::Earliest, Bound::Cursor),
            keys: keys.map(Arc::new),
            isolation: tidemark_client::Isolation::ReadUncommitted,
            fetch_bytes: 1 << 20,
            memory_bytes: 4 << 20,
            ..TopicReaderConfig::default()
        };
        let mut reader = TopicReader::open(self.client.clone(), &self.topic, config).await?;
        while let Some(event) = reader.next().await? {
            if let Event::Record(partition, record) = event
                && let Some(address) =
                    Address::of(&record).filter(|at| at.is_birth() && group.as_ref().is_none_or(|own| own == at.group))
            {
                // A birth that cannot be read still ends the aliases of the one before it.
                let birth = record.value.as_ref().and_then(|value| Birth::parse(value).ok()).unwrap_or_default();
                self.add(
                    address.sender(),
                    Found { partition, offset: record.offset, timestamp_ms: record.timestamp_ms, birth },
                );
            }
        }
        self.searched.insert(group, reader.cursor());
        Ok(())
    }

    fn add(&mut self, sender: String, new: Found) {
        let known = self.senders.get(&sender).map_or(&[][..], Vec::as_slice);
        let is_seen = |found: &Found| {
            if found.partition == new.partition {
                found.offset >= new.offset
            } else {
                found.timestamp_ms > new.timestamp_ms
            }
        };
        if known.last().is_some_and(|last| last.birth == new.birth || is_seen(last)) {
            return;
        }
        let bytes = bytes_of(&sender, &new);
        if self.bytes + bytes > BYTES_MAX {
            self.senders.remove(&sender);
            self.senders.values_mut().for_each(|all| drop(all.drain(..all.len().saturating_sub(1))));
            self.measure();
        }
        if self.bytes + bytes <= BYTES_MAX {
            self.bytes += bytes;
            self.senders.entry(sender).or_default().push(new);
        }
        self.has_changed = true;
    }

    fn measure(&mut self) {
        self.bytes =
            self.senders.iter().flat_map(|(sender, all)| all.iter().map(|found| bytes_of(sender, found))).sum();
    }
}
