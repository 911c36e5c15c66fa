//! A simulated in-memory disk for tests. It loses unsynced data, tears writes, fails on demand and can lose power at
//! any step, deterministically for a given seed. Its calls take no time unless [`SimDisk::set_delays`] says so.
//!
//! It follows the strictest reading of POSIX: a file's bytes are durable after `sync_data`, and its name after
//! `sync_dir`. Data dropped by a failed sync stays readable, but is not durable until it is written again.

mod content;
mod names;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    fmt,
    io::{self, IoSlice},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tidemark_system::Mutex;

use self::{
    content::Content,
    names::{DurableNames, Names, Node, dir_at},
};
use super::{DirEntry, Disk, DiskLock, File, FileSystem, OpenMode, SharedDisk, SharedFile, SharedFileSystem};
use crate::os::{blocking::may_wait, random::Random, thread};

/// The unit of the kernel's reads and writes.
const BLOCK: u64 = 4096;
/// Bytes that a name may have, as on the file systems of Linux.
const NAME_LEN_MAX: usize = 255;

/// The simulated disk; clones share it.
#[derive(Clone, Default)]
pub struct SimDisk(Arc<Mutex<State>>);

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").field("steps", &self.steps()).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct State {
    /// The visible names, and those that survive a power cut.
    names: Names,
    durable_names: DurableNames,
    /// The number of directories so far.
    dirs: usize,
    files: Vec<Content>,
    locks: BTreeSet<PathBuf>,
    steps: u64,
    crash_at: Option<u64>,
    failing: Vec<Fault>,
    syncs: u64,
    dir_syncs: u64,
    writes: u64,
    free_bytes: Option<u64>,
    /// The size of the disk, if the free bytes follow from it.
    capacity: Option<u64>,
    /// The number of power cuts so far.
    power_cuts: u64,
    delays: Delays,
    refuses_file_system: bool,
    /// The files whose names were evicted from the kernel's cache.
    evicted: BTreeSet<usize>,
    /// The delayed calls that tasks have made.
    stalls: Vec<String>,
}

/// How long the calls take that wait for the device.
#[derive(Debug, Clone, Copy, Default)]
pub struct Delays {
    /// A read of evicted bytes.
    pub read: Duration,
    /// A sync of any kind.
    pub sync: Duration,
    /// The removal of a file or directory.
    pub remove: Duration,
}

/// One planned failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// The nth sync of a file from now fails, and the kernel drops the dirty pages.
    Sync(u64),
    /// The nth directory sync from now fails and changes nothing. A later sync can still succeed, because file systems
    /// journal such changes.
    SyncDir(u64),
    /// The nth write from now fails with this raw error number (28 is ENOSPC, 5 is EIO).
    Write(u64, i32),
    /// Reads that touch this byte of this file fail with EIO.
    Read(PathBuf, u64),
    /// The block with this byte of this file is lost, and reads fail with EIO even after a restart. Overwriting the
    /// whole block repairs it. A partial write fails, because the kernel has to read the rest.
    Block(PathBuf, u64),
    /// Opening a path with this suffix, or removing such a directory, fails with this errno (24 is EMFILE) until
    /// [`SimDisk::clear_faults`].
    Open(&'static str, i32),
}

impl SimDisk {
    /// An empty disk with power.
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of mutating calls so far: creates, writes, syncs, renames and removals.
    pub fn steps(&self) -> u64 {
        self.0.lock().steps
    }

    /// Power fails in the middle of this step (counted from the first); it and all later calls fail.
    pub fn crash_at(&self, step: u64) {
        self.0.lock().crash_at = Some(step);
    }

    /// Plans a failure.
    pub fn fail(&self, fault: Fault) {
        let mut state = self.0.lock();
        let fault = match fault {
            Fault::Sync(nth) => Fault::Sync(state.syncs + nth),
            Fault::SyncDir(nth) => Fault::SyncDir(state.dir_syncs + nth),
            Fault::Write(nth, error) => Fault::Write(state.writes + nth, error),
            other @ (Fault::Read(..) | Fault::Block(..) | Fault::Open(..)) => other,
        };
        state.failing.push(fault);
    }

