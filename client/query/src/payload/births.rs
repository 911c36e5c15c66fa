//! Finds the birth message that applies to a Sparkplug message. It may lie before the range that is read, or in another
//! partition, so a reader of its own collects them. Equal births share their memory, and one that finds no room is read
//! from the log again when it is needed.

mod stored;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemark_client::{
    Bound, Client, Cursor, Event, Isolation, Position, ReadError, Record, TopicReader, TopicReaderConfig,
    wire::wanted_keys::WantedKeys,
};

use super::{
    birth::Birth,
    sparkplug::{Address, NAMESPACE},
};

const BYTES_MAX: usize = 16 << 20;
/// Beyond this part of the memory, the places of replaced births are forgotten first, and then no more are kept.
const PLACES_BYTES_MAX: usize = BYTES_MAX / 2;
/// Beyond this many groups, one search of all records takes the place of those by key.
const SEARCHES_MAX: usize = 64;

/// The place of a birth message.
#[derive(Debug, Clone, Copy)]
struct Found {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    digest: u64,
}

impl Found {
    /// Stands for the digest of a birth that is known only by its place.
    fn unread(partition: i32, offset: i64) -> u64 {
        (partition as u64) << 48 ^ offset as u64
    }
}

#[derive(Debug, Default)]
struct Topic {
    /// How far it was searched by the keys of each group, and for all groups.
    searched: BTreeMap<Option<String>, Cursor>,
    /// The different births of each sender, oldest first.
    senders: BTreeMap<String, Vec<Found>>,
}

#[derive(Debug)]
pub(crate) struct Births {
    client: Client,
    topics: BTreeMap<String, Topic>,
    places_bytes: usize,
    /// By their digests.
    kept: BTreeMap<u64, Arc<Birth>>,
    kept_bytes: usize,
    has_changed: bool,
}

fn bytes_of(sender: &str) -> usize {
    192 + sender.len()
}

/// A birth that cannot be read still ends the aliases of the one before it.
fn birth_in(record: &Record) -> Birth {
    record.value.as_ref().and_then(|value| Birth::parse(value).ok()).unwrap_or_default()
}

fn reading(from: Bound) -> TopicReaderConfig {
    let isolation = Isolation::ReadUncommitted;
    TopicReaderConfig { from, isolation, fetch_bytes: 1 << 20, memory_bytes: 4 << 20, ..TopicReaderConfig::default() }
}

impl Births {
    pub fn new(client: Client) -> Self {
        Self {
            client,
            topics: BTreeMap::new(),
            places_bytes: 0,
            kept: BTreeMap::new(),
            kept_bytes: 0,
            has_changed: false,
        }
    }

    /// Returns the last birth before a record: by offset in its own partition, and by time in the others.
    pub(super) async fn before(
        &mut self,
        (topic, partition): (&str, i32),
        record: &Record,
        address: Address<'_>,
    ) -> Result<Option<Arc<Birth>>, ReadError> {
        let searched = self.topics.get(topic).map(|known| &known.searched);
        let has_topic_as_key = record.key.as_ref().is_some_and(|key| key.starts_with(NAMESPACE.as_bytes()));
        let is_by_key = has_topic_as_key && searched.map_or(0, BTreeMap::len) < SEARCHES_MAX;
        let group = is_by_key.then(|| address.group.to_owned());
        let cursor = searched.and_then(|searched| searched.get(&group));
        // A search that has passed the record began after it was written, so it has seen all earlier births.
        if cursor.and_then(|cursor| cursor.position(partition)).is_none_or(|at| at.offset <= record.offset) {
            let from = cursor.cloned().map_or(Bound::Earliest, Bound::Cursor);
            Box::pin(self.search(topic, group, from)).await?;
        }
        let precedes = |found: &&Found| {
            if found.partition == partition {
                found.offset <= record.offset
            } else {
                found.timestamp_ms <= record.timestamp_ms
            }
        };
        let all = self.topics.get(topic).and_then(|known| known.senders.get(&address.sender()));
        let Some(&found) = all.and_then(|all| all.iter().rfind(precedes)) else { return Ok(None) };
        if let Some(birth) = self.kept.get(&found.digest) {
            return Ok(Some(birth.clone()));
        }
        let birth = Box::pin(self.read_again(topic, found)).await?;
        let digest = birth.digest();
        let all = self.topics.get_mut(topic).and_then(|known| known.senders.get_mut(&address.sender()));
        all.into_iter().flatten().filter(|own| own.digest == found.digest).for_each(|own| own.digest = digest);
        self.keep(birth);
        Ok(self.kept.get(&digest).cloned())
    }

