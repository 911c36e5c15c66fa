//! Downloads footers into memory and chunks into files. No caller waits here: it gets what is there, or the download.

use std::{
    collections::BTreeMap,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use tidemark_store::{ErrorKind, SharedStore, StoreError};
use tidemark_system::Mutex;
use tidemark_wire::{slice::Slice, slice_footer::SliceIndex};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};

use super::{
    Footer, RateLimit, Unavailable,
    chunk::{Chunk, with_epoch},
    entries::{Budget, Cached, Entries, Key, Space, Usage},
};
use crate::{
    log::LogIdentity,
    os::{
        checksum::crc32c,
        descriptors,
        disk::{MemoryDisk, SharedDisk},
        jobs::Jobs,
    },
    tasks::{self, TaskKind},
};

/// The folder in the data directory.
const FOLDER: &str = "remote-cache";
const FOOTERS: Budget = Budget { bytes: 8 << 20, count: 4096 };
/// The hashes of keys have the same budget again.
const KEYS: Budget = FOOTERS;
/// The first request for a footer takes this much from the end of its slice. Only many aborted transactions need a second.
const FOOTER_BYTES_USUAL: u64 = 4096;
/// Each chunk keeps its file open.
const FILES_MAX: u64 = 1024;
/// The memory for downloads that are under way. As much again takes the place of a disk that is nearly full.
const MEMORY_BYTES: u32 = 40 << 20;
/// Every download counts as this large at least, which limits the connections.
const REQUEST_BYTES_MIN: u32 = 1 << 20;
/// The cache leaves the disk while that has less than this much, or less than its margin, above its reserve.
const MARGIN_BYTES: u64 = 128 << 20;
const SPACE_POLL: Duration = Duration::from_millis(10);
const UNUSED_MAX: Duration = Duration::from_secs(600);
/// A failed download is reported for this long, unless a later one succeeds.
const FAILURE_SHOWN: Duration = Duration::from_secs(120);
const DAMAGED_SHOWN_MAX: usize = 20;

/// A slice with its partition.
#[derive(Debug, Clone)]
pub struct SliceRef {
    pub identity: LogIdentity,
    pub slice: Slice,
    pub name: Arc<str>,
    /// The leader epoch that its batches have had since a restore.
    pub restored_epoch: Option<i32>,
}

impl SliceRef {
    pub fn new(identity: LogIdentity, slice: Slice) -> Self {
        Self { identity, slice, name: slice.name(identity.topic_id, identity.partition).into(), restored_epoch: None }
    }
}

/// Where the cache is, and how large it may be.
#[derive(Debug)]
pub struct CacheConfig {
    pub disk: SharedDisk,
    pub data_dir: PathBuf,
    pub bytes: u64,
    /// `tidemark.disk.reserve.bytes`.
    pub reserve_bytes: u64,
    /// The free space above the reserve that the broker tries to keep.
    #[doc(hidden)]
    pub margin_bytes: u64,
    /// Checks and writes the downloads.
    pub jobs: Jobs,
}

#[derive(Debug)]
pub(super) struct Part<T> {
    pub entries: Mutex<Entries<T>>,
    /// Downloads get their space in the order of their arrival.
    turn: tokio::sync::Mutex<()>,
}

impl<T: Cached> Part<T> {
    fn new() -> Arc<Self> {
        Arc::new(Self { entries: Mutex::new(Entries::new()), turn: tokio::sync::Mutex::default() })
    }
}

impl Cached for Footer {}
impl Cached for Bytes {}

/// A part of a slice.
struct Piece {
    of: SliceRef,
    range: Range<u64>,
    /// What is tried first, if that is less.
    usual: Option<Range<u64>>,
    /// Whether the records can be read without it, so that its failure is no damage.
    is_optional: bool,
}

impl Piece {
    fn new(of: &SliceRef, range: Range<u64>) -> Self {
        Self { of: of.clone(), range, usual: None, is_optional: false }
    }
}