    /// Makes later calls take this long.
    pub fn set_delays(&self, delays: Delays) {
        self.0.lock().delays = delays;
    }

    /// Sets whether the whole file system can be synced at once, which is the default.
    pub fn allow_file_system_syncs(&self, allowed: bool) {
        self.0.lock().refuses_file_system = !allowed;
    }

    /// Whether the step of [`Self::crash_at`] is still ahead.
    pub fn has_power(&self) -> bool {
        self.0.lock().powered().is_ok()
    }

    /// Drops every file without unsynced changes from the kernel's caches.
    pub fn evict(&self) {
        let mut state = self.0.lock();
        let files = state.files.iter_mut().enumerate();
        state.evicted = files.filter_map(|(file, content)| content.evict().then_some(file)).collect();
    }

    /// Describes the calls in which a task has waited for the device, each with its stack.
    pub fn stalls(&self) -> Vec<String> {
        self.0.lock().stalls.clone()
    }

    /// Waits for the device, and records it if the caller is a task.
    fn wait(&self, path: &Path, delay: fn(Delays) -> Duration) {
        let delay = delay(self.0.lock().delays);
        if delay.is_zero() {
            return;
        }
        if !may_wait() {
            let stack = std::backtrace::Backtrace::force_capture();
            self.0.lock().stalls.push(format!("a task waited for {}:\n{stack}", path.display()));
        }
        thread::sleep(delay);
    }

    fn is_evicted(&self, path: &Path) -> bool {
        let state = self.0.lock();
        matches!(state.names.get(path), Some(Node::File(file)) if state.evicted.contains(file))
    }

    /// Forgets every planned failure.
    pub fn clear_faults(&self) {
        self.0.lock().failing.clear();
    }

    /// Bounds the bytes that can still be written; `None` lifts the bound.
    pub fn limit_free_space(&self, bytes: Option<u64>) {
        self.0.lock().free_bytes = bytes;
    }

    /// Bounds the size of all files together, also after a restart.
    #[doc(hidden)]
    pub fn limit_size(&self, bytes: u64) {
        self.0.lock().capacity = Some(bytes);
    }

    #[allow(clippy::panic, reason = "a test tool: a missing file is a mistake in the test")]
    /// Flips bits of a stored byte, both in the cache and on the medium.
    ///
    /// # Panics
    /// Panics if the byte does not exist, because the test would then prove nothing.
    pub fn corrupt(&self, path: &Path, offset: usize, mask: u8) {
        let mut state = self.0.lock();
        let Some(Node::File(file)) = state.names.get(path).copied() else { panic!("no file {}", path.display()) };
        state.files[file].corrupt(offset, mask);
    }

    /// The disk after power came back: each unsynced change is kept, lost or torn, as the seed says.
    #[must_use]
    pub fn power_cut(&self, seed: u64) -> Self {
        let random = Random::seeded(seed);
        let state = self.0.lock();
        let mut durable = state.durable_names.clone();
        let dirs: BTreeSet<&Path> = state.names.keys().filter_map(|path| path.parent()).collect();
        dirs.into_iter().filter(|_| random.below(2) == 0).for_each(|dir| durable.sync(&state.names, dir));
        let names = durable.paths();
        let files = state.named_files(names.values(), |content| content.after_power_cut(&random));
        let (power_cuts, durable_names) = (state.power_cuts + 1, DurableNames::of(&names));
        Self(Arc::new(Mutex::new(State { durable_names, names, files, power_cuts, ..state.restarted() })))
    }

    /// The disk after kill -9 of the process: the page cache lives on.
    #[must_use]
    pub fn process_killed(&self) -> Self {
        let state = self.0.lock();
        let (names, durable_names) = (state.names.clone(), state.durable_names.clone());
        let files = state.named_files(names.values().chain(durable_names.nodes()), Content::clone);
        Self(Arc::new(Mutex::new(State { names, durable_names, files, ..state.restarted() })))
    }
}

/// Checks the length of the path's last component.
fn nameable(path: &Path) -> io::Result<()> {
    match path.file_name().is_some_and(|name| name.len() > NAME_LEN_MAX) {
        true => Err(io::Error::from_raw_os_error(36)),
        false => Ok(()),
    }
}

