//! The files of an incremental export in a store.
//!
//! Listings are slow and cost money, so a run lists each topic once and remembers the newest file of each partition.
//! Before it continues after such a file, two small reads show whether that is still the newest.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
    path::PathBuf,
};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::Position;
use tidemark_store::{ErrorKind, SharedStore, require_conditions};
use tidemark_system::{Mutex, Random};
use tidemark_table::{Part, footer_bytes, next_cursor_in};

use super::files::{Files, OWN_FOLDER, Place, Published, Settings, partition_and_start};
use crate::failure::Failure;

/// The end of a file that is read in the hope that it has the whole footer.
const TAIL_BYTES: u64 = 16 << 10;
/// How many partitions of a topic are looked up at once.
const LOOKUPS_MAX: usize = 8;

/// The newest file of a partition.
#[derive(Clone, Copy)]
struct Newest {
    start: i64,
    end: Position,
}

pub struct StoredFiles {
    store: SharedStore,
    settings: Option<(u64, Settings)>,
    /// The newest files by folder and partition.
    newest: Mutex<HashMap<String, BTreeMap<i32, Newest>>>,
}

impl StoredFiles {
    /// Refuses a store that overwrites.
    pub async fn open(store: SharedStore) -> Result<Self, Failure> {
        require_conditions(&*store, &Random::os()).await?;
        Ok(Self { store, settings: None, newest: Mutex::default() })
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, Failure> {
        Ok(self.store.get(name, range).await?)
    }

    async fn exists(&self, name: &str) -> Result<bool, Failure> {
        match self.store.get(name, Some(0..1)).await {
            Err(error) if error.kind == ErrorKind::Missing => Ok(false),
            Err(error) if error.is_archived() => Ok(true),
            found => Ok(found.map(|_| true)?),
        }
    }

    /// Returns the object of another export if that has the name. One with the same bytes counts as our own, because
    /// the answer to an earlier attempt may have been lost.
    async fn create(&self, name: &str, body: Bytes) -> Result<Option<Bytes>, Failure> {
        match self.store.create(name, body.clone()).await {
            Err(error) if error.kind == ErrorKind::Exists => {
                Ok(Some(self.get(name, None).await?).filter(|found| *found != body))
            }
            created => Ok(created.map(|()| None)?),
        }
    }

    /// Finds the newest files of a folder. It keeps one page of names at a time, because there can be millions.
    async fn list(&self, folder: &str, known: &BTreeMap<i32, Newest>) -> Result<BTreeMap<i32, Newest>, Failure> {
        let (mut last, mut token) = (BTreeMap::<i32, (i64, u64)>::new(), None);
        loop {
            let page = self.store.list_page(folder, token).await?;
            for object in page.listing.objects {
                if let Some((partition, start)) = partition_and_start(&object.name) {
                    let entry = last.entry(partition).or_default();
                    *entry = (start, object.bytes).max(*entry);
                }
            }
            token = page.next;
            if token.is_none() {
                break;
            }
        }
        let files = stream::iter(last).map(async |(partition, (start, bytes))| {
            let end = match known.get(&partition).filter(|known| known.start == start) {
                Some(known) => known.end,
                None => self.position_after(Place { folder, partition, start }, bytes).await?,
            };
            Ok((partition, Newest { start, end }))
        });
        files.buffered(LOOKUPS_MAX).try_collect().await
    }

    async fn position_after(&self, place: Place<'_>, bytes: u64) -> Result<Position, Failure> {
        let name = place.name();
        let mut tail = self.get(&name, Some(bytes.saturating_sub(TAIL_BYTES)..bytes)).await?;
        if let Some(footer) = footer_bytes(&tail).filter(|footer| (TAIL_BYTES..=bytes).contains(footer)) {
            tail = self.get(&name, Some(bytes - footer..bytes)).await?;
        }
        place.end(next_cursor_in(&tail), &self.path(&name))
    }

    /// Whether a part may continue after the file that this run remembers.
    async fn is_current(&self, folder: &str, part: &Part, newest: Option<&Newest>) -> Result<bool, Failure> {
        let name = |start| Place { folder, partition: part.partition, start }.name();
        match newest {
            None => Ok(part.start.offset == part.end),
            Some(newest) if newest.end.offset == part.end => Ok(true),
            // Another export may have added files, of which a user has removed the older ones. Then ours is gone too.
            Some(newest) => {
                Ok(!self.exists(&name(newest.end.offset)).await? && self.exists(&name(newest.start)).await?)
            }
        }
    }
}

impl Files for StoredFiles {
    type Draft = Vec<u8>;

