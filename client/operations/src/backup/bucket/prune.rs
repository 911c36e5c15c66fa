//! Deletes what no kept backup needs. It is safe beside other writers, because these add only packs with a higher number than
//! the newest manifest's, and never take a pack back into use.

use std::collections::BTreeSet;

use super::{catalog::Earlier, folder::manifest_name, pack::PackName, writer::Writer};
use crate::{backup::retry::run_all, error::Result};

impl Writer {
    /// Deletes the oldest backups while they are due. A pack stays if the newest backup has needed it after `used_ms`, because a
    /// restore may still read it. Returns a sentence about a failure.
    pub async fn prune(&mut self, is_due: impl Fn(&Earlier) -> bool, used_ms: i64) -> Option<String> {
        let newest = self.base()?;
        let oldest = newest.catalog.earlier.iter().find(|one| !is_due(one)).map_or(newest.number, |one| one.number);
        let mut packs: BTreeSet<_> =
            self.stored.lock().keys().copied().filter(|name| name.0 <= newest.number).collect();
        for pack in newest.catalog.all_packs() {
            packs.remove(&pack.name);
        }
        for pack in newest.catalog.unused.iter().filter(|one| one.since > oldest || one.since_ms > used_ms) {
            packs.remove(&pack.name);
        }
        let deleting = async {
            // `Folder::commit` relies on this order.
            while let Some(number) = self.numbers.first().copied().filter(|number| *number < oldest) {
                self.folder.0.delete(&manifest_name(number)).await?;
                self.numbers.remove(&number);
            }
            self.delete(packs).await
        };
        deleting.await.err().map(|error| format!("unused objects were not deleted, because {error}"))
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
            Ok(())
        };
        run_all(packs.into_iter().map(delete).collect()).await
    }
}