fn overlap(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start < other.end && other.start < one.end
}

fn power_is_off() -> io::Error {
    io::Error::other("the simulated disk has no power")
}

impl State {
    /// Counts a mutating call. Returns `Ok(true)` if the power fails during it.
    fn step(&mut self) -> io::Result<bool> {
        self.steps += 1;
        match self.crash_at {
            Some(at) if self.steps > at => Err(power_is_off()),
            Some(at) => Ok(self.steps == at),
            None => Ok(false),
        }
    }

    fn powered(&self) -> io::Result<()> {
        if self.crash_at.is_some_and(|at| self.steps >= at) { Err(power_is_off()) } else { Ok(()) }
    }

    /// Fails if an open fault is planned for the path.
    fn openable(&self, path: &Path) -> io::Result<()> {
        let text = path.to_string_lossy();
        let refusal = self.failing.iter().find_map(|fault| match fault {
            Fault::Open(end, error) if text.ends_with(end) => Some(*error),
            _ => None,
        });
        refusal.map_or(Ok(()), |error| Err(io::Error::from_raw_os_error(error)))
    }

    fn node(&self, path: &Path) -> io::Result<Node> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Copies the files that have one of these names, and leaves the others empty.
    fn named_files<'a>(
        &self,
        names: impl Iterator<Item = &'a Node>,
        copy: impl Fn(&Content) -> Content,
    ) -> Vec<Content> {
        let named: BTreeSet<Node> = names.copied().collect();
        let kept = |(file, content)| if named.contains(&Node::File(file)) { copy(content) } else { Content::default() };
        self.files.iter().enumerate().map(kept).collect()
    }

    fn free_bytes(&self) -> Option<u64> {
        let Some(capacity) = self.capacity else { return self.free_bytes };
        let files = self.names.values().filter_map(|node| if let Node::File(file) = node { Some(*file) } else { None });
        Some(
            capacity.saturating_sub(BTreeSet::from_iter(files).iter().map(|file| self.files[*file].len() as u64).sum()),
        )
    }

    /// Returns what persists across restarts besides the files, such as the faults of the medium.
    fn restarted(&self) -> Self {
        let failing = self.failing.iter().filter(|fault| matches!(fault, Fault::Block(..))).cloned().collect();
        Self { failing, capacity: self.capacity, dirs: self.dirs, power_cuts: self.power_cuts, ..Self::default() }
    }

    /// Applies a write to lost blocks, which it either repairs or fails on.
    fn remap_blocks(&mut self, path: &Path, file: usize, written: &Range<u64>) -> io::Result<()> {
        let len = self.files[file].len() as u64;
        let lost = |fault: &Fault| match fault {
            Fault::Block(of, at) if of == path => Some(at / BLOCK * BLOCK..(at / BLOCK * BLOCK + BLOCK).min(len)),
            _ => None,
        };
        let whole = |lost: &Range<u64>| written.start <= lost.start && lost.end <= written.end;
        if self.failing.iter().filter_map(lost).any(|lost| overlap(&lost, written) && !whole(&lost)) {
            return Err(io::Error::from_raw_os_error(5));
        }
        self.failing.retain(|fault| !lost(fault).is_some_and(|lost| whole(&lost)));
        Ok(())
    }

    /// Counts a directory change. It has no effect if the power fails at this step.
    fn rename_step(&mut self) -> io::Result<()> {
        if self.step()? { Err(power_is_off()) } else { Ok(()) }
    }
}

impl FileSystem for SimDisk {
    fn sync(&self) -> io::Result<()> {
        let changes: Vec<usize> = self.0.lock().files.iter().map(Content::changes).collect();
        self.wait(Path::new("/"), |delays| delays.sync);
        let mut state = self.0.lock();
        state.rename_step()?;
        state.syncs += 1;
        let fails = state.failing.contains(&Fault::Sync(state.syncs));
        if fails {
            state.files.iter_mut().for_each(Content::fail_sync);
            return Err(io::Error::from_raw_os_error(5));
        }
        state.files.iter_mut().zip(changes).for_each(|(content, changes)| content.sync(changes));
        state.durable_names = DurableNames::of(&state.names);
        Ok(())
    }
}