/// Returns the check that downloaded bytes are the footer of a slice.
fn footer_of(of: &SliceRef) -> impl Fn(&SliceCache, Bytes) -> Option<Footer> + Copy + use<> {
    let SliceRef { identity, slice, .. } = *of;
    move |_, bytes| {
        Footer::decode(&bytes).filter(|footer| footer.identity == identity && footer.complete(slice) == slice)
    }
}

/// The downloads of one broker.
#[derive(Debug)]
pub struct SliceCache {
    store: SharedStore,
    config: CacheConfig,
    footers: Arc<Part<Footer>>,
    keys: Arc<Part<Bytes>>,
    pub(super) chunks: Arc<Part<Chunk>>,
    memory: Semaphore,
    files_max: usize,
    next_file: AtomicU64,
    avoids_disk: AtomicBool,
    pub rate: RateLimit,
    pub downloaded_bytes: AtomicU64,
    failure: Mutex<Option<(Instant, String)>>,
    /// The objects that are missing or damaged, each with the position of the failed read and the cause.
    damaged: Mutex<BTreeMap<Arc<str>, (SliceRef, u64, String)>>,
}

impl SliceCache {
    /// Removes the files of an earlier process, which blocks on the disk.
    pub fn new(store: SharedStore, config: CacheConfig, rate: RateLimit) -> Arc<Self> {
        let dir = config.data_dir.join(FOLDER);
        if config.disk.exists(&dir)
            && let Err(error) = config.disk.remove_dir_all(&dir)
        {
            tracing::warn!(dir = %dir.display(), %error, "the old files of the cache cannot be removed");
        }
        Arc::new(Self {
            store,
            config,
            rate,
            footers: Part::new(),
            keys: Part::new(),
            chunks: Part::new(),
            memory: Semaphore::new(MEMORY_BYTES as usize),
            files_max: (descriptors::limit() / 16).clamp(16, FILES_MAX) as usize,
            next_file: AtomicU64::new(0),
            avoids_disk: AtomicBool::new(false),
            downloaded_bytes: AtomicU64::new(0),
            failure: Mutex::default(),
            damaged: Mutex::default(),
        })
    }

    pub(super) fn footer(self: &Arc<Self>, of: &SliceRef, usage: Usage) -> Result<Arc<Footer>, Unavailable> {
        let key = (of.name.clone(), 0);
        let end = of.slice.object_bytes();
        let usual = (u64::from(of.slice.footer_bytes) > FOOTER_BYTES_USUAL).then(|| end - FOOTER_BYTES_USUAL..end);
        let piece = Piece { usual, ..Piece::new(of, of.slice.bytes.into()..end) };
        let footer = self.ask((&self.footers, FOOTERS), (&key, usage), piece, footer_of(of))?;
        self.footers.entries.lock().set_usage(&key, Usage::Finished);
        Ok(footer)
    }

    pub(super) fn keys(
        self: &Arc<Self>,
        of: &SliceRef,
        index: &SliceIndex,
        usage: Usage,
    ) -> Result<Arc<Bytes>, Unavailable> {
        let key = (of.name.clone(), 0);
        let start = u64::from(of.slice.bytes);
        let crc = index.keys_crc;
        let piece = Piece { is_optional: true, ..Piece::new(of, start..start + u64::from(index.keys_bytes)) };
        let check = move |_: &Self, bytes: Bytes| (crc32c(&bytes) == crc).then_some(bytes);
        let keys = self.ask((&self.keys, KEYS), (&key, usage), piece, check)?;
        self.keys.entries.lock().set_usage(&key, Usage::Finished);
        Ok(keys)
    }

