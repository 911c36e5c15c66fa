//! The floor's storage: one file per partition, or a single file if it syncs.

use std::{
    collections::HashMap,
    fs::{File, OpenOptions},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use tidemark_record::batch;
use tidemark_system::Mutex;
use tokio::sync::watch;

use super::{replicas::Replicas, sync::GroupCommit};

/// All topics.
#[derive(Debug)]
pub struct Store {
    dir: PathBuf,
    pub synced: Option<SyncedFile>,
    topics: Mutex<HashMap<String, Arc<Topic>>>,
    /// Counts appends or syncs, and wakes waiting fetches.
    pub changed: watch::Sender<u64>,
}

/// The file of a store that syncs.
#[derive(Debug)]
pub struct SyncedFile {
    file: Arc<File>,
    position: Mutex<u64>,
    commit: Arc<GroupCommit>,
    /// The followers, if any.
    pub replicas: Option<Replicas>,
    /// The stream's position below which everything may be answered.
    pub committed: watch::Receiver<u64>,
}

/// Opens the single file of a syncing store and starts its group commit.
pub fn stream(dir: &Path) -> io::Result<(Arc<File>, Arc<GroupCommit>)> {
    let file = Arc::new(open(&dir.join("synced"))?);
    Ok((file.clone(), GroupCommit::start(file)?))
}

/// One topic.
#[derive(Debug)]
pub struct Topic {
    pub partitions: Vec<Mutex<Partition>>,
}

/// The positions of one partition's batches.
#[derive(Debug)]
pub struct Partition {
    file: Arc<File>,
    end_offset: i64,
    end_position: u64,
    batches: Vec<Batch>,
}

#[derive(Debug, Clone, Copy)]
struct Batch {
    next_offset: i64,
    /// The format version in the file.
    position: u64,
    len: u32,
}

impl Batch {
    fn end(&self) -> u64 {
        self.position + u64::from(self.len)
    }
}

/// The records of one partition in a fetch response.
#[derive(Debug)]
pub struct FetchResult {
    pub file: Arc<File>,
    pub ranges: Vec<(u64, usize)>,
    pub len: usize,
    pub high_watermark: i64,
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)
}

impl Store {
    pub fn new(dir: PathBuf, sync: bool) -> io::Result<Self> {
        let synced = if sync {
            let (file, commit) = stream(&dir)?;
            let committed = commit.subscribe();
            Some(SyncedFile { file, position: Mutex::new(0), commit, replicas: None, committed })
        } else {
            None
        };
        Ok(Self { dir, synced, topics: Mutex::default(), changed: watch::Sender::new(0) })
    }

    pub fn create(&self, name: &str, partitions: i32) -> io::Result<()> {
        let partition = |index| {
            let file = match &self.synced {
                Some(synced) => synced.file.clone(),
                None => Arc::new(open(&self.dir.join(format!("{name}-{index}")))?),
            };
            Ok(Mutex::new(Partition { file, end_offset: 0, end_position: 0, batches: Vec::new() }))
        };
        let partitions = (0..partitions).map(partition).collect::<io::Result<_>>()?;
        self.topics.lock().insert(name.to_owned(), Arc::new(Topic { partitions }));
        Ok(())
    }

    /// Deletes a topic and its data. A syncing store frees its file with the last topic.
    pub fn delete(&self, name: &str) -> io::Result<()> {
        let mut topics = self.topics.lock();
        let Some(topic) = topics.remove(name) else { return Ok(()) };
        match &self.synced {
            Some(synced) if topics.is_empty() => {
                synced.file.set_len(0)?;
                if let Some(replicas) = &synced.replicas {
                    replicas.send(*synced.position.lock(), &[]);
                }
                Ok(())
            }
            Some(_) => Ok(()),
            None => (0..topic.partitions.len())
                .try_for_each(|index| std::fs::remove_file(self.dir.join(format!("{name}-{index}")))),
        }
    }

    pub fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        self.topics.lock().get(name).cloned()
    }

    pub fn topic_names(&self) -> Vec<String> {
        self.topics.lock().keys().cloned().collect()
    }

    /// Checks the batch, patches offset and epoch, writes it. Returns its base offset and the stream's position that
    /// must be synced before it may be answered.
    pub fn append(&self, topic: &Topic, index: usize, bytes: &mut [u8]) -> io::Result<(i64, u64)> {
        let bad = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        let header = batch::verify(bytes).map_err(|error| bad(error.to_string()))?;
        let partition = topic.partitions.get(index).ok_or_else(|| bad(format!("no partition {index}")))?;
        let mut partition = partition.lock();
        let base_offset = partition.end_offset;
        bytes[0..8].copy_from_slice(&base_offset.to_be_bytes());
        bytes[12..16].copy_from_slice(&1_i32.to_be_bytes());
        let len = bytes.len() as u64;
        let position = match &self.synced {
            None => partition.end_position,
            Some(synced) => {
                let mut next = synced.position.lock();
                *next += len;
                *next - len
            }
        };
        partition.file.write_all_at(bytes, position)?;
        partition.end_offset += i64::from(header.last_offset_delta) + 1;
        partition.end_position += len;
        let end = position + len;
        let next_offset = partition.end_offset;
        partition.batches.push(Batch { next_offset, position, len: len as u32 });
        drop(partition);
        match &self.synced {
            Some(synced) => {
                if let Some(replicas) = &synced.replicas {
                    replicas.send(end, bytes);
                }
                synced.commit.wrote(end);
            }
            None => self.changed.send_modify(|count| *count += 1),
        }
        Ok((base_offset, end))
    }

    /// Whole batches from an offset on, up to `max_bytes` but at least one.
    pub fn find(&self, topic: &Topic, index: usize, offset: i64, max_bytes: usize) -> Option<FetchResult> {
        let partition = topic.partitions.get(index)?.lock();
        let visible = match &self.synced {
            None => partition.batches.len(),
            Some(_) => {
                let synced = *self.changed.borrow();
                partition.batches.partition_point(|batch| batch.end() <= synced)
            }
        };
        let batches = &partition.batches[..visible];
        let high_watermark = batches.last().map_or(0, |batch| batch.next_offset);
        let first = batches.partition_point(|batch| batch.next_offset <= offset);
        let mut found = FetchResult { file: partition.file.clone(), ranges: Vec::new(), len: 0, high_watermark };
        for batch in &batches[first..] {
            let len = batch.len as usize;
            if found.len > 0 && found.len + len > max_bytes {
                break;
            }
            found.len += len;
            match found.ranges.last_mut() {
                Some((position, range_len)) if *position + *range_len as u64 == batch.position => *range_len += len,
                _ => found.ranges.push((batch.position, len)),
            }
        }
        Some(found)
    }

    pub fn end_offset(&self, topic: &Topic, index: usize) -> i64 {
        topic.partitions.get(index).map_or(-1, |partition| partition.lock().end_offset)
    }
}