impl Disk for SimDisk {
    fn shared(&self) -> Option<SharedDisk> {
        Some(Arc::new(self.clone()))
    }

    fn open_cached(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        if self.is_evicted(path) { Err(io::ErrorKind::WouldBlock.into()) } else { self.open(path, mode) }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        let mut state = self.0.lock();
        state.powered()?;
        state.openable(path)?;
        let file = match (state.names.get(path).copied(), mode) {
            (Some(Node::File(file)), OpenMode::Read | OpenMode::ReadWrite) => file,
            (Some(Node::Dir(_)), _) => return Err(io::ErrorKind::IsADirectory.into()),
            (None, OpenMode::Read | OpenMode::ReadWrite) => return Err(io::ErrorKind::NotFound.into()),
            (_, OpenMode::Create) => {
                nameable(path)?;
                state.rename_step()?;
                if path.parent().is_some_and(|dir| dir_at(&state.names, dir).is_none()) {
                    return Err(io::ErrorKind::NotFound.into());
                }
                state.files.push(Content::default());
                let file = state.files.len() - 1;
                state.names.insert(path.to_path_buf(), Node::File(file));
                file
            }
        };
        state.evicted.remove(&file);
        Ok(Arc::new(SimFile { disk: self.clone(), path: path.to_path_buf(), file }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        state.powered()?;
        nameable(path)?;
        for dir in path.ancestors().filter(|dir| dir.parent().is_some()).map(Path::to_path_buf) {
            state.dirs += 1;
            let new = Node::Dir(state.dirs);
            state.names.entry(dir).or_insert(new);
        }
        state.rename_step()
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let state = self.0.lock();
        state.powered()?;
        if let Node::File(_) = state.node(path)? {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let below = state.names.iter().filter(|(name, _)| name.parent() == Some(path));
        let entry = |(name, node): (&PathBuf, &Node)| DirEntry {
            name: name.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            is_dir: matches!(node, Node::Dir(_)),
            len: if let Node::File(file) = node { state.files[*file].len() as u64 } else { 0 },
        };
        Ok(below.map(entry).collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        state.node(from)?;
        nameable(to)?;
        state.rename_step()?;
        let moved: Vec<PathBuf> = state.names.keys().filter(|name| name.starts_with(from)).cloned().collect();
        for name in moved {
            let rest = name.strip_prefix(from).unwrap_or(Path::new(""));
            let target = if rest.as_os_str().is_empty() { to.to_path_buf() } else { to.join(rest) };
            if let Some(node) = state.names.remove(&name) {
                state.names.insert(target, node);
            }
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.wait(path, |delays| delays.remove);
        let mut state = self.0.lock();
        state.node(path)?;
        state.rename_step()?;
        if let Some(Node::File(file)) = state.names.remove(path) {
            let freed = state.files[file].len() as u64;
            state.free_bytes = state.free_bytes.map(|free| free + freed);
        }
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.wait(path, |delays| delays.remove);
        let mut state = self.0.lock();
        state.node(path)?;
        state.openable(path)?;
        state.rename_step()?;
        state.names.retain(|name, _| !name.starts_with(path));
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.wait(path, |delays| delays.sync);
        let mut state = self.0.lock();
        state.openable(path)?;
        state.rename_step()?;
        state.dir_syncs += 1;
        if state.failing.contains(&Fault::SyncDir(state.dir_syncs)) {
            return Err(io::Error::from_raw_os_error(5));
        }
        let State { names, durable_names, .. } = &mut *state;
        durable_names.sync(names, path);
        Ok(())
    }

    fn file_system(&self, _path: &Path) -> io::Result<SharedFileSystem> {
        if self.0.lock().refuses_file_system {
            Err(io::ErrorKind::Unsupported.into())
        } else {
            Ok(Arc::new(self.clone()))
        }
    }

    fn exists(&self, path: &Path) -> bool {
        self.0.lock().names.contains_key(path)
    }

    fn free_space(&self, _path: &Path) -> io::Result<u64> {
        Ok(self.0.lock().free_bytes().unwrap_or(1 << 40))
    }

    fn total_space(&self, _path: &Path) -> io::Result<u64> {
        Ok(self.0.lock().capacity.unwrap_or(1 << 40))
    }

    fn boot_id(&self) -> io::Result<String> {
        Ok(self.0.lock().power_cuts.to_string())
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        if !self.0.lock().locks.insert(path.to_path_buf()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(SimLock { disk: self.clone(), path: path.to_path_buf() }))
    }
}

struct SimLock {
    disk: SimDisk,
    path: PathBuf,
}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.disk.0.lock().locks.remove(&self.path);
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    path: PathBuf,
    file: usize,
}

impl File for SimFile {
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let cached = self.disk.0.lock().files[self.file].cached_len(&(offset..offset + buf.len() as u64));
        if cached == 0 {
            Err(io::ErrorKind::WouldBlock.into())
        } else {
            self.read_at(&mut buf[..cached as usize], offset)
        }
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = offset..offset + buf.len() as u64;
        if self.disk.0.lock().files[self.file].cached_len(&read) < buf.len() as u64 {
            self.disk.wait(&self.path, |delays| delays.read);
        }
        let mut state = self.disk.0.lock();
        state.powered()?;
        let fails = |fault: &Fault| match fault {
            Fault::Read(path, at) => *path == self.path && read.contains(at),
            Fault::Block(path, at) => {
                *path == self.path && overlap(&(at / BLOCK * BLOCK..at / BLOCK * BLOCK + BLOCK), &read)
            }
            _ => false,
        };
        if state.failing.iter().any(fails) {
            return Err(io::Error::from_raw_os_error(5));
        }
        state.files[self.file].load(&read);
        let bytes = state.files[self.file].bytes().get(offset as usize..).unwrap_or_default();
        let len = bytes.len().min(buf.len());
        buf[..len].copy_from_slice(&bytes[..len]);
        Ok(len)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        let crash = state.step()?;
        state.writes += 1;
        let nth = state.writes;
        let bytes = Vec::from_iter(parts.iter().map(|part| &**part)).concat();
        let planned = state.failing.iter().find_map(|fault| match fault {
            Fault::Write(at, error) if *at == nth => Some(*error),
            _ => None,
        });
        if let Some(error) = planned {
            return Err(io::Error::from_raw_os_error(error));
        }
        state.remap_blocks(&self.path, self.file, &(offset..offset + bytes.len() as u64))?;
        if let Some(free) = state.free_bytes() {
            let grown = (offset + bytes.len() as u64).saturating_sub(state.files[self.file].len() as u64);
            state.free_bytes = Some(free.saturating_sub(grown));
            if grown > free {
                // Like a real file system, this one keeps the bytes that fit.
                let fitting = bytes.len().saturating_sub((grown - free) as usize);
                if fitting > 0 {
                    state.files[self.file].write(offset as usize, bytes[..fitting].to_vec());
                }
                return Err(io::Error::from_raw_os_error(28));
            }
        }
        state.files[self.file].write(offset as usize, bytes);
        if crash { Err(power_is_off()) } else { Ok(()) }
    }

    fn sync_data(&self) -> io::Result<()> {
        let changes = self.disk.0.lock().files[self.file].changes();
        self.disk.wait(&self.path, |delays| delays.sync);
        let mut state = self.disk.0.lock();
        state.rename_step()?;
        state.syncs += 1;
        let nth = state.syncs;
        let fails = state.failing.contains(&Fault::Sync(nth));
        let content = &mut state.files[self.file];
        if fails {
            content.fail_sync();
            return Err(io::Error::from_raw_os_error(5));
        }
        content.sync(changes);
        Ok(())
    }

    fn size(&self) -> io::Result<u64> {
        let state = self.disk.0.lock();
        state.powered()?;
        Ok(state.files[self.file].len() as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        state.rename_step()?;
        let freed = (state.files[self.file].len() as u64).saturating_sub(len);
        state.free_bytes = state.free_bytes.map(|free| free + freed);
        state.files[self.file].set_len(len as usize);
        Ok(())
    }
}