    pub(super) fn chunk(
        self: &Arc<Self>,
        of: &SliceRef,
        footer: &Footer,
        number: usize,
        usage: Usage,
    ) -> Result<Arc<Chunk>, Unavailable> {
        let info = footer.chunks.get(number).ok_or_else(|| Unavailable::failed("the slice ends before this offset"))?;
        let (crc, epoch, range) = (info.crc, of.restored_epoch, info.bytes.start.into()..info.bytes.end.into());
        let check = move |cache: &Self, bytes: Bytes| {
            let bytes = Some(bytes).filter(|bytes| crc32c(bytes) == crc)?;
            cache.write(epoch.map(|epoch| with_epoch(&bytes, epoch)).as_deref().unwrap_or(&bytes))
        };
        let limit = if self.avoids_disk.load(Relaxed) { MEMORY_BYTES.into() } else { u64::MAX };
        let budget = Budget { bytes: self.config.bytes.min(limit), count: self.files_max };
        self.ask((&self.chunks, budget), (&(of.name.clone(), number), usage), Piece::new(of, range), check)
    }

    /// Writes a chunk to the disk, or into memory if the disk does not take it.
    fn write(&self, batches: &[u8]) -> Option<Chunk> {
        let path = self.config.data_dir.join(FOLDER).join(self.next_file.fetch_add(1, Relaxed).to_string());
        let on_disk =
            (!self.lacks_space()).then(|| Chunk::write(self.config.disk.clone(), &path, batches).ok()).flatten();
        self.avoids_disk.store(on_disk.is_none(), Relaxed);
        on_disk.or_else(|| Chunk::write(Arc::new(MemoryDisk::new()), &path, batches).ok())
    }

    /// Whether the disk will soon refuse producers.
    pub fn lacks_space(&self) -> bool {
        let CacheConfig { disk, data_dir, reserve_bytes, margin_bytes, .. } = &self.config;
        let wanted = reserve_bytes.saturating_add(MARGIN_BYTES.max(*margin_bytes));
        disk.free_space(data_dir).is_ok_and(|free| free < wanted)
    }

    /// Looks an entry up, and begins its download if it is new. `check` returns `None` for damaged bytes.
    fn ask<T: Cached>(
        self: &Arc<Self>,
        (part, budget): (&Arc<Part<T>>, Budget),
        (key, usage): (&Key, Usage),
        Piece { of, range, usual, is_optional }: Piece,
        check: impl Fn(&Self, Bytes) -> Option<T> + Copy + Send + 'static,
    ) -> Result<Arc<T>, Unavailable> {
        part.entries.lock().ask(key, usage, |guard| {
            let cache = self.clone();
            let part = part.clone();
            let key = key.clone();
            tasks::spawn(TaskKind::Download, async move {
                let first = usual.unwrap_or(range.clone());
                if cache.reserve(&part, &key, first.end - first.start, budget).await {
                    let mut value = cache.download(&of, first.clone(), check).await;
                    if first != range && value.as_ref().is_err_and(|error| error.kind == ErrorKind::Missing) {
                        value = cache.download(&of, range.clone(), check).await;
                    }
                    if !is_optional {
                        cache.note(&of, range.start, value.as_ref().err());
                    }
                    part.entries.lock().finish(&key, value.map_err(Unavailable::failed));
                }
                drop(guard);
            });
        })
    }

    async fn reserve<T: Cached>(&self, part: &Part<T>, key: &Key, bytes: u64, budget: Budget) -> bool {
        let _turn = part.turn.lock().await;
        loop {
            let space = part.entries.lock().reserve(key, bytes, budget);
            match space {
                Space::Reserved(evicted) => {
                    self.discard(evicted).await;
                    return true;
                }
                Space::NotYet => sleep(SPACE_POLL).await,
                Space::Refused => return false,
            }
        }
    }

    async fn discard<T: Cached>(&self, values: Vec<Arc<T>>) {
        if !values.is_empty() {
            self.config.jobs.run(move || values.into_iter().for_each(|value| value.discard())).await;
        }
    }

