//! Deletes what the newest manifest retires, and what this writer has given up. Anything else is unknown, and stays.
//!
//! This is safe beside other writers, because these add only packs with a higher number than the newest manifest's, and
//! never take a pack back into use.

use std::collections::BTreeSet;

use super::{folder::manifest_name, pack::PackName, writer::Writer};
use crate::{
    backup::{retry::run_all, unknown},
    error::Result,
};

impl Writer {
    /// Deletes the backups before `oldest`. A pack stays if the newest backup has needed it after `used_ms`, because a restore
    /// may still read it. Returns a sentence about a failure.
    pub async fn prune(&mut self, oldest: u32, used_ms: i64) -> Option<String> {
        let newest = self.base()?;
        let manifests =
            Vec::from_iter(self.numbers.range(..oldest).copied().filter(|number| newest.catalog.mentions(*number)));
        let retired = newest.catalog.unused.iter().filter(|one| one.since <= oldest && one.since_ms <= used_ms);
        let mut packs: BTreeSet<_> =
            retired.map(|one| one.name).filter(|name| self.stored.lock().contains_key(name)).collect();
        for name in newest.catalog.mentioned_packs() {
            self.own.lock().remove(&name);
        }
        packs.extend(self.own.lock().iter().filter(|name| name.0 <= newest.number));
        self.due_below = oldest;
        let deleting = async {
            // `Folder::commit` relies on this order.
            for number in manifests {
                self.folder.0.delete(&manifest_name(number)).await?;
                self.numbers.remove(&number);
            }
            self.delete(packs).await
        };
        deleting.await.err().map(|error| format!("unused objects were not deleted, because {error}"))
    }

    /// Returns the packs that the newest intact manifest neither uses nor retires.
    pub fn unmentioned_packs(&self) -> BTreeSet<PackName> {
        let mut packs: BTreeSet<_> = self.stored.lock().keys().copied().collect();
        for name in self.last.iter().flat_map(|last| last.manifest.catalog.mentioned_packs()) {
            packs.remove(&name);
        }
        packs
    }

    /// Returns a sentence about the objects that no pruning will delete.
    pub fn warn_of_unknown(&self) -> Option<String> {
        let newest = self.base()?;
        let packs = &self.unmentioned_packs() - &*self.own.lock();
        let manifests = self.numbers.range(..newest.number).copied().filter(|number| !newest.catalog.mentions(*number));
        let names = packs.into_iter().map(PackName::path).chain(manifests.map(manifest_name));
        unknown::warning(&self.folder.0.url(), &Vec::from_iter(names))
    }

    /// Deletes this writer's packs for a manifest that it has not tried to commit. The next commit also removes them, so a
    /// failure does not matter.
    pub async fn discard(&self) {
        let number = self.next_number();
        let own = self
            .stored
            .lock()
            .iter()
            .filter(|(name, sections)| name.0 == number && !sections.is_empty())
            .map(|(name, _)| *name)
            .collect();
        let _ = self.delete(own).await;
    }

    async fn delete(&self, packs: BTreeSet<PackName>) -> Result {
        let delete = |name: PackName| async move {
            self.folder.0.delete(&name.path()).await?;
            self.stored.lock().remove(&name);
            self.own.lock().remove(&name);
            Ok(())
        };
        run_all(packs.into_iter().map(delete).collect()).await
    }
}
