//! The files of one log's index: which offsets they cover, and their merging and removal. Every call may wait for the disk.

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc};

use tidemark_system::Mutex;
use uuid::Uuid;

use super::{Entries, Span, entries::entry, file::KeyFile};
use crate::{
    log::Log,
    os::disk::{DirEntry, OpenMode, SharedDisk},
};

/// This many neighbours that were merged equally often become one file, if that stays within the size.
const MERGED_FILES: usize = 8;
const FILE_BYTES_MAX: u64 = 8 << 20;
/// The index leaves the last bytes of a disk to the records.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// The most offsets that one lookup returns for each hash.
const FOUND_MAX: usize = 1024;

type Spans = BTreeMap<i64, Span>;

#[derive(Debug)]
pub(crate) struct KeyIndex {
    disk: SharedDisk,
    dir: PathBuf,
    topic_id: Uuid,
    /// By their first offsets.
    spans: Mutex<Spans>,
    /// Files that an interrupted merge has left.
    leftovers: Mutex<Vec<Span>>,
}

/// What the index knows about the offsets from a given one up to `end`.
pub(crate) enum Lookup {
    /// Only the batches at these ascending offsets can have the hashes, if the log still has the span's epoch.
    Found {
        span: Span,
        offsets: Vec<i64>,
        end: i64,
    },
    Unknown {
        end: i64,
    },
}

impl Log {
    /// Returns the index, which has no files until somebody adds entries.
    pub(crate) fn key_index(&self) -> &Arc<KeyIndex> {
        self.keys.get_or_init(|| {
            let (spans, leftovers) = Default::default();
            Arc::new(KeyIndex {
                disk: self.disk.clone(),
                dir: self.dir.clone(),
                topic_id: self.identity.topic_id,
                spans,
                leftovers,
            })
        })
    }

    pub(crate) fn used_key_index(&self) -> Option<Arc<KeyIndex>> {
        self.keys.get().cloned()
    }

    /// Notes the index's files among the sorted entries of the directory.
    pub(in crate::log) fn list_key_files(&self, entries: &[DirEntry]) {
        for span in entries.iter().filter_map(|entry| Span::parse(&entry.name, entry.len)) {
            let mut spans = self.key_index().spans.lock();
            match overlaps(&spans, &span) {
                true => self.key_index().leftovers.lock().push(span),
                false => _ = spans.insert(span.start, span),
            }
        }
    }
}

fn overlaps(spans: &Spans, span: &Span) -> bool {
    spans.range(..span.end).next_back().is_some_and(|(_, last)| last.end > span.start)
}

impl KeyIndex {
    fn open(&self, span: &Span, mode: OpenMode) -> io::Result<KeyFile> {
        KeyFile::open(&*self.disk, &self.dir, self.topic_id, span, mode)
    }

    /// A file that cannot be read is removed, and its offsets are unknown again.
    pub fn look_up(&self, from: i64, hashes: &[u32]) -> Lookup {
        let mut spans = self.spans.lock();
        if let Some((_, &span)) = spans.range(..=from).next_back().filter(|(_, span)| from < span.end) {
            match self.search(span, from, hashes) {
                Ok(found) => return found,
                Err(error) => self.remove_damaged(&mut spans, &span, &error),
            }
        }
        Lookup::Unknown { end: spans.range(from..).next().map_or(i64::MAX, |(start, _)| *start) }
    }

    fn search(&self, span: Span, from: i64, hashes: &[u32]) -> io::Result<Lookup> {
        let (file, mut offsets, mut end) = (self.open(&span, OpenMode::Read)?, Vec::new(), span.end);
        let offset_of = |entry: &u64| span.start + i64::from(*entry as u32);
        for &hash in hashes {
            let found = file.find(&(entry(hash, (from - span.start) as u32)..=entry(hash, u32::MAX)), FOUND_MAX)?;
            end = found.get(FOUND_MAX - 1).map_or(end, |last| end.min(offset_of(last) + 1));
            offsets.extend(found.iter().map(offset_of));
        }
        offsets.retain(|offset| *offset < end);
        offsets.sort_unstable();
        Ok(Lookup::Found { span, offsets, end })
    }

