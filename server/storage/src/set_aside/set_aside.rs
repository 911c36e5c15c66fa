//! The list of a broker's entries.

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed},
    },
};

use arc_swap::ArcSwap;
use tidemark_system::Mutex;
use tidemark_wire::undo::{SetAsideRange, UndoTopic};
use tokio::sync::Notify;

use super::description::{self, Description, Segment};
use crate::{
    log::file_name,
    metadata::Image,
    os::{
        clock::Clock,
        disk::{OpenMode, SharedDisk},
        jobs::Jobs,
    },
    raft::{FreeSpace, Storage},
};

const FOLDER: &str = "set-aside";
/// A larger description is taken for damaged.
const DESCRIPTION_BYTES_MAX: u64 = 1 << 30;

/// One folder.
#[derive(Debug)]
pub(super) struct Entry {
    pub number: i64,
    pub dir: PathBuf,
    pub description: Description,
    /// So many of the first segments were given up for lack of space.
    pub removed_segments: AtomicUsize,
}

impl Entry {
    pub fn path_of(&self, segment: &Segment) -> PathBuf {
        self.dir.join(file_name(segment.base_offset, "log"))
    }

    pub fn kept_segments(&self) -> &[Segment] {
        &self.description.segments[self.removed_segments.load(Relaxed)..]
    }

    fn range(&self) -> SetAsideRange {
        let Description { range, slices, .. } = &self.description;
        let tiered_end = slices.last().map_or(range.start, |last| last.end.min(range.end));
        let kept_end = if self.kept_segments().is_empty() { tiered_end } else { range.end };
        SetAsideRange { number: self.number, kept_end, ..range.clone() }
    }
}

/// What one broker has set aside.
#[derive(Debug)]
pub struct SetAside {
    pub(super) disk: SharedDisk,
    pub(super) data_dir: PathBuf,
    pub(super) space: Arc<FreeSpace>,
    pub(super) clock: Clock,
    /// It has one thread, so a listing waits for the positions that are being written.
    pub(super) jobs: Jobs,
    /// The entries by number, and thus the oldest first.
    pub(super) entries: Mutex<BTreeMap<i64, Arc<Entry>>>,
    pub(super) next_number: AtomicI64,
    /// The metadata that the partitions are applying.
    pub image: ArcSwap<Image>,
    /// Notified when there may be something to remove.
    pub changed: Notify,
}

impl SetAside {
    /// Reads the entries of earlier processes, which blocks on the disk.
    pub fn open(storage: &Storage, clock: Clock) -> Arc<Self> {
        let own = Self {
            disk: storage.direct_disk.clone(),
            data_dir: storage.dir().to_owned(),
            space: storage.free_space().clone(),
            clock,
            jobs: Jobs::new("set-aside", 1),
            entries: Mutex::default(),
            // A restore that outlasts a restart must not find other records under a number.
            next_number: AtomicI64::new(i64::from(storage.boot_epoch()) << 32),
            image: ArcSwap::default(),
            changed: Notify::new(),
        };
        for found in own.disk.read_dir(&own.folder()).unwrap_or_default() {
            let Ok(number) = found.name.parse::<i64>() else { continue };
            own.next_number.fetch_max(number.saturating_add(1), Relaxed);
            match own.load(number) {
                Ok(entry) => _ = own.entries.lock().insert(number, Arc::new(entry)),
                Err(error) => {
                    tracing::error!(number, %error, "records that were set aside cannot be read; the next start tries again")
                }
            }
        }
        Arc::new(own)
    }

    pub(super) fn folder(&self) -> PathBuf {
        self.data_dir.join(FOLDER)
    }

    pub(super) fn entry(&self, number: i64, description: Description) -> Entry {
        Entry { number, dir: self.folder().join(number.to_string()), description, removed_segments: 0.into() }
    }

    /// An entry that a crash has left without a description belongs to no topic, and is removed as such.
    fn load(&self, number: i64) -> io::Result<Entry> {
        let mut entry = self.entry(number, Description::default());
        let path = entry.dir.join(description::FILE);
        if self.disk.exists(&path) {
            let file = self.disk.open(&path, OpenMode::Read)?;
            let mut bytes = vec![0; file.size()?.min(DESCRIPTION_BYTES_MAX) as usize];
            file.read_exact_at(&mut bytes, 0)?;
            entry.description = Description::decode(&bytes).unwrap_or_default();
        }
        let removed =
            entry.description.segments.iter().take_while(|segment| !self.disk.exists(&entry.path_of(segment)));
        entry.removed_segments = removed.count().into();
        Ok(entry)
    }

    /// Takes note of new metadata, before the partitions apply it.
    pub fn follow(&self, image: &Image) {
        self.image.store(Arc::new(image.clone()));
        self.changed.notify_one();
    }

    pub(super) fn all(&self) -> Vec<Arc<Entry>> {
        self.entries.lock().values().cloned().collect()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.lock().is_empty()
    }

    /// Returns the size of all segments.
    pub fn bytes(&self) -> u64 {
        self.entries
            .lock()
            .values()
            .flat_map(|entry| entry.kept_segments())
            .map(|segment| u64::from(segment.bytes))
            .sum()
    }

    /// Adds what this broker has of each topic. Returns the space above the reserve, with that of all other entries.
    pub async fn describe(&self, topics: &mut [UndoTopic]) -> u64 {
        if topics.is_empty() {
            return 0;
        }
        let disk = self.disk.clone();
        let data_dir = self.data_dir.clone();
        let mut free_bytes = self.jobs.run(move || disk.free_space(&data_dir)).await.unwrap_or(u64::MAX);
        let mut by_id = BTreeMap::from_iter(topics.iter_mut().map(|topic| (topic.id, topic)));
        let mut largest = BTreeMap::<_, u32>::new();
        for entry in self.all() {
            let Description { topic_id, range, positions, .. } = &entry.description;
            let sizes = entry.kept_segments().iter().map(|segment| segment.bytes);
            match by_id.get_mut(topic_id).filter(|_| !self.is_purged(&entry)) {
                None => free_bytes = free_bytes.saturating_add(sizes.map(u64::from).sum()),
                Some(topic) if positions.is_empty() => {
                    let known = largest.entry((*topic_id, range.partition)).or_default();
                    *known = sizes.fold(*known, u32::max);
                    topic.ranges.push(entry.range());
                }
                Some(topic) => topic.positions.extend_from_slice(positions),
            }
        }
        for ((topic_id, _), bytes) in largest {
            by_id.entry(topic_id).and_modify(|topic| topic.largest_bytes += i64::from(bytes));
        }
        free_bytes.saturating_sub(self.space.reserve_bytes)
    }
}
