//! Reads files in a task without waiting for the disk.
//!
//! [`when_cached`] runs a closure in which `open` and `read_exact` use only the kernel's caches. At the first miss
//! they fail with `WouldBlock`, and the closure's result is discarded. A job then loads what was missing, and the
//! closure runs again. The closure may therefore take a lock, which is never held while the disk works.

use std::{
    cell::RefCell,
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};

use super::blocking::off_runtime;
use super::{
    disk::{Disk, OpenMode, SharedDisk, SharedFile},
    jobs::Jobs,
};

/// The most reads that wait for the disk at once. Others wait for their turn.
const READS_MAX: usize = 8;
/// A scan through a file loads twice as much at each miss, up to this size.
const AHEAD_BYTES_MAX: u64 = 16 << 20;
/// A miss this close after the last one continues a scan. The kernel has read the bytes in between.
const SCAN_GAP_BYTES: u64 = 4 << 20;
/// The size of one read of a job.
const PIECE_BYTES: usize = 128 << 10;

static READS: LazyLock<Jobs> = LazyLock::new(|| Jobs::new("disk-read", READS_MAX));

thread_local! {
    static CURRENT: RefCell<Option<Attempts>> = const { RefCell::new(None) };
}

/// What an attempt could not get from the caches.
enum Miss {
    Name(SharedDisk, PathBuf, OpenMode),
    Bytes(SharedFile, Range<u64>),
    /// Another task loads it, and this resolves when that has ended.
    Elsewhere(futures_util::future::BoxFuture<'static, ()>),
}

/// The attempts of one closure. What was loaded and is missing again is read directly, so that the attempts end.
#[derive(Default)]
struct Attempts {
    miss: Option<Miss>,
    names: Vec<PathBuf>,
    ranges: Vec<Loaded>,
}

/// A range that a job has tried to load.
struct Loaded {
    file: SharedFile,
    range: Range<u64>,
    has_failed: bool,
    error: Option<i32>,
}

/// Runs `attempt` until everything that it reads is in memory, and returns that run's result. A run with a miss must
/// change nothing: code that reacts to read errors ignores `WouldBlock`.
pub async fn when_cached<T>(mut attempt: impl FnMut() -> T) -> T {
    let mut attempts = Attempts::default();
    loop {
        let miss = {
            let result = attempts.run(&mut attempt);
            let Some(miss) = attempts.miss.take() else { return result };
            miss
        };
        // The future is boxed, because it is rarely needed.
        Box::pin(attempts.load(miss)).await;
    }
}

/// Runs `attempt` once. Returns `None` if it needed the disk, and then loads what it missed in the background.
pub(crate) fn if_cached<T>(attempt: impl FnOnce() -> T) -> Option<T> {
    let mut attempts = Attempts::default();
    let result = attempts.run(attempt);
    let Some(miss) = attempts.miss else { return Some(result) };
    READS.spawn(move || drop(miss.load()));
    None
}

/// Returns whether the current attempt has had a miss, so that its errors mean nothing.
pub fn has_missed() -> bool {
    CURRENT.with_borrow(|current| current.as_ref().is_some_and(|attempts| attempts.miss.is_some()))
}

/// Makes the current attempt run again after `arrival`. The caller must stop doing this after some time.
pub(crate) fn retry_after(arrival: impl Future<Output = ()> + Send + 'static) {
    CURRENT.with_borrow_mut(|current| {
        if let Some(attempts) = current {
            attempts.miss.get_or_insert_with(|| Miss::Elsewhere(Box::pin(arrival)));
        }
    });
}

/// Opens an existing file. Outside an attempt, this is an ordinary call.
pub(crate) fn open(disk: &dyn Disk, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
    let cached = CURRENT.with_borrow_mut(|current| {
        let attempts = current.as_mut().filter(|attempts| !attempts.names.iter().any(|name| name == path))?;
        let opened = disk.open_cached(path, mode);
        if opened.as_ref().is_err_and(is_miss) {
            let disk = disk.shared()?;
            attempts.miss.get_or_insert_with(|| Miss::Name(disk, path.to_path_buf(), mode));
        }
        Some(opened)
    });
    cached.unwrap_or_else(|| disk.open(path, mode))
}

/// Fills `buf`. Outside an attempt, this is an ordinary read.
pub(crate) fn read_exact(file: &SharedFile, buf: &mut [u8], offset: u64) -> io::Result<()> {
    match CURRENT.with_borrow_mut(|current| Some(current.as_mut()?.read_exact(file, buf, offset))) {
        Some(Some(read)) => read,
        Some(None) => off_runtime(|| file.read_exact_at(buf, offset)),
        None => file.read_exact_at(buf, offset),
    }
}

/// Returns whether the first and the last byte of a range are in memory. The kernel loads and evicts neighbouring pages
/// together, so a short range rarely lacks any others.
pub fn has_ends(file: &SharedFile, range: &Range<u64>) -> bool {
    let has = |offset| !file.read_cached_at(&mut [0], offset).as_ref().is_err_and(is_miss);
    has(range.start) && has(range.end - 1)
}

/// Returns a range if all of it is in memory and can be read.
pub fn copy_of(file: &SharedFile, offset: u64, len: usize) -> Option<bytes::Bytes> {
    let mut bytes = vec![0; len];
    file.read_cached_at(&mut bytes, offset).is_ok_and(|read| read == len).then(|| bytes.into())
}

/// Loads a range into memory. The error comes with the position of the first byte that cannot be read.
pub async fn load(file: &SharedFile, range: Range<u64>) -> Result<(), (u64, io::Error)> {
    let file = file.clone();
    READS.run(move || read_through(&file, range)).await
}

/// Whether an error only says that the caches lack something.
pub(crate) fn is_miss(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

impl Attempts {
    fn run<T>(&mut self, attempt: impl FnOnce() -> T) -> T {
        struct Leave<'a>(&'a mut Attempts, Option<Attempts>);
        impl Drop for Leave<'_> {
            fn drop(&mut self) {
                *self.0 = CURRENT.replace(self.1.take()).unwrap_or_default();
            }
        }
        let outer = CURRENT.replace(Some(std::mem::take(self)));
        let _leave = Leave(self, outer);
        attempt()
    }

