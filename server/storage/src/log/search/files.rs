//! The files of one log's indexes: which offsets they cover, and their merging and removal. Every call may wait for the disk.

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc};

use tidemark_system::Mutex;
use uuid::Uuid;

use super::{IndexFile, Kind, Span, keys, latest};
use crate::{
    log::Log,
    os::disk::{DirEntry, OpenMode, SharedDisk},
};

/// This many neighbours that were merged equally often become one file, if that stays within the size.
const MERGED_FILES: usize = 8;
/// Two neighbours with latest records become one unless their sizes differ by more than this factor.
const SIZE_RATIO_MAX: u64 = 4;
/// The indexes leave the last bytes of a disk to the records.
const FREE_BYTES_MIN: u64 = 256 << 20;

type Spans = BTreeMap<i64, Span>;

#[derive(Debug)]
pub(crate) struct Indexes {
    disk: SharedDisk,
    dir: PathBuf,
    topic_id: Uuid,
    /// The files of each kind by their first offsets.
    spans: [Mutex<Spans>; 3],
    /// Files that an interrupted merge has left.
    leftovers: Mutex<Vec<Span>>,
}

/// What an index knows about the offsets from a given one on.
pub(crate) enum Lookup<T> {
    /// This holds if the log still has the span's epoch.
    Found(Span, T),
    Unknown {
        end: i64,
    },
}

/// Only the index of keys is searched in its files. The others are read whole.
fn file_bytes_max(kind: Kind) -> u64 {
    match kind {
        Kind::Keys => 8 << 20,
        Kind::Times => 256 << 10,
        Kind::Latest => 4 << 20,
    }
}

impl Log {
    /// Returns the indexes, which have no files until somebody adds entries.
    pub(crate) fn indexes(&self) -> &Arc<Indexes> {
        self.indexes.get_or_init(|| {
            Arc::new(Indexes {
                disk: self.disk.clone(),
                dir: self.dir.clone(),
                topic_id: self.identity.topic_id,
                spans: Default::default(),
                leftovers: Mutex::default(),
            })
        })
    }

    pub(crate) fn used_indexes(&self) -> Option<Arc<Indexes>> {
        self.indexes.get().cloned()
    }

    /// Notes the files of the indexes among the sorted entries of the directory.
    pub(in crate::log) fn list_index_files(&self, entries: &[DirEntry]) {
        for span in entries.iter().filter_map(|entry| Span::parse(&entry.name, entry.len)) {
            let mut spans = self.indexes().of(span.kind).lock();
            match overlaps(&spans, &span) {
                true => self.indexes().leftovers.lock().push(span),
                false => _ = spans.insert(span.start, span),
            }
        }
    }
}

fn overlaps(spans: &Spans, span: &Span) -> bool {
    spans.range(..span.end).next_back().is_some_and(|(_, last)| last.end > span.start)
}

impl Indexes {
    fn of(&self, kind: Kind) -> &Mutex<Spans> {
        &self.spans[kind as usize]
    }

    fn open(&self, span: &Span, mode: OpenMode) -> io::Result<IndexFile> {
        IndexFile::open(&*self.disk, &self.dir, self.topic_id, span, mode)
    }

    /// Searches the file with an offset. One that cannot be read is removed, and its offsets are unknown again.
    pub fn look_up<T>(
        &self,
        kind: Kind,
        from: i64,
        search: impl FnOnce(&IndexFile, Span) -> io::Result<T>,
    ) -> Lookup<T> {
        let mut spans = self.of(kind).lock();
        if let Some((_, &span)) = spans.range(..=from).next_back().filter(|(_, span)| from < span.end) {
            match self.open(&span, OpenMode::Read).and_then(|file| search(&file, span)) {
                Ok(found) => return Lookup::Found(span, found),
                Err(error) => self.remove_damaged(&mut spans, &span, &error),
            }
        }
        Lookup::Unknown { end: spans.range(from..).next().map_or(i64::MAX, |(start, _)| *start) }
    }

    pub fn has_room(&self) -> bool {
        self.disk.free_space(&self.dir).is_ok_and(|free| free >= FREE_BYTES_MIN)
    }

    /// Stores the entries of a span, unless a file has some of its offsets.
    pub fn add(&self, span: Span, entries: &[u64]) -> io::Result<()> {
        let mut spans = self.of(span.kind).lock();
        if span.is_possible() && !overlaps(&spans, &span) {
            spans.insert(span.start, self.write(span, entries)?);
        }
        Ok(())
    }