    fn path(&self, name: &str) -> PathBuf {
        format!("{}/{name}", self.store.url()).into()
    }

    fn draft(&self) -> Result<Vec<u8>, Failure> {
        Ok(Vec::new())
    }

    async fn settings(&mut self) -> Result<(u64, Option<Settings>), Failure> {
        if let Some((number, settings)) = &self.settings
            && !self.exists(&Settings::name(number + 1)).await?
        {
            let name = Settings::name(*number);
            if !self.exists(&name).await? {
                let lost = Failure::new(format!("{} has disappeared while the export ran", self.path(&name).display()));
                return Err(lost.next("mount or restore the folder, and start the export again"));
            }
            return Ok((*number, Some(settings.clone())));
        }
        let objects = self.store.list(OWN_FOLDER).await?.objects;
        let newest = objects.iter().filter_map(|object| Settings::number(&object.name)).max();
        let Some(number) = newest else { return Ok((0, None)) };
        let name = Settings::name(number);
        let settings = Settings::parse(&self.get(&name, None).await?, &self.path(&name))?;
        self.settings = Some((number, settings.clone()));
        Ok((number, Some(settings)))
    }

    async fn add_settings(&mut self, number: u64, settings: &Settings) -> Result<bool, Failure> {
        let name = Settings::name(number);
        let other = self.create(&name, settings.to_json()?.into()).await?;
        let stored =
            other.as_ref().map_or_else(|| Ok(settings.clone()), |json| Settings::parse(json, &self.path(&name)))?;
        self.settings = Some((number, stored));
        Ok(other.is_none())
    }

    async fn read(&self, name: &str) -> Result<Vec<u8>, Failure> {
        Ok(self.get(name, None).await?.into())
    }

    async fn add(&self, name: &str, content: Vec<u8>) -> Result<(), Failure> {
        self.create(name, content.into()).await.map(drop)
    }

    async fn positions(&self, folder: &str, parts: &[Part]) -> Result<BTreeMap<i32, Position>, Failure> {
        let known = self.newest.lock().get(folder).cloned();
        let (is_listed, mut newest) = (known.is_some(), known.unwrap_or_default());
        let checks = stream::iter(parts).map(|part| self.is_current(folder, part, newest.get(&part.partition)));
        if !is_listed || !checks.buffered(LOOKUPS_MAX).try_all(std::future::ready).await? {
            newest = self.list(folder, &newest).await?;
            self.newest.lock().insert(folder.to_owned(), newest.clone());
        }
        Ok(newest.into_iter().map(|(partition, newest)| (partition, newest.end)).collect())
    }

    async fn is_recreated(&self, folder: &str) -> Result<bool, Failure> {
        let has_files = self.newest.lock().get(folder).is_some_and(|newest| !newest.is_empty());
        let Some((topic, id)) = folder.split_once('/').filter(|_| !has_files) else { return Ok(false) };
        Ok(self.store.list(topic).await?.folders.iter().any(|other| other != id))
    }

    async fn publish(&self, draft: Vec<u8>, place: Place<'_>, end: Position) -> Result<Published, Failure> {
        let name = place.name();
        let other = self.create(&name, draft.into()).await?;
        let other_end = other.map(|file| place.end(next_cursor_in(&file), &self.path(&name))).transpose()?;
        let newest = Newest { start: place.start, end: other_end.unwrap_or(end) };
        self.newest.lock().entry(place.folder.to_owned()).or_default().insert(place.partition, newest);
        Ok(other_end.map_or(Published::Own, Published::Other))
    }
}
