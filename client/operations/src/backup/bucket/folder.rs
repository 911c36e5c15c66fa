//! The folder of a store that has the backups of one cluster: the names of its objects, and the requests for manifests.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::Read,
    ops::Range,
    path::Path,
};

use bytes::Bytes;
use tidemark_store::{ErrorKind, Listing, SharedStore, StoreError};

use super::{
    generations::parse_generation,
    pack::{PackName, digest},
};
use crate::{
    OperationError,
    backup::{
        Manifest,
        directory::{LOCK, names},
        manifest::{self, LATER_FORMAT, OTHERS},
    },
    error::{Result, refused},
};

pub(super) const PACKS: &str = "packs";
const FORMAT: &str = "tidemark-backup 2 ";

impl From<StoreError> for OperationError {
    fn from(error: StoreError) -> Self {
        let (cause, next) =
            error.message.rsplit_once("; ").unwrap_or((&error.message, "`tidemark store check` tests the store"));
        refused(cause.to_owned(), next)
    }
}

/// Returns whether a local directory has backups in format 2 or recovery points, so that it must be opened as a store.
pub fn has_format_2(path: &Path) -> bool {
    let is_new_manifest = |name: &str| {
        let mut head = [0; FORMAT.len()];
        manifest_number(name).is_some()
            && File::open(path.join(name)).and_then(|mut file| file.read_exact(&mut head)).is_ok()
            && head == FORMAT.as_bytes()
    };
    let is_new = |name: &String| name == PACKS || parse_generation(name).is_some() || is_new_manifest(name);
    !path.join(LOCK).exists() && names(path).is_ok_and(|names| names.iter().any(is_new))
}

pub(super) fn manifest_name(number: u32) -> String {
    format!("{number:06}.manifest")
}

fn manifest_number(name: &str) -> Option<u32> {
    name.strip_suffix(".manifest")?.parse().ok()
}

pub(super) fn manifest_numbers(top: &Listing) -> BTreeSet<u32> {
    top.objects.iter().filter_map(|object| manifest_number(&object.name)).collect()
}

/// Lets a writer treat an archived object like a lost one, whose records it copies again.
pub(super) fn unless_archived<T>(read: Result<Option<T>, StoreError>) -> Result<Option<T>> {
    match read {
        Err(error) if error.is_archived() => Ok(None),
        read => Ok(read?),
    }
}

/// A manifest with the first line of its object, which no other manifest has.
pub(super) struct Committed {
    pub manifest: Manifest,
    pub head: String,
}

#[derive(Clone)]
pub(super) struct Folder(pub SharedStore);

impl Folder {
    pub fn url_of(&self, name: &str) -> String {
        format!("{}/{name}", self.0.url())
    }

    /// Returns `None` if the object is missing.
    pub async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, StoreError> {
        match self.0.get(name, range).await {
            Err(error) if error.kind == ErrorKind::Missing => Ok(None),
            body => Ok(Some(body?)),
        }
    }

    pub async fn numbers(&self) -> Result<BTreeSet<u32>> {
        Ok(manifest_numbers(&self.0.list("").await?))
    }

    pub async fn pack_sizes(&self) -> Result<BTreeMap<PackName, u64>> {
        let objects = self.0.list(PACKS).await?.objects;
        Ok(objects.iter().filter_map(|object| Some((PackName::parse(&object.name)?, object.bytes))).collect())
    }

    /// Returns `None` if the manifest is missing or damaged.
    pub async fn manifest(&self, number: u32) -> Result<Option<Committed>> {
        self.decode(number, self.get(&manifest_name(number), None).await?).await
    }

    /// Also returns `None` if the manifest is archived.
    pub async fn manifest_unless_archived(&self, number: u32) -> Result<Option<Committed>> {
        self.decode(number, unless_archived(self.get(&manifest_name(number), None).await)?).await
    }

    async fn decode(&self, number: u32, bytes: Option<Bytes>) -> Result<Option<Committed>> {
        let name = manifest_name(number);
        let bytes = bytes.unwrap_or_default();
        let Some((head, body)) = str::from_utf8(&bytes).ok().and_then(|text| text.split_once('\n')) else {
            return Ok(None);
        };
        match head.trim_start_matches('\u{feff}').trim_end().strip_suffix(&digest(body.trim().as_bytes()).await) {
            Some(FORMAT) => {
                let manifest = serde_json::from_str::<Manifest>(body).ok().filter(|manifest| manifest.number == number);
                Ok(manifest.map(|manifest| Committed { manifest, head: head.to_owned() }))
            }
            Some(manifest::FORMAT) => Err(refused(
                format!(
                    "{} has backups in format 1, which works only in a local directory and without encryption",
                    self.0.url()
                ),
                "name a local copy of it by its plain path and without a key, or name a new directory for new backups",
            )),
            Some(other) if other.starts_with("tidemark-backup ") => {
                Err(refused(format!("{} {LATER_FORMAT}", self.url_of(&name)), OTHERS))
            }
            _ => Ok(None),
        }
    }

    /// Returns the newest of these manifests that is intact.
    pub async fn newest(&self, numbers: &BTreeSet<u32>) -> Result<Option<Committed>> {
        for number in numbers.iter().rev() {
            if let Some(found) = self.manifest(*number).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    async fn has(&self, Committed { manifest, head }: &Committed) -> Result<bool> {
        Ok(self
            .get(&manifest_name(manifest.number), Some(0..head.len() as u64))
            .await?
            .is_some_and(|found| found == *head))
    }

    /// Creates the manifest that follows `base`. Returns `None` if another writer has been faster.
    pub async fn commit(&self, manifest: Manifest, base: Option<&Committed>) -> Result<Option<Committed>> {
        let (number, body) = (manifest.number, serde_json::to_string(&manifest).unwrap_or_default());
        let own = Committed { manifest, head: format!("{FORMAT}{}", digest(body.as_bytes()).await) };
        // The request may have succeeded and lost its answer.
        if let Err(error) = self.0.create(&manifest_name(number), format!("{}\n{body}\n", own.head).into()).await
            && !self.has(&own).await?
        {
            return if error.kind == ErrorKind::Exists { Ok(None) } else { Err(error.into()) };
        }
        // The name is also free if others have used it long ago and deleted it. They have then deleted the base first.
        if let Some(base) = base
            && self.has(base).await?
        {
            return Ok(Some(own));
        }
        let numbers = self.numbers().await?;
        if numbers.last() <= Some(&number) {
            return Ok(Some(own));
        }
        // This writer gives its manifest up, unless the others have built on it.
        if let Some(Committed { manifest: newest, .. }) = self.newest(&numbers).await?
            && newest.number > number
            && !newest.catalog.mentions(number)
        {
            // A manifest that stays is reported as unknown.
            let _ = self.0.delete(&manifest_name(number)).await;
        }
        Ok(None)
    }
}
