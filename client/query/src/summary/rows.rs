//! A map of a summary's rows that finds each by its hash, and also knows their order.

use std::collections::BTreeSet;

use foldhash::HashMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{GroupKey, aggregate::Aggregate};

pub(super) type Cells = Box<[Aggregate]>;

/// It is stored as a map.
#[derive(Debug, Default)]
pub(super) struct Rows {
    cells: HashMap<GroupKey, Cells>,
    order: BTreeSet<GroupKey>,
}

impl Rows {
    #[inline]
    pub fn get_mut(&mut self, key: &GroupKey) -> Option<&mut Cells> {
        self.cells.get_mut(key)
    }

    pub fn insert(&mut self, key: GroupKey, cells: Cells) {
        self.order.insert(key.clone());
        self.cells.insert(key, cells);
    }

    pub fn remove(&mut self, key: &GroupKey) -> Option<Cells> {
        self.order.remove(key);
        let cells = self.cells.remove(key);
        if self.cells.capacity() > 1024.max(8 * self.cells.len()) {
            self.cells.shrink_to_fit();
        }
        cells
    }

    pub fn keys(&self) -> &BTreeSet<GroupKey> {
        &self.order
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&GroupKey, &Cells)> {
        self.order.iter().map(|key| (key, &self.cells[key]))
    }
}

impl Serialize for Rows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'a> Deserialize<'a> for Rows {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        let cells = HashMap::<GroupKey, Cells>::deserialize(deserializer)?;
        Ok(Self { order: cells.keys().cloned().collect(), cells })
    }
}