    /// Returns `None` if the range must be read directly.
    fn read_exact(&mut self, file: &SharedFile, buf: &mut [u8], offset: u64) -> Option<io::Result<()>> {
        let (mut done, end) = (0, offset + buf.len() as u64);
        while done < buf.len() && self.miss.is_none() {
            let at = offset + done as u64;
            match file.read_cached_at(&mut buf[done..], at) {
                // Linux 5.9 and 5.10 also return 0 for a miss.
                Ok(read @ 1..) => done += read,
                Err(error) if !is_miss(&error) => return Some(Err(error)),
                _ => {
                    // A file that is opened anew for each attempt is known only by the range that could not be loaded.
                    let covers = |loaded: &&Loaded| loaded.range.start <= at && end <= loaded.range.end;
                    let is_known = |loaded: &&Loaded| Arc::ptr_eq(&loaded.file, file) || loaded.has_failed;
                    if let Some(loaded) = self.ranges.iter().filter(covers).find(is_known) {
                        let error = loaded.error.filter(|_| Arc::ptr_eq(&loaded.file, file));
                        return error.map(|number| Err(io::Error::from_raw_os_error(number)));
                    }
                    self.miss = Some(Miss::Bytes(file.clone(), at..end));
                }
            }
        }
        Some(if self.miss.is_some() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) })
    }

    async fn load(&mut self, miss: Miss) {
        let (file, needed) = match miss {
            Miss::Bytes(file, needed) => (file, needed),
            Miss::Elsewhere(arrival) => return arrival.await,
            Miss::Name(_, ref path, _) => {
                self.names.push(path.clone());
                return READS.run(move || drop(miss.load())).await;
            }
        };
        let ahead = match self.ranges.iter().rfind(|loaded| Arc::ptr_eq(&loaded.file, &file)) {
            Some(Loaded { range: last, .. }) if (last.end..last.end + SCAN_GAP_BYTES).contains(&needed.start) => {
                AHEAD_BYTES_MAX.min(2 * (last.end - last.start))
            }
            _ => 0,
        };
        let wanted = needed.start..needed.end.max(needed.start + ahead);
        let (range, error) = match load(&file, wanted.clone()).await {
            Err((at, error)) => (needed.clone(), (at < needed.end).then_some(error)),
            Ok(()) => (wanted, None),
        };
        self.ranges.push(Loaded {
            file,
            range,
            has_failed: error.is_some(),
            error: error.and_then(|error| error.raw_os_error()),
        });
    }
}

impl Miss {
    fn load(self) -> io::Result<()> {
        match self {
            Self::Name(disk, path, mode) => disk.open(&path, mode).map(drop),
            Self::Elsewhere(_) => Ok(()),
            Self::Bytes(file, range) => read_through(&file, range).map_err(|(_, error)| error),
        }
    }
}

fn read_through(file: &SharedFile, Range { start: mut at, end }: Range<u64>) -> Result<(), (u64, io::Error)> {
    const PAGE_BYTES: u64 = 4096;
    let mut piece = vec![0; PIECE_BYTES.min((end - at) as usize)];
    let mut step = piece.len() as u64;
    while at < end {
        match file.read_at(&mut piece[..step.min(end - at) as usize], at) {
            Ok(0) => return Err((at, io::ErrorKind::UnexpectedEof.into())),
            Ok(read) => at += read as u64,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // Smaller reads find the position of the damage.
            Err(_) if step > PAGE_BYTES => step = PAGE_BYTES,
            Err(error) => return Err((at, error)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;
    use crate::os::disk::sim::{Fault, SimDisk};

    fn cold_file(len: usize) -> (SimDisk, SharedFile) {
        let disk = SimDisk::new();
        let file = disk.open(Path::new("/file"), OpenMode::Create).unwrap();
        file.write_all_at(&[IoSlice::new(&vec![7; len])], 0).unwrap();
        file.sync_data().unwrap();
        disk.evict();
        (disk, file)
    }

    #[tokio::test]
    async fn a_scan_of_a_cold_file_takes_few_attempts() {
        let ((_, file), mut attempts) = (cold_file(4 << 20), 0);
        let read = when_cached(|| {
            attempts += 1;
            (0..1024).try_for_each(|page| read_exact(&file, &mut [0; 4096], page * 4096))
        });
        read.await.unwrap();
        assert!((2..=13).contains(&attempts), "{attempts}");
    }

    #[tokio::test]
    async fn errors_and_a_cache_that_keeps_nothing_end_the_attempts() {
        let (disk, file) = cold_file(8192);
        let evicting = |offset| {
            disk.evict();
            read_exact(&file, &mut [0; 100], offset)
        };
        when_cached(|| evicting(0)).await.unwrap();
        assert_eq!(when_cached(|| evicting(8150)).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        disk.fail(Fault::Read("/file".into(), 50));
        assert_eq!(when_cached(|| evicting(0)).await.unwrap_err().raw_os_error(), Some(5));
    }
}
