//! The births as routes and incremental exports store them, because retention may delete the birth of a node that stays
//! connected. The form is CBOR, and its names must stay.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};

use super::{Birth, Births, Found};
use crate::payload::birth::Definitions;

/// A release before 0.3.0 knows no references, so equal births are repeated as long as it would have kept them.
const REPEATED_BYTES_MAX: usize = 16 << 20;

#[derive(Serialize, Deserialize)]
struct Stored<B> {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    birth: B,
    /// Refers to the birth at this place among all that are stored, which is equal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    same_as: Option<usize>,
}

/// Only one birth at a time takes the larger form.
struct Written<'a>(Option<&'a Birth>);

impl Serialize for Written<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.map(Definitions::from).unwrap_or_default().serialize(serializer)
    }
}

#[derive(Deserialize)]
#[serde(from = "Definitions")]
struct Read(Birth);

impl From<Definitions> for Read {
    fn from(definitions: Definitions) -> Self {
        Self(Birth::from(&definitions))
    }
}

impl Births {
    /// Returns whether a birth was found since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str)
    }

    /// Returns the births of a topic that are in memory. `may_repeat` makes them readable for earlier releases.
    pub fn encode(&self, topic: &str, may_repeat: bool) -> Vec<u8> {
        let mut room = if may_repeat { REPEATED_BYTES_MAX } else { 0 };
        let mut places = BTreeMap::new();
        let mut count = 0;
        let mut senders = BTreeMap::<_, Vec<_>>::new();
        for (sender, all) in self.topics.get(topic).into_iter().flat_map(|known| &known.senders) {
            for &Found { partition, offset, timestamp_ms, digest } in all {
                let birth = self.kept.get(&digest).map(|birth| &**birth);
                room = room.saturating_sub(3 * birth.map_or(0, Birth::bytes));
                let same_as = Some(*places.entry(digest).or_insert(count)).filter(|first| *first < count && room == 0);
                // A birth that is not in memory still ends the earlier ones, so it refers to itself.
                let same_as = same_as.or(birth.is_none().then_some(count));
                let birth = Written(birth.filter(|_| same_as.is_none()));
                senders.entry(sender).or_default().push(Stored { partition, offset, timestamp_ms, birth, same_as });
                count += 1;
            }
        }
        let mut out = Vec::new();
        // Writing to a `Vec` cannot fail.
        let _ = ciborium::into_writer(&senders, &mut out);
        out
    }

    /// Adds what [`Self::encode`] has returned.
    pub fn restore(&mut self, topic: &str, bytes: &[u8]) -> Result<(), String> {
        let senders: BTreeMap<String, Vec<Stored<Read>>> =
            ciborium::from_reader(bytes).map_err(|cause| cause.to_string())?;
        let has_changed = self.has_changed;
        let mut digests = Vec::new();
        for (sender, all) in senders {
            for Stored { partition, offset, timestamp_ms, birth: Read(birth), same_as } in all {
                let digest = same_as.map_or(Some(birth.digest()), |place| digests.get(place).copied().flatten());
                digests.push(digest);
                let found = Found {
                    partition,
                    offset,
                    timestamp_ms,
                    digest: digest.unwrap_or(Found::unread(partition, offset)),
                };
                if self.add(topic, sender.clone(), found) && same_as.is_none() {
                    self.keep(birth);
                }
            }
        }
        self.has_changed = has_changed;
        Ok(())
    }
}
