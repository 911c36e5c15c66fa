//! What the clients have seen, and what follows from it.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_client::wire::health::Loss;

use super::clients::Log;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Worker {
    Group,
    Queue,
    Device,
}

pub type Finished = BTreeSet<(Worker, u64)>;

/// What a site is known to have on its disk. An image or a backup has it, too.
#[derive(Debug, Clone, Default)]
pub struct Knowledge {
    /// The copy at the end of the way: the readings in the core, or the jobs at the edge.
    pub copy: Log,
    /// The work that the edge has finished, or that it has reported to this site.
    pub finished: Finished,
}

impl Knowledge {
    /// Checks that a copy has kept each record at its offset, and has none twice.
    pub fn see(&mut self, site: i32, copy: Log) {
        for (place, number) in &self.copy {
            assert_eq!(
                copy.get(place),
                Some(number),
                "a record has left its offset at site {site}: {place:?} in {copy:?}"
            );
        }
        assert!(numbers(&copy).len() == copy.len(), "a record is twice at site {site}: {copy:?}");
        self.copy = copy;
    }
}

pub fn numbers(log: &Log) -> BTreeSet<u64> {
    log.values().copied().collect()
}

#[derive(Debug, Default)]
pub struct Book {
    /// The acknowledged readings that must arrive or be reported, each with the time of its write.
    pub owed: BTreeMap<u64, i64>,
    /// The readings that retention has deleted. An image that has them again need not fill their gap.
    pub expired: BTreeSet<u64>,
    /// All work that was ever finished.
    pub finished: Finished,
}

impl Book {
    /// Returns a reading that has not arrived, although the edge has it or the core has recorded no loss since its write.
    pub fn missing(&self, at_edge: &Log, in_core: &Log, losses: &[Loss]) -> Option<String> {
        let arrived = numbers(in_core);
        if let Some(number) = numbers(at_edge).difference(&arrived).find(|number| !self.expired.contains(number)) {
            return Some(format!("the edge has the reading {number}, and the core lacks it: {at_edge:?} {in_core:?}"));
        }
        let is_reported = |written_ms: i64| {
            losses.iter().any(|loss| {
                loss.at_ms >= written_ms && !loss.message.contains("jobs") && !loss.message.contains("hono.")
            })
        };
        let (number, _) =
            self.owed.iter().find(|(number, written_ms)| !arrived.contains(number) && !is_reported(**written_ms))?;
        Some(format!("the reading {number} is lost, and the core does not say so: {losses:?}"))
    }
}