    fn write(&self, span: Span, entries: &[u64]) -> io::Result<Span> {
        let span = Span { bytes: IndexFile::size_for(entries.len()), ..span };
        let written = self.open(&span, OpenMode::Create).and_then(|file| file.write(entries));
        written.map(|()| span).inspect_err(|_| self.remove_file(&span))
    }

    /// Returns the neighbours of the file with this offset, if they are due to be merged.
    pub fn due_for_merge(&self, kind: Kind, offset: i64) -> Option<Vec<Span>> {
        let count = if kind == Kind::Latest { 2 } else { MERGED_FILES };
        let spans = self.of(kind).lock();
        let (&first, _) = spans.range(..=offset).rev().take(count).last()?;
        let near: Vec<_> = spans.range(first..).take(2 * count).map(|(_, span)| *span).collect();
        // The files of a fixed set of keys have similar sizes, and so become one.
        let are_alike = |one: &Span, other: &Span| match kind {
            Kind::Latest => one.bytes.max(other.bytes) <= (SIZE_RATIO_MAX * one.bytes.min(other.bytes)).max(64 << 10),
            Kind::Keys | Kind::Times => one.merges == other.merges,
        };
        let is_due = |run: &&[Span]| {
            run.array_windows()
                .all(|[one, next]| one.end == next.start && one.clock == next.clock && are_alike(one, next))
                && run.iter().map(|span| span.bytes).sum::<u64>() <= file_bytes_max(kind)
                && run[count - 1].end - run[0].start <= u32::MAX.into()
        };
        near.windows(count).find(is_due).map(<[Span]>::to_vec)
    }

    /// Replaces neighbours by one file. The caller has checked the epoch of each.
    pub fn merge(&self, run: &[Span]) -> io::Result<()> {
        let [first, .., last] = run else { return Ok(()) };
        let mut spans = self.of(first.kind).lock();
        if !run.iter().all(|span| spans.get(&span.start) == Some(span)) {
            return Ok(());
        }
        let mut entries = Vec::new();
        for span in run {
            let own = self.open(span, OpenMode::Read).and_then(|file| file.read_all());
            let own = own.inspect_err(|error| self.remove_damaged(&mut spans, span, error))?;
            match span.kind {
                Kind::Keys => entries.extend(keys::moved(own, span.start - first.start)),
                Kind::Times | Kind::Latest => entries.extend(own),
            }
        }
        match first.kind {
            Kind::Keys => entries.sort_unstable(),
            Kind::Times => {}
            Kind::Latest => latest::reduce(&mut entries),
        }
        let merged =
            self.write(Span { start: first.start, merges: last.merges.saturating_add(1), ..*last }, &entries)?;
        run.iter().filter_map(|span| spans.remove(&span.start)).for_each(|span| self.remove_file(&span));
        spans.insert(merged.start, merged);
        Ok(())
    }

    /// Removes the files of a kind for which `is_useless` holds.
    pub fn remove(&self, kind: Kind, is_useless: impl Fn(&Span) -> bool) {
        self.of(kind).lock().extract_if(.., |_, span| is_useless(span)).for_each(|(_, span)| self.remove_file(&span));
    }

    /// Removes the files below the log start offset, and the oldest of each kind that takes more than `bytes_max`.
    pub fn trim(&self, log_start_offset: i64, bytes_max: u64) {
        for kind in Kind::ALL {
            let mut spans = self.of(kind).lock();
            let mut bytes: u64 = spans.values().map(|span| span.bytes).sum();
            while let Some(oldest) =
                spans.first_entry().filter(|oldest| oldest.get().end <= log_start_offset || bytes > bytes_max)
            {
                bytes -= oldest.get().bytes;
                self.remove_file(&oldest.remove());
            }
        }
        self.leftovers.lock().drain(..).for_each(|span| self.remove_file(&span));
    }

    fn remove_damaged(&self, spans: &mut Spans, span: &Span, error: &io::Error) {
        let path = self.dir.join(span.name());
        tracing::info!(path = %path.display(), %error, "a file of an index cannot be read, and will be built again");
        spans.remove(&span.start);
        self.remove_file(span);
    }

    /// A file that stays is found again at the next start.
    fn remove_file(&self, span: &Span) {
        let _ = self.disk.remove_file(&self.dir.join(span.name()));
    }
}
