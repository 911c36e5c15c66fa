//! The requests that Tidemark sends to a store.

use std::{fmt::Debug, ops::Range, sync::Arc};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::StoreError;

/// The answer to a request.
pub type Reply<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// A store that tasks share.
pub type SharedStore = Arc<dyn Store>;

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    /// Its name within the listed folder.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970 by the store's clock.
    pub written_ms: i64,
}

/// The content of one folder, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// The objects directly in it.
    pub objects: Vec<Object>,
    /// The names of the folders directly in it. Some stores also list empty ones.
    pub folders: Vec<String>,
}

impl Listing {
    pub(crate) fn sorted(mut self) -> Self {
        self.objects.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        self.folders.sort_unstable();
        self.folders.dedup();
        self
    }
}

/// A part of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// Its entries.
    pub listing: Listing,
    /// The token of the next page, if there is one.
    pub next: Option<String>,
}

/// The objects below one URL. Names are relative to it and have slashes between their parts.
///
/// A request fails after 30 seconds without progress, and never blocks the caller's thread. Dropping its future cancels
/// it, though a write may still take effect. An object appears whole or not at all, and it is
/// durable when its request succeeds.
pub trait Store: Debug + Send + Sync {
    /// Returns the URL for messages, without a slash at its end.
    fn url(&self) -> String;

    /// Writes an object, and replaces one with the same name.
    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()>;

    /// Writes an object unless its name is taken. [`crate::ErrorKind::Exists`] can also mean that this very request has
    /// succeeded and lost its first answer, so the caller reads the object to learn whose it is.
    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()>;

    /// Reads an object, or exactly the bytes of a range.
    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes>;

    /// Lists one folder, or the top for an empty name. A folder that does not exist is empty.
    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing>;

    /// Lists a part of a folder that may be too large for memory. A store without pages returns all of it.
    fn list_page<'a>(&'a self, folder: &'a str, _token: Option<String>) -> Reply<'a, Page> {
        Box::pin(async move { Ok(Page { listing: self.list(folder).await?, next: None }) })
    }

    /// Deletes an object. It also succeeds if there is none.
    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()>;
}

/// Lists a folder of a store that has its own [`Store::list_page`].
pub(crate) async fn list_all_pages(store: &dyn Store, folder: &str) -> Result<Listing, StoreError> {
    let Page { mut listing, mut next } = store.list_page(folder, None).await?;
    while next.is_some() {
        let page = store.list_page(folder, next).await?;
        listing.objects.extend(page.listing.objects);
        listing.folders.extend(page.listing.folders);
        next = page.next;
    }
    Ok(listing.sorted())
}

/// Returns one folder of a store as a store.
pub fn below(store: &SharedStore, folder: &str) -> SharedStore {
    Arc::new(Folder { store: store.clone(), folder: folder.to_owned() })
}

#[derive(Debug)]
struct Folder {
    store: SharedStore,
    folder: String,
}

impl Folder {
    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder).trim_matches('/').to_owned()
    }
}

#[deny(clippy::missing_trait_methods)]
impl Store for Folder {
    fn url(&self) -> String {
        format!("{}/{}", self.store.url(), self.folder)
    }

    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        Box::pin(async move { self.store.put(&self.path(name), body).await })
    }

    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        Box::pin(async move { self.store.create(&self.path(name), body).await })
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes> {
        Box::pin(async move { self.store.get(&self.path(name), range).await })
    }

    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing> {
        Box::pin(async move { self.store.list(&self.path(folder)).await })
    }

    fn list_page<'a>(&'a self, folder: &'a str, token: Option<String>) -> Reply<'a, Page> {
        Box::pin(async move { self.store.list_page(&self.path(folder), token).await })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        Box::pin(async move { self.store.delete(&self.path(name)).await })
    }
}
