//! The file in which a run of format 1 notes what it writes. It proves which data an interrupted run has left, and lets the
//! next run continue. It is not synced, because a lost line only leaves some data unknown.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufRead, BufReader, ErrorKind, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use serde::{Deserialize, Serialize};
use tidemark_client::wire::backup::ExportedTopic;
use tidemark_system::Mutex;

use super::{
    Directory, Manifest, Progress,
    data_file::DataFile,
    directory::{cut, failed},
    manifest::uuid,
    step::Step,
};
use crate::error::Result;

const JOURNAL: &str = "journal";
/// A file gets a line whenever it has grown by this much.
const LINE_EVERY_BYTES: u64 = 8 << 20;

/// Announces a write to the file of a step.
#[derive(Serialize, Deserialize)]
struct Line {
    position: u64,
    step: Step,
}

pub(super) struct Journal<'a> {
    directory: &'a Directory,
    file: File,
    /// For each file, the position from which the unfinished runs have written it.
    own: Mutex<BTreeMap<u64, u64>>,
    /// The steps of the interrupted runs, until they are resumed.
    steps: Vec<Step>,
    is_disk_full: AtomicBool,
}

/// Returns the first line. A copy of the journal proves nothing, because the original run may have completed since.
fn head(directory: &Directory, file: &File) -> io::Result<String> {
    let last = directory.numbers().map_err(io::Error::other)?.pop().unwrap_or(0);
    Ok(format!("tidemark-backup-journal 1 {} {last}", file.metadata()?.ino()))
}

/// Returns the lines of the runs that were interrupted in this very directory since its last backup.
fn read(directory: &Directory) -> Option<Vec<Line>> {
    let file = File::open(directory.path.join(JOURNAL)).ok().filter(|_| directory.was_interrupted())?;
    let mut lines = BufReader::new(&file).lines().map_while(io::Result::ok);
    if lines.next()? != head(directory, &file).ok()? {
        return None;
    }
    Some(lines.filter_map(|line| serde_json::from_str(&line).ok()).collect())
}

fn first_positions(lines: &[Line]) -> BTreeMap<u64, u64> {
    let mut positions = BTreeMap::new();
    for line in lines {
        positions.entry(line.step.file.number).or_insert(line.position);
    }
    positions
}

/// Returns the numbers of the files that interrupted runs have written, each with the position where they began.
pub(super) fn unfinished_files(directory: &Directory) -> BTreeMap<u64, u64> {
    first_positions(&read(directory).unwrap_or_default())
}

impl<'a> Journal<'a> {
    /// Opens the journal without writing to it, because the disk may be full. This comes before [`Directory::begin`].
    pub fn open(directory: &'a Directory) -> Result<Self> {
        let lines = read(directory).unwrap_or_default();
        let path = directory.path.join(JOURNAL);
        let file = File::options().append(true).create(true).mode(0o600).open(&path);
        let file = file.map_err(|cause| failed(&path, &cause))?;
        if lines.is_empty() {
            file.set_len(0).map_err(|cause| failed(&path, &cause))?;
        }
        let own = Mutex::new(first_positions(&lines));
        let steps = lines.into_iter().map(|line| line.step).collect();
        Ok(Self { directory, file, own, steps, is_disk_full: false.into() })
    }

    /// Adds what the interrupted runs have copied of these topics to the last backup, as far as it is intact.
    pub fn resume(&mut self, last: &Manifest, topics: &[ExportedTopic], progress: Progress<'_>) -> Manifest {
        let mut resumed = last.clone();
        for step in self.steps.drain(..) {
            let exists = topics.iter().any(|topic| topic.name == step.topic && topic.id == uuid(&step.id));
            if exists && step.file.open(self.directory).is_ok() {
                step.apply(&mut resumed);
            }
        }
        let own = self.own.lock();
        // Nothing of this was synced.
        let is_damaged =
            |file: &DataFile| own.contains_key(&file.number) && file.verify(self.directory, progress).is_err();
        for topic in &mut resumed.topics {
            let earlier = last.topic(&topic.name, &topic.id);
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                if partition.files.iter().any(is_damaged) {
                    *partition = earlier.and_then(|topic| topic.partitions.get(index)).cloned().unwrap_or_default();
                }
            }
        }
        resumed
    }

    /// Whether a file ends where its description does. Any further bytes may belong to a backup that is unknown here.
    pub fn may_extend(&self, file: &DataFile) -> bool {
        fs::metadata(self.directory.data_path(file.number)).is_ok_and(|found| found.len() == file.bytes)
    }

    /// Writes the batches with which the file of a step ends.
    pub fn append(&self, step: Step, batches: &[u8]) -> Result {
        let path = self.directory.data_path(step.file.number);
        let line = Line { position: step.file.bytes - batches.len() as u64, step };
        let written = self.announce(&line).and_then(|()| DataFile::write(&path, line.position, batches));
        if written
            .as_ref()
            .is_err_and(|cause| matches!(cause.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
        {
            self.is_disk_full.store(true, Relaxed);
        }
        written.map_err(|cause| failed(&path, &cause))
    }

    fn announce(&self, line: &Line) -> io::Result<()> {
        let Step { file, rest, .. } = &line.step;
        let mut own = self.own.lock();
        let has_grown = file.bytes / LINE_EVERY_BYTES > line.position / LINE_EVERY_BYTES;
        if has_grown || file.end >= rest.end || !own.contains_key(&file.number) {
            let head = if own.is_empty() { head(self.directory, &self.file)? } else { String::new() };
            // The line break comes first, because the previous line may be cut off.
            (&self.file).write_all(format!("{head}\n{}", serde_json::to_string(line)?).as_bytes())?;
            own.entry(file.number).or_insert(line.position);
        }
        Ok(())
    }

    pub fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Relaxed)
    }

    /// Removes what the unfinished runs have written and `used` does not need.
    pub fn give_up_rest(&self, used: &Manifest) -> Result {
        let needed: BTreeMap<_, _> = used.files().map(|file| (file.number, file.bytes)).collect();
        for (number, position) in &*self.own.lock() {
            let bytes = needed.get(number).map_or(*position, |bytes| *bytes.max(position));
            cut(&self.directory.data_path(*number), bytes)?;
        }
        Ok(())
    }

    /// Ends the journal after its backup is complete.
    pub fn close(self, manifest: &Manifest) -> Result {
        self.give_up_rest(manifest)?;
        drop(self.file);
        cut(&self.directory.path.join(JOURNAL), 0)
    }
}
