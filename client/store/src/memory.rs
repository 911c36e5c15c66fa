//! A store in memory, for tests and simulations. It takes its time from the caller, so that a run can be repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::Bytes;
use tidemark_system::{Environment, Mutex};

use crate::{ErrorKind, Listing, Object, Page, Reply, Store, StoreError};

/// Objects in memory.
#[derive(Debug, Default)]
pub struct MemoryStore {
    environment: Environment,
    /// Each has its content and the time of its writing.
    objects: Mutex<BTreeMap<String, (Bytes, i64)>>,
}

impl MemoryStore {
    /// Creates an empty store with the clock of `environment`.
    pub fn new(environment: Environment) -> Self {
        Self { environment, objects: Mutex::default() }
    }

    /// Returns all objects by their names.
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.objects.lock().iter().map(|(name, (body, _))| (name.clone(), body.clone())).collect()
    }
}

#[deny(clippy::missing_trait_methods)]
impl Store for MemoryStore {
    fn url(&self) -> String {
        "memory:/".to_owned()
    }

    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        Box::pin(async move {
            self.objects.lock().insert(name.to_owned(), (body, self.environment.now_ms()));
            Ok(())
        })
    }

    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut objects = self.objects.lock();
            if objects.contains_key(name) {
                return Err(StoreError::new(ErrorKind::Exists, format!("{name} exists already")));
            }
            objects.insert(name.to_owned(), (body, self.environment.now_ms()));
            Ok(())
        })
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes> {
        Box::pin(async move {
            let missing = |cause| StoreError::new(ErrorKind::Missing, format!("{name} {cause}"));
            let (body, _) = self.objects.lock().get(name).cloned().ok_or_else(|| missing("does not exist"))?;
            let range = range.map_or(0..body.len(), |range| range.start as usize..range.end as usize);
            body.get(range).map(|part| body.slice_ref(part)).ok_or_else(|| missing("is too short"))
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing> {
        Box::pin(async move {
            let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
            let (mut objects, mut folders) = (Vec::new(), BTreeSet::new());
            for (name, (body, written_ms)) in self.objects.lock().range(prefix.clone()..) {
                let Some(name) = name.strip_prefix(&prefix) else { break };
                if let Some((folder, _)) = name.split_once('/') {
                    folders.insert(folder.to_owned());
                } else {
                    objects.push(Object { name: name.to_owned(), bytes: body.len() as u64, written_ms: *written_ms });
                }
            }
            Ok(Listing { objects, folders: folders.into_iter().collect() })
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            self.objects.lock().remove(name);
            Ok(())
        })
    }

    fn list_page<'a>(&'a self, folder: &'a str, _token: Option<String>) -> Reply<'a, Page> {
        Box::pin(async move { Ok(Page { listing: self.list(folder).await?, next: None }) })
    }
}
