//! Tries every kind of request on one object, to find wrong settings before real data depends on them.

use bytes::Bytes;
use tidemark_system::Random;

use crate::{ErrorKind, Store, StoreError};

/// Readers of tables pass over names that begin with an underscore.
const FOLDER: &str = "_tidemark-check";
/// An object that is this much older than the check's own was left by a check that was killed.
const LEFTOVER_AGE_MS: i64 = 3_600_000;
const FIRST: Bytes = Bytes::from_static(b"Tidemark wrote this to check the store. It can be deleted.\n");
const SECOND: Bytes = Bytes::from_static(b"Tidemark wrote this over another object. It can be deleted.\n");
/// This exceeds the 1 MiB to which nginx limits a request by default.
const LARGE_BYTES: usize = 2 << 20;

/// What a store that works can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checked {
    /// Whether [`Store::create`] fails for a name that is taken. Backups and exports need that.
    pub refuses_overwrites: bool,
}

impl Checked {
    /// Accepts only a store that refuses overwrites.
    ///
    /// # Errors
    /// The store at `url` overwrites.
    pub fn require_conditions(self, url: &str) -> Result<(), StoreError> {
        if self.refuses_overwrites {
            return Ok(());
        }
        Err(StoreError::refused(format!(
            "{url} does not honour If-None-Match, so one writer could overwrite the objects of another; backups and exports need a server with conditional writes"
        )))
    }
}

/// Tries everything that a broker relies on with an object in the folder `_tidemark-check`.
///
/// # Errors
/// A request has failed, or its answer is wrong.
pub async fn check(store: &dyn Store, random: &Random) -> Result<Checked, StoreError> {
    let probe = Probe::write(store, random).await?;
    let examined = probe.examine_for_broker().await;
    let deleted = store.delete(&probe.name).await;
    let checked = examined?;
    match deleted {
        Err(error) if error.kind == ErrorKind::Refused && checked.refuses_overwrites => Err(StoreError::refused(
            format!("{error}; backups and exports work without deletions, but a broker needs them"),
        )),
        Err(error) => Err(error),
        Ok(()) => probe.examine_deletion().await.map(|()| checked),
    }
}

/// Runs the part of [`check`] that a writer of backups or exports relies on. Keys that may not delete leave its object.
///
/// # Errors
/// The check has failed, or the store overwrites.
pub async fn require_conditions(store: &dyn Store, random: &Random) -> Result<(), StoreError> {
    let probe = Probe::write(store, random).await?;
    let examined = probe.examine_for_writer().await;
    let deleted = store.delete(&probe.name).await;
    examined?.require_conditions(&store.url())?;
    match deleted {
        Err(error) if error.kind == ErrorKind::Refused => Ok(()),
        deleted => deleted,
    }
}

/// The object of one check.
struct Probe<'a> {
    store: &'a dyn Store,
    id: String,
    name: String,
    takes_conditions: bool,
}

impl<'a> Probe<'a> {
    async fn write(store: &'a dyn Store, random: &Random) -> Result<Self, StoreError> {
        let id = format!("{:016x}", random.u64());
        let name = format!("{FOLDER}/{id}");
        let takes_conditions = match store.create(&name, FIRST).await {
            // If the same write succeeds without the condition, the server rejects the condition itself.
            Err(error) if error.kind == ErrorKind::Refused => store.put(&name, FIRST).await.map(|()| false)?,
            Err(error) if error.kind != ErrorKind::Exists => return Err(error),
            _ => true,
        };
        Ok(Self { store, id, name, takes_conditions })
    }

    fn wrong(&self, what: &str) -> StoreError {
        StoreError::refused(format!(
            "{} {what}; use another server, or remove the cache in front of it",
            self.store.url()
        ))
    }

    async fn examine_for_writer(&self) -> Result<Checked, StoreError> {
        let Self { store, id, name, takes_conditions } = self;
        if store.get(name, Some(9..30)).await? != FIRST[9..30] {
            return Err(self.wrong("returns other bytes than were written"));
        }
        let listed = store.list(FOLDER).await?.objects;
        let own = listed.iter().find(|object| object.name == *id && object.bytes == FIRST.len() as u64);
        let own = own.ok_or_else(|| self.wrong("does not list an object that was just written"))?;
        let is_probe = |name: &str| name.len() == id.len() && u64::from_str_radix(name, 16).is_ok();
        for old in listed.iter().filter(|one| is_probe(&one.name) && one.written_ms < own.written_ms - LEFTOVER_AGE_MS)
        {
            // The deletion of the check's own object reports the error.
            if store.delete(&format!("{FOLDER}/{}", old.name)).await.is_err() {
                break;
            }
        }
        let is_kept = match store.create(name, SECOND).await {
            Ok(()) => false,
            // Keys that may not replace an object can be refused before the server looks at the condition.
            Err(error) if matches!(error.kind, ErrorKind::Exists | ErrorKind::Refused) => {
                store.get(name, None).await? == FIRST
            }
            Err(error) => return Err(error),
        };
        Ok(Checked { refuses_overwrites: is_kept && *takes_conditions })
    }

    async fn examine_for_broker(&self) -> Result<Checked, StoreError> {
        let Self { store, name, .. } = self;
        let checked = self.examine_for_writer().await?;
        let unused = format!("{name}-unused");
        self.require_missing(&unused, "returns an object that was never written").await?;
        if !store.list(&unused).await?.objects.is_empty() {
            return Err(self.wrong("lists objects in a folder that has none"));
        }
        if !store.list("").await?.folders.iter().any(|folder| folder == FOLDER) {
            return Err(self.wrong("does not list its folders"));
        }
        let large = Bytes::from(SECOND.repeat(LARGE_BYTES.div_ceil(SECOND.len())));
        store.put(name, large.clone()).await?;
        if store.get(name, None).await? != large {
            return Err(self.wrong("does not return the new content of an object that was replaced"));
        }
        Ok(checked)
    }

    async fn examine_deletion(&self) -> Result<(), StoreError> {
        self.require_missing(&self.name, "still returns an object that was deleted").await?;
        if self.store.list(FOLDER).await?.objects.iter().any(|object| object.name == self.id) {
            return Err(self.wrong("still lists an object that was deleted"));
        }
        // A broker repeats a deletion after a restart.
        self.store.delete(&self.name).await
    }

    async fn require_missing(&self, name: &str, otherwise: &str) -> Result<(), StoreError> {
        match self.store.get(name, None).await {
            Ok(_) => Err(self.wrong(otherwise)),
            Err(error) if error.kind == ErrorKind::Missing => Ok(()),
            Err(error) if error.kind == ErrorKind::Refused => {
                let cause = error.message.split("; ").next().unwrap_or_default();
                Err(StoreError::refused(format!(
                    "{} does not answer 404 for a missing object, so a broker would upload nothing ({cause}); \
                     let the key list the whole bucket, on S3 with s3:ListBucket and no condition",
                    self.store.url()
                )))
            }
            Err(error) => Err(error),
        }
    }
}
