//! Finds the packs and manifests that the newest manifest does not know, and removes them at a person's request.

use std::collections::BTreeSet;

use tidemark_store::Object;

use super::{
    Backups,
    folder::{PACKS, manifest_name},
    pack::PackName,
};
use crate::{backup::Unknown, error::Result};

fn unknown(name: String, object: &Object, is_unfinished: bool) -> Unknown {
    Unknown { name, needed_bytes: 0, bytes: object.bytes, written_ms: object.written_ms, is_unfinished }
}

impl Backups {
    /// Returns the unknown objects, the manifests first. It fails if a listed backup's manifest is damaged.
    #[doc(hidden)]
    pub async fn unknown(&self) -> Result<Vec<Unknown>> {
        let mut known = BTreeSet::new();
        for number in self.numbers() {
            match self.manifest(Some(*number)).await {
                Err(_) if self.was_deleted(*number).await => {}
                manifest => known.extend(manifest?.catalog.mentioned_packs()),
            }
        }
        let mut all = Vec::new();
        for object in self.folder.0.list("").await?.objects {
            if self.unlisted.iter().any(|number| manifest_name(*number) == object.name) {
                all.push(unknown(object.name.clone(), &object, false));
            }
        }
        for object in self.folder.0.list(PACKS).await?.objects {
            if let Some(name) = PackName::parse(&object.name).filter(|name| !known.contains(name)) {
                all.push(unknown(name.path(), &object, Some(&name.0) > self.numbers().last()));
            }
        }
        Ok(all)
    }

    /// Deletes one of these objects.
    #[doc(hidden)]
    pub async fn remove(&self, unknown: &Unknown) -> Result {
        Ok(self.folder.0.delete(&unknown.name).await?)
    }
}