    async fn search(&mut self, topic: &str, group: Option<String>, from: Bound) -> Result<(), ReadError> {
        let keys = group
            .as_ref()
            .and_then(|group| WantedKeys::new(["NBIRTH", "DBIRTH"].map(|kind| format!("{NAMESPACE}{group}/{kind}/"))));
        let config = TopicReaderConfig { keys: keys.map(Arc::new), ..reading(from) };
        let mut reader = TopicReader::open(self.client.clone(), topic, config).await?;
        while let Some(event) = reader.next().await? {
            if let Event::Record(partition, record) = event
                && let Some(address) =
                    Address::of(&record).filter(|at| at.is_birth() && group.as_ref().is_none_or(|own| own == at.group))
            {
                let birth = birth_in(&record);
                let found = Found {
                    partition,
                    offset: record.offset,
                    timestamp_ms: record.timestamp_ms,
                    digest: birth.digest(),
                };
                if self.add(topic, address.sender(), found) {
                    self.keep(birth);
                }
            }
        }
        self.topics.entry(topic.to_owned()).or_default().searched.insert(group, reader.cursor());
        Ok(())
    }

    /// A birth that retention has deleted meanwhile defines nothing.
    async fn read_again(&self, topic: &str, Found { partition, offset, .. }: Found) -> Result<Birth, ReadError> {
        let at = |offset| Bound::Cursor(Cursor::from_iter([(partition, Position::at(offset))]));
        let config = TopicReaderConfig {
            partitions: Some(vec![partition]),
            to: at(offset + 1),
            fetch_bytes: 16 << 10,
            reads_ahead: false,
            ..reading(at(offset))
        };
        let event = TopicReader::open(self.client.clone(), topic, config).await?.next().await?;
        Ok(if let Some(Event::Record(_, record)) = event { birth_in(&record) } else { Birth::default() })
    }

    /// Returns whether the birth is new.
    fn add(&mut self, topic: &str, sender: String, new: Found) -> bool {
        let is_seen = |found: &Found| {
            if found.partition == new.partition {
                found.offset >= new.offset
            } else {
                found.timestamp_ms > new.timestamp_ms
            }
        };
        let senders = &mut self.topics.entry(topic.to_owned()).or_default().senders;
        if senders
            .get(&sender)
            .and_then(|all| all.last())
            .is_some_and(|last| last.digest == new.digest || is_seen(last))
        {
            return false;
        }
        self.has_changed = true;
        if self.places_bytes + bytes_of(&sender) > PLACES_BYTES_MAX {
            senders.remove(&sender);
            self.places_bytes = 0;
            for (name, all) in self.topics.values_mut().flat_map(|known| &mut known.senders) {
                all.drain(..all.len().saturating_sub(1));
                self.places_bytes += bytes_of(name);
            }
        }
        let has_room = self.places_bytes + bytes_of(&sender) <= PLACES_BYTES_MAX;
        if let Some(known) = self.topics.get_mut(topic).filter(|_| has_room) {
            self.places_bytes += bytes_of(&sender);
            known.senders.entry(sender).or_default().push(new);
        }
        has_room
    }

    fn keep(&mut self, birth: Birth) {
        let digest = birth.digest();
        if self.kept.contains_key(&digest) {
            return;
        }
        self.kept_bytes += birth.bytes();
        let room = BYTES_MAX - self.places_bytes;
        if self.kept_bytes > room {
            let senders = self.topics.values().flat_map(|known| known.senders.values());
            let current: BTreeSet<_> = senders.filter_map(|all| Some(all.last()?.digest)).collect();
            let replaced = self.kept.extract_if(.., |digest, _| !current.contains(digest));
            self.kept_bytes -= replaced.map(|(_, birth)| birth.bytes()).sum::<usize>();
        }
        // Senders take turns, so giving up the least recently used would always hit the next one.
        while self.kept_bytes > room
            && let Some((_, other)) = self.kept.pop_last()
        {
            self.kept_bytes -= other.bytes();
        }
        self.kept.insert(digest, Arc::new(birth));
    }
}
