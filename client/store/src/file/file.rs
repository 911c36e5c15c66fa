//! The requests of a `file://` store. Each takes one of a few threads, and fails if the file system hangs.

use std::{
    io,
    ops::Range,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::tree::{IfTaken, Tree};
use crate::{
    ErrorKind, Listing, Page, Reply, Store, StoreError,
    error::Action,
    limits::check_name,
    progress::{Progress, STALL_MAX},
    threads::{self, FILE_THREADS_MAX},
};

/// Requests wait here and not in the queue of the threads, where a cancelled one would keep its body.
static THREADS: Semaphore = Semaphore::const_new(FILE_THREADS_MAX);

#[derive(Debug)]
pub(crate) struct FileStore {
    url: String,
    tree: Arc<Tree>,
}

impl FileStore {
    pub fn new(path: &str) -> Result<Self, StoreError> {
        let path = path.trim_end_matches('/');
        if !path.starts_with('/') {
            return Err(StoreError::refused("it needs three slashes and a directory, as in file:///mnt/archive"));
        }
        Ok(Self { url: format!("file://{path}"), tree: Arc::new(Tree::new(path.into())) })
    }

    fn request<'a, T: Send + 'static>(
        &'a self,
        action: Action,
        name: &'a str,
        work: impl FnOnce(&Tree, &str, &Weak<Progress>) -> io::Result<T> + Send + 'static,
    ) -> Reply<'a, T> {
        let (tree, owned_name) = (self.tree.clone(), name.to_owned());
        let request = async move {
            check_name(action, &owned_name)?;
            let progress = Arc::new(Progress::start());
            let caller = Arc::downgrade(&progress);
            let job = async {
                let permit = THREADS.acquire().await;
                progress.advance();
                tokio::task::spawn_blocking(move || {
                    let _permit = permit;
                    work(&tree, &owned_name, &caller)
                })
                .await
            };
            let stalled = || {
                StoreError::unavailable(format!(
                    "the file system has made no progress for {STALL_MAX:?}; check its disk or its server"
                ))
            };
            progress.watch(job).await.ok_or_else(stalled)?.map_err(|_| threads::panicked())?.map_err(explain)
        };
        Box::pin(async move { threads::run(request).await.map_err(|error| error.during(action, &self.url, name)) })
    }
}

fn explain(error: io::Error) -> StoreError {
    use io::ErrorKind::{
        AlreadyExists, InvalidFilename, IsADirectory, NotADirectory, PermissionDenied, QuotaExceeded,
        ReadOnlyFilesystem, StorageFull,
    };
    error.downcast().unwrap_or_else(|error| {
        let (kind, next) = match error.kind() {
            PermissionDenied | ReadOnlyFilesystem => (ErrorKind::Refused, "let this user read and write the directory"),
            AlreadyExists | InvalidFilename | IsADirectory | NotADirectory => (ErrorKind::Refused, "check the path"),
            QuotaExceeded | StorageFull => (ErrorKind::Unavailable, "free some space there"),
            _ => (ErrorKind::Unavailable, "check the file system"),
        };
        StoreError::new(kind, format!("{error}; {next}"))
    })
}

#[deny(clippy::missing_trait_methods)]
impl Store for FileStore {
    fn url(&self) -> String {
        self.url.clone()
    }

    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        self.request(Action::Write, name, move |tree, name, caller| tree.write(name, &body, IfTaken::Replace, caller))
    }

    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        self.request(Action::Write, name, move |tree, name, caller| tree.write(name, &body, IfTaken::Fail, caller))
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes> {
        self.request(Action::Read, name, move |tree, name, caller| tree.read(name, range, caller).map(Bytes::from))
    }

    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing> {
        self.request(Action::List, folder, Tree::list)
    }

    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        self.request(Action::Delete, name, |tree, name, _| tree.delete(name))
    }

    fn list_page<'a>(&'a self, folder: &'a str, _token: Option<String>) -> Reply<'a, Page> {
        Box::pin(async move { Ok(Page { listing: self.list(folder).await?, next: None }) })
    }
}
