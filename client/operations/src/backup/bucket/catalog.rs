//! What format 2 adds to a manifest. The newest catalog alone says which objects are still needed, and which are retired.

use serde::{Deserialize, Serialize};

use super::{
    keys::Encrypted,
    pack::{Pack, PackName},
};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::backup) struct Catalog {
    /// The packs with batches. Their order is that of the offsets in every partition.
    pub(super) packs: Vec<Pack>,
    /// The packs with the rows of slices, in the same order.
    pub(super) row_packs: Vec<Pack>,
    /// The earlier backups that had not been deleted yet, in ascending order.
    pub(super) earlier: Vec<Earlier>,
    pub(super) unused: Vec<Unused>,
    pub encrypted: Option<Encrypted>,
    /// A recovery point says here whether its cluster is the original, or has adopted the original's objects.
    pub is_owner: Option<bool>,
    /// An incomplete recovery point names the oldest point that stays because it has some of the missing records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) held: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Earlier {
    pub number: u32,
    pub time_ms: i64,
    /// From this time on, `--keep` has hidden the backup from new readers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retired_ms: Option<i64>,
}

/// A pack that only earlier backups need.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Unused {
    pub name: PackName,
    /// The number of the first backup without it, or 0 if an unfinished run has left it.
    pub since: u32,
    /// The time of that backup.
    pub since_ms: i64,
}

impl Catalog {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn all_packs(&self) -> impl Iterator<Item = &Pack> {
        self.row_packs.iter().chain(&self.packs)
    }

    /// Returns the packs that are in use or retired.
    pub(super) fn mentioned_packs(&self) -> impl Iterator<Item = PackName> {
        self.all_packs().map(|pack| pack.name).chain(self.unused.iter().map(|one| one.name))
    }

    /// Returns whether an earlier backup is kept or retired.
    pub(super) fn mentions(&self, number: u32) -> bool {
        self.earlier.binary_search_by_key(&number, |one| one.number).is_ok()
    }

    pub(super) fn retain_packs(&mut self, is_kept: impl Fn(&Pack) -> bool) {
        self.packs.retain(&is_kept);
        self.row_packs.retain(&is_kept);
    }

    /// Returns whether an earlier backup is offered to readers.
    pub(super) fn keeps(&self, number: u32) -> bool {
        self.earlier
            .binary_search_by_key(&number, |one| one.number)
            .is_ok_and(|place| self.earlier[place].retired_ms.is_none())
    }
}
