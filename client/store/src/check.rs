//! Tries every kind of request on a small object, to find wrong settings before real data depends on them.

use bytes::Bytes;
use tidemark_system::Random;

use crate::{ErrorKind, Store, StoreError};

/// Readers of tables pass over names that begin with an underscore.
const FOLDER: &str = "_tidemark-check";
/// An object that is this much older than the check's own was left by a check that was killed.
const LEFTOVER_AGE_MS: i64 = 3_600_000;
const FIRST: Bytes = Bytes::from_static(b"Tidemark wrote this to check the store. It can be deleted.\n");
const SECOND: Bytes = Bytes::from_static(b"Tidemark wrote this over another object. It can be deleted.\n");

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

/// Writes, reads, lists and deletes an object in the folder `_tidemark-check`, and tries to create its name again.
///
/// # Errors
/// A request has failed, or its answer is wrong.
pub async fn check(store: &dyn Store, random: &Random) -> Result<Checked, StoreError> {
    let id = format!("{:016x}", random.u64());
    let name = format!("{FOLDER}/{id}");
    store.put(&name, FIRST).await?;
    let checked = examine(store, &name, &id).await;
    let deleted = store.delete(&name).await;
    checked.and_then(|checked| deleted.map(|()| checked))
}

/// Runs [`check`] for a writer that depends on [`Store::create`].
///
/// # Errors
/// The check has failed, or the store overwrites.
pub async fn require_conditions(store: &dyn Store, random: &Random) -> Result<(), StoreError> {
    check(store, random).await?.require_conditions(&store.url())
}

async fn examine(store: &dyn Store, name: &str, id: &str) -> Result<Checked, StoreError> {
    let wrong = |what| {
        StoreError::refused(format!("{} {what}; use another server, or remove the cache in front of it", store.url()))
    };
    if store.get(name, Some(9..30)).await? != FIRST[9..30] {
        return Err(wrong("returns other bytes than were written"));
    }
    let listed = store.list(FOLDER).await?.objects;
    let own = listed.iter().find(|object| object.name == id && object.bytes == FIRST.len() as u64);
    let own = own.ok_or_else(|| wrong("does not list an object that was just written"))?;
    for old in listed.iter().filter(|object| object.written_ms < own.written_ms - LEFTOVER_AGE_MS) {
        store.delete(&format!("{FOLDER}/{}", old.name)).await?;
    }
    let refuses_overwrites = match store.create(name, SECOND).await {
        Ok(()) => false,
        Err(error) if error.kind == ErrorKind::Exists => store.get(name, None).await? == FIRST,
        // If the same write succeeds without the condition, the server rejects the condition itself.
        Err(error) if error.kind == ErrorKind::Refused => store.put(name, SECOND).await.map(|()| false)?,
        Err(error) => return Err(error),
    };
    Ok(Checked { refuses_overwrites })
}
