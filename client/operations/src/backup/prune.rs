//! Deletes backups of format 1, and finds the data that no manifest describes.
//!
//! A file goes only if a retired manifest describes all of it and no other needs it. That manifest stays under another
//! name until then, so the proof survives a crash.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use tidemark_store::sync_folder;

use super::{
    Directory, Expiry, Manifest, Unknown,
    directory::{DATA, LOCK, cut, failed, names},
    journal::unfinished_files,
};
use crate::error::{Result, refused};

const RETIRED: &str = "retired";

impl Directory {
    /// Says what `keep` retires once the backup `next`, if there is one, has been added.
    pub(super) fn expiry(&self, keep: usize, next: Option<&Manifest>) -> Result<Expiry> {
        let numbers = self.numbers()?;
        let mut expiry = Expiry::new(keep);
        if numbers.len() < keep {
            return Ok(expiry);
        }
        if let Some(next) = next {
            expiry.add(next);
        }
        for number in numbers.into_iter().rev() {
            match self.manifest(Some(number)) {
                Ok(manifest) => expiry.add(&manifest),
                Err(_) => expiry.add_unread(number),
            }
        }
        Ok(expiry)
    }

    /// Takes all backups but the newest `keep` out of the list, and returns sentences about that.
    pub(super) fn retire(&self, keep: usize) -> Result<Vec<String>> {
        let expiry = self.expiry(keep, None)?;
        for number in expiry.retired.iter().rev() {
            let path = self.manifest_path(*number);
            fs::rename(&path, path.with_extension(RETIRED)).map_err(|cause| failed(&path, &cause))?;
        }
        Ok(expiry.sentences("deletes"))
    }

    /// Deletes the files that only retired backups have, and then their manifests.
    pub(super) fn delete_retired(&self) -> Result {
        let is_retired = |name: &String| {
            name.split_once('.').is_some_and(|(number, end)| end == RETIRED && number.parse::<u32>().is_ok())
        };
        let retired: Vec<PathBuf> =
            names(&self.path)?.into_iter().filter(is_retired).map(|name| self.path.join(name)).collect();
        if retired.is_empty() {
            return Ok(());
        }
        sync_folder(&self.path).map_err(|cause| failed(&self.path, &cause))?;
        let needed = self.needed_bytes()?;
        for path in retired {
            let bytes = fs::read(&path).map_err(|cause| failed(&path, &cause))?;
            let manifest = Manifest::decode(&bytes).unwrap_or_default();
            for file in manifest.files().filter(|file| !needed.contains_key(&file.number)) {
                let data = self.data_path(file.number);
                if fs::metadata(&data).is_ok_and(|found| found.len() <= file.bytes) {
                    cut(&data, 0)?;
                }
            }
            cut(&path, 0)?;
        }
        Ok(())
    }

    /// Returns how much the backups need of each file. It fails if a manifest is damaged.
    fn needed_bytes(&self) -> Result<BTreeMap<u64, u64>> {
        let mut needed = BTreeMap::new();
        for number in self.numbers()? {
            for file in self.manifest(Some(number))?.files() {
                let bytes = needed.entry(file.number).or_default();
                *bytes = file.bytes.max(*bytes);
            }
        }
        Ok(needed)
    }

    /// Returns the data that no manifest describes.
    #[doc(hidden)]
    pub fn unknown(&self) -> Result<Vec<Unknown>> {
        let needed = self.needed_bytes()?;
        if needed.is_empty() && !self.path.join(LOCK).exists() {
            return Err(refused(format!("{} has no backups", self.path.display()), "check the path"));
        }
        let unfinished = unfinished_files(self);
        let mut all = Vec::new();
        for name in names(&self.path.join(DATA))? {
            let name = format!("{DATA}/{name}");
            let path = self.path.join(&name);
            let Some(number) = file_number(&path).filter(|number| self.data_path(*number) == path) else { continue };
            let found = fs::metadata(&path).map_err(|cause| failed(&path, &cause))?;
            let needed_bytes = needed.get(&number).copied().unwrap_or(0);
            if found.len() > needed_bytes {
                all.push(Unknown {
                    name,
                    needed_bytes,
                    bytes: found.len() - needed_bytes,
                    written_ms: found.mtime().saturating_mul(1000),
                    is_unfinished: unfinished.contains_key(&number),
                });
            }
        }
        all.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(all)
    }

    /// Removes such data at a person's request. The directory's lock keeps writers away.
    #[doc(hidden)]
    pub fn remove(&self, unknown: &Unknown) -> Result {
        cut(&self.path.join(&unknown.name), unknown.needed_bytes)
    }
}

fn file_number(path: &Path) -> Option<u64> {
    u64::from_str_radix(path.file_stem()?.to_str()?, 16).ok()
}