    /// Stores entries whose last offset has this leader epoch, unless a file has some of their offsets.
    pub fn add(&self, Entries { start, end, all }: Entries, epoch: i32) -> io::Result<()> {
        let (mut spans, span) = (self.spans.lock(), Span { start, end, epoch, merges: 0, bytes: 0 });
        if overlaps(&spans, &span) {
            return Ok(());
        } else if self.disk.free_space(&self.dir)? < FREE_BYTES_MIN {
            return Err(io::ErrorKind::StorageFull.into());
        }
        spans.insert(start, self.write(span, all)?);
        Ok(())
    }

    fn write(&self, span: Span, mut entries: Vec<u64>) -> io::Result<Span> {
        let span = Span { bytes: KeyFile::size_for(entries.len()), ..span };
        entries.sort_unstable();
        let written = self.open(&span, OpenMode::Create).and_then(|file| file.write(&entries));
        written.map(|()| span).inspect_err(|_| self.remove_file(&span))
    }

    /// Returns the neighbours of the file with this offset, if they are due to be merged.
    pub fn due_for_merge(&self, offset: i64) -> Option<Vec<Span>> {
        let spans = self.spans.lock();
        let (&first, _) = spans.range(..=offset).rev().take(MERGED_FILES).last()?;
        let near: Vec<_> = spans.range(first..).take(2 * MERGED_FILES).map(|(_, span)| *span).collect();
        let is_due = |run: &&[Span]| {
            run.windows(2).all(|pair| pair[0].end == pair[1].start && pair[0].merges == pair[1].merges)
                && run.iter().map(|span| span.bytes).sum::<u64>() <= FILE_BYTES_MAX
                && run[MERGED_FILES - 1].end - run[0].start <= u32::MAX.into()
        };
        near.windows(MERGED_FILES).find(is_due).map(<[Span]>::to_vec)
    }

    /// Replaces neighbours by one file. The caller has checked the epoch of each.
    pub fn merge(&self, run: &[Span]) -> io::Result<()> {
        let (mut spans, mut entries) = (self.spans.lock(), Vec::new());
        let ([first, .., last], true) = (run, run.iter().all(|span| spans.get(&span.start) == Some(span))) else {
            return Ok(());
        };
        for span in run {
            let own = self.open(span, OpenMode::Read).and_then(|file| file.find(&(0..=u64::MAX), usize::MAX));
            let own = own.inspect_err(|error| self.remove_damaged(&mut spans, span, error))?;
            entries.extend(own.into_iter().map(|entry| entry + (span.start - first.start) as u64));
        }
        let merged =
            self.write(Span { start: first.start, merges: last.merges.saturating_add(1), ..*last }, entries)?;
        run.iter().filter_map(|span| spans.remove(&span.start)).for_each(|span| self.remove_file(&span));
        spans.insert(merged.start, merged);
        Ok(())
    }

    /// Removes a file whose records the log no longer has.
    pub fn remove(&self, span: &Span) {
        self.spans.lock().remove(&span.start).inspect(|span| self.remove_file(span));
    }

    /// Removes the files below the log start offset, and all of them once compaction has made the log the smaller one.
    pub fn trim(&self, log_start_offset: i64, log_bytes: u64) {
        let mut spans = self.spans.lock();
        let bytes: u64 = spans.values().filter(|span| span.end > log_start_offset).map(|span| span.bytes).sum();
        let useless = spans.extract_if(.., |_, span| span.end <= log_start_offset || bytes > log_bytes);
        useless.map(|(_, span)| span).chain(self.leftovers.lock().drain(..)).for_each(|span| self.remove_file(&span));
    }

    fn remove_damaged(&self, spans: &mut Spans, span: &Span, error: &io::Error) {
        let path = self.dir.join(span.name());
        tracing::info!(path = %path.display(), %error, "a file of the key index cannot be read, and will be built again");
        spans.remove(&span.start);
        self.remove_file(span);
    }

    /// A file that stays is found again at the next start.
    fn remove_file(&self, span: &Span) {
        let _ = self.disk.remove_file(&self.dir.join(span.name()));
    }
}