    async fn download<T: Send + 'static>(
        self: &Arc<Self>,
        of: &SliceRef,
        range: Range<u64>,
        check: impl FnOnce(&Self, Bytes) -> Option<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let size = range.end - range.start;
        let _memory = self.memory.acquire_many((size as u32).clamp(REQUEST_BYTES_MIN, MEMORY_BYTES)).await;
        self.rate.pass(size).await;
        let (bytes, cache) = (self.store.get(&of.name, Some(range)).await?, self.clone());
        self.downloaded_bytes.fetch_add(size, Relaxed);
        let damaged = || StoreError::new(ErrorKind::Missing, format!("{}/{} is damaged", self.store.url(), of.name));
        self.config.jobs.run(move || check(&cache, bytes)).await.ok_or_else(damaged)
    }

    /// Records the result of a look at an object from a position on.
    pub fn note(&self, of: &SliceRef, position: u64, error: Option<&StoreError>) {
        let mut damaged = self.damaged.lock();
        match error {
            None => {
                damaged.retain(|name, (_, failed_at, _)| (name, *failed_at) != (&of.name, position));
                *self.failure.lock() = None;
            }
            Some(error) if error.kind != ErrorKind::Missing && !error.is_archived() => {
                if self.failure.lock().replace((Instant::now(), error.to_string())).is_none() {
                    tracing::warn!(%error, "old records cannot be read from the store");
                }
            }
            Some(error) => {
                if damaged.len() < DAMAGED_SHOWN_MAX
                    && damaged.insert(of.name.clone(), (of.clone(), position, error.to_string())).is_none()
                {
                    tracing::error!(%error, "a slice is missing or damaged, so its records are not served");
                }
            }
        }
    }

    /// Returns why the last download has failed, unless that lay in its object.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone().filter(|(at, _)| at.elapsed() < FAILURE_SHOWN).map(|(_, cause)| cause)
    }

    /// Returns the slices that were found missing or damaged, each with the position and the cause.
    pub fn damaged(&self) -> Vec<(SliceRef, u64, String)> {
        self.damaged.lock().values().cloned().collect()
    }

    /// Returns the position at which a read of a slice has found damage.
    pub fn damaged_at(&self, of: &SliceRef) -> Option<u64> {
        self.damaged.lock().get(&of.name).map(|(_, position, _)| *position)
    }

    /// Forgets damage that has ended, or that the metadata has.
    pub fn forget_damage(&self, of: &SliceRef) {
        self.damaged.lock().remove(&of.name);
    }

    /// Asks the store itself for the footer, and for the chunks that begin at these positions. An error has the position.
    pub async fn examine(self: &Arc<Self>, of: &SliceRef, positions: Range<u64>) -> Result<(), (u64, StoreError)> {
        let start = of.slice.bytes.into();
        let read_footer = footer_of(of);
        let check = move |cache: &Self, bytes: Bytes| {
            read_footer(cache, bytes.clone())
                .filter(|footer| footer.index.iter().all(|index| index.has_keys_in(&bytes)))
        };
        let footer = self.download(of, start..of.slice.object_bytes(), check).await.map_err(|error| (start, error))?;
        for chunk in footer.chunks.into_iter().filter(|chunk| positions.contains(&chunk.bytes.start.into())) {
            let start = chunk.bytes.start.into();
            let check = move |_: &Self, bytes: Bytes| (crc32c(&bytes) == chunk.crc).then_some(());
            self.download(of, start..chunk.bytes.end.into(), check).await.map_err(|error| (start, error))?;
        }
        Ok(())
    }

    /// Returns the space that the chunks have or may take.
    pub fn bytes(&self) -> u64 {
        self.chunks.entries.lock().bytes()
    }

    /// Removes what has not been used for a while, and all files if the disk is nearly full.
    pub async fn trim(&self, lacks_space: bool) {
        self.footers.entries.lock().remove(|_, unused| unused >= UNUSED_MAX);
        self.keys.entries.lock().remove(|_, unused| unused >= UNUSED_MAX);
        let is_unwanted =
            |chunk: &Chunk, unused| unused >= UNUSED_MAX || lacks_space && Arc::ptr_eq(&chunk.disk, &self.config.disk);
        let removed = self.chunks.entries.lock().remove(is_unwanted);
        self.discard(removed).await;
    }
}
