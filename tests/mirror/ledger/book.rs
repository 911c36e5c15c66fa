//! What the writers were told, what each reader got, and the comparison of the two.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use serde_json::Value;
use tidemark_system::{Mutex, MutexGuard};

use super::devices::{COMMANDS, MQTT};

/// Offsets of one partition.
pub type Offsets = (i64, Range<i64>);

/// What one reader has received.
#[derive(Debug, Default)]
pub struct Received {
    /// The partition and the offset of each record.
    places: BTreeMap<u64, (i64, i64)>,
    /// The losses that the reader was told about.
    pub reported: Vec<Offsets>,
    /// The records that the core knows to be finished.
    pub finished: BTreeSet<u64>,
}

impl Received {
    /// Notes a record. It may be delivered again, but not from another place.
    pub fn add(&mut self, value: &Value, place: (i64, i64)) {
        // A record without a media type is shown as text.
        let parsed = value.as_str().and_then(|text| serde_json::from_str(text).ok());
        let id =
            parsed.as_ref().unwrap_or(value)["id"].as_u64().unwrap_or_else(|| panic!("nobody has written {value}"));
        assert_eq!(*self.places.entry(id).or_insert(place), place, "record {id} is stored twice");
        assert!(!self.finished.contains(&id), "record {id} was finished, and is delivered again");
    }

    pub fn ids(&self) -> BTreeSet<u64> {
        self.places.keys().copied().collect()
    }

    /// Whether every record of an earlier reading still has its place.
    pub fn continues(&self, earlier: &Self) -> bool {
        earlier.places.iter().all(|(id, place)| self.places.get(id) == Some(place))
    }

    /// Notes a record in the JSON form that all HTTP routes and `consume` share.
    pub fn add_json(&mut self, record: &Value) {
        self.add(&record["value"], (record["partition"].as_i64().unwrap(), record["offset"].as_i64().unwrap()));
    }

    /// Notes a JSON list of losses, each with `partition`, `from` and `to`.
    pub fn add_losses(&mut self, losses: &Value) {
        for loss in losses.as_array().into_iter().flatten() {
            let [partition, from, to] = ["partition", "from", "to"].map(|name| loss[name].as_i64().unwrap());
            self.reported.push((partition, from..to));
        }
    }
}

#[derive(Debug, Default)]
pub struct Entries {
    pub next_id: u64,
    /// A long trial would otherwise spend its time on reading them.
    pub has_small_uploads: bool,
    /// The way in of each record that was answered with success.
    noted: BTreeMap<u64, &'static str>,
    aborted: BTreeSet<u64>,
    /// The way in and the first record of its transaction, for each record of one.
    transactions: BTreeMap<u64, (&'static str, u64)>,
    /// For each record that was deleted at the edge: the offsets that a report must touch to cover it.
    deleted: BTreeMap<u64, Offsets>,
    /// The records that only a lost disk had.
    pub vanished: BTreeSet<u64>,
    pub received: BTreeMap<&'static str, Received>,
}

/// The ledger, which all writers and readers share.
#[derive(Debug, Default)]
pub struct Book(Mutex<Entries>);

impl Book {
    pub fn open(&self) -> MutexGuard<'_, Entries> {
        self.0.lock()
    }

    pub fn receive(&self, reader: &'static str, add: impl FnOnce(&mut Received)) {
        add(self.open().received.entry(reader).or_default());
    }
}

impl Entries {
    pub fn new_ids(&mut self, count: u64) -> Range<u64> {
        self.next_id += count;
        self.next_id - count..self.next_id
    }

    pub fn new_transaction(&mut self, way: &'static str, count: u64, will_abort: bool) -> Range<u64> {
        let ids = self.new_ids(count);
        self.transactions.extend(ids.clone().map(|id| (id, (way, ids.start))));
        self.aborted.extend(ids.clone().filter(|_| will_abort));
        ids
    }

    pub fn note(&mut self, way: &'static str, ids: impl IntoIterator<Item = u64>) {
        self.noted.extend(ids.into_iter().map(|id| (id, way)));
    }

    /// Returns the noted commands, or all other noted records.
    pub fn noted(&self, are_commands: bool) -> BTreeSet<u64> {
        self.noted.iter().filter(|(_, way)| (**way == COMMANDS) == are_commands).map(|(id, _)| *id).collect()
    }

    pub fn count(&self, way: &str) -> usize {
        self.noted.values().filter(|own| **own == way).count()
    }

    /// Notes the records that are about to be deleted at the edge. A gap also aborts the transaction that is open where
    /// it begins, so the record of a transaction reaches up to its writer's next transaction in its partition.
    pub fn doom(&mut self, records: &Received) {
        let transactional: Vec<_> =
            records.places.iter().filter_map(|(id, place)| Some((*self.transactions.get(id)?, *place))).collect();
        for (id, &(partition, offset)) in &records.places {
            let end = self.transactions.get(id).map_or(offset + 1, |(way, first)| {
                let same = transactional.iter().filter(|((other, _), place)| other == way && place.0 == partition);
                let later = same.filter(|((_, other), _)| other > first);
                later.map(|(_, place)| place.1).min().unwrap_or(i64::MAX)
            });
            self.deleted.insert(*id, (partition, offset..end));
        }
    }

    /// Says where a record came from, and where a reader of uncommitted records has found it.
    pub fn trace(&self, id: u64, stored: &Received) -> String {
        let (way, transaction) = (self.noted[&id], self.transactions.get(&id));
        let (place, deleted) = (stored.places.get(&id), self.deleted.get(&id));
        format!("record {id} of {way}, transaction {transaction:?}: at {place:?}, deleted at the edge {deleted:?}")
    }

    /// Returns the noted records that a reader has not received and was not told about.
    pub fn unexplained(&self, reader: &str) -> Vec<u64> {
        let nothing = Received::default();
        let Received { places, reported, .. } = self.received.get(reader).unwrap_or(&nothing);
        assert_eq!(self.aborted.iter().find(|id| places.contains_key(id)), None, "{reader} got an aborted record");
        let is_reported = |(partition, own): &Offsets| {
            reported.iter().any(|(other, lost)| other == partition && lost.start < own.end && own.start < lost.end)
        };
        let is_meant = |way: &str| if [MQTT, COMMANDS].contains(&reader) { way == reader } else { way != COMMANDS };
        let owed = self.noted.iter().filter(|(id, way)| is_meant(way) && !self.vanished.contains(id));
        let is_lacking = |id: &u64| !places.contains_key(id) && !self.deleted.get(id).is_some_and(is_reported);
        owed.map(|(id, _)| *id).filter(is_lacking).collect()
    }
}

#[test]
fn a_gap_explains_an_earlier_record_only_until_its_writer_begins_another_transaction() {
    let (mut entries, mut at_edge) = (Entries::default(), Received::default());
    for (offset, way) in [(0, "one"), (1, "other"), (5, "one")] {
        at_edge.places.insert(entries.new_transaction(way, 1, false).start, (0, offset));
    }
    entries.note("one", [0]);
    entries.doom(&at_edge);
    for (gap, unexplained) in [(2..9, 0), (5..9, 1)] {
        entries.received.entry("reader").or_default().reported = vec![(0, gap)];
        assert_eq!(entries.unexplained("reader").len(), unexplained);
    }
}
