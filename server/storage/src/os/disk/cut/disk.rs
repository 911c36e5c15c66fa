//! The `Disk` implementation that combines `names` and `file`.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use tidemark_system::Mutex;

use super::{
    file::CutFile,
    lies::{SkippedSync, SkippedSyncs},
    names::{Names, Node},
};
use crate::os::{
    disk::{DirEntry, Disk, DiskLock, File, FileSystem, OpenMode, RealDisk, SharedFile, SharedFileSystem},
    random::Random,
};

/// A disk backed by one real directory. Clones share it.
#[derive(Debug, Clone)]
pub struct CutDisk {
    names: Arc<Mutex<Names>>,
    root: PathBuf,
    boot_id: String,
    lies: SkippedSyncs,
}

impl CutDisk {
    /// Opens or creates the disk in `root`, in the state that the last power cut left. While the file `lies` contains
    /// `bytes` or `names`, syncs of files or directories respectively do nothing.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn over(root: &Path, lies: Option<PathBuf>) -> io::Result<Self> {
        let lies = SkippedSyncs::from_file(lies);
        let names = Arc::new(Mutex::new(Names::load(root, lies.clone())?));
        Ok(Self { names, root: root.to_path_buf(), boot_id: Random::os().uuid().to_string(), lies })
    }
}

impl Disk for CutDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        let mut names = self.names.lock();
        match names.find(path) {
            Ok(Node::Dir(_)) => Err(io::ErrorKind::IsADirectory.into()),
            Ok(Node::File(file)) => {
                if mode == OpenMode::Create {
                    file.set_len(0)?;
                }
                Ok(file)
            }
            Err(_) if mode == OpenMode::Create => names.create(path).map(|file| file as SharedFile),
            Err(error) => Err(error),
        }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.names.lock().create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let names = self.names.lock();
        let entry = |(name, node): (&String, &Node)| {
            let (is_dir, len) = match node {
                Node::Dir(_) => (true, 0),
                Node::File(file) => (false, file.size()?),
            };
            Ok(DirEntry { name: name.clone(), is_dir, len })
        };
        names.shown(names.dir(path)?).map(entry).collect()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.names.lock().rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.names.lock().remove(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.names.lock().remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        // Directories above the root are not simulated.
        if self.root.starts_with(path) && self.root != path {
            return RealDisk.sync_dir(path);
        }
        let mut names = self.names.lock();
        let synced = names.dir(path)?;
        if self.lies.skips(SkippedSync::Names) {
            return Ok(());
        }
        names.settle(|dir| dir == synced)
    }

    fn file_system(&self, _path: &Path) -> io::Result<SharedFileSystem> {
        Ok(Arc::new(CutFileSystem { disk: self.clone(), real: RealDisk.file_system(&self.root).ok() }))
    }

    fn exists(&self, path: &Path) -> bool {
        self.names.lock().find(path).is_ok()
    }

    fn free_space(&self, _path: &Path) -> io::Result<u64> {
        RealDisk.free_space(&self.root)
    }

    fn total_space(&self, _path: &Path) -> io::Result<u64> {
        RealDisk.total_space(&self.root)
    }

    /// Every process gets a new boot id.
    fn boot_id(&self) -> io::Result<String> {
        Ok(self.boot_id.clone())
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        RealDisk.lock(path)
    }
}

#[derive(Debug)]
struct CutFileSystem {
    disk: CutDisk,
    /// `None` if syncing the real file system as a whole is unreliable.
    real: Option<SharedFileSystem>,
}

impl FileSystem for CutFileSystem {
    fn sync(&self) -> io::Result<()> {
        let mut names = self.disk.names.lock();
        let mut files = names.files();
        if !self.disk.lies.skips(SkippedSync::Names) {
            names.settle(|_| true)?;
        }
        drop(names);
        files.retain(|_| !self.disk.lies.skips(SkippedSync::Bytes));
        files.iter().try_for_each(|file: &Arc<CutFile>| file.settle())?;
        match &self.real {
            Some(real) => real.sync(),
            None => files.iter().try_for_each(|file| file.sync_data()),
        }
    }

    fn holds(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;

    fn put(disk: &CutDisk, path: &Path, bytes: &[u8]) -> SharedFile {
        let file = disk.open(path, OpenMode::Create).unwrap();
        file.write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
        file
    }

    fn bytes_of(disk: &CutDisk, path: &Path) -> Option<Vec<u8>> {
        let file = disk.open(path, OpenMode::Read).ok()?;
        let mut bytes = vec![0; file.size().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        Some(bytes)
    }

    #[test]
    fn unsynced_data_is_lost_with_the_process() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().join("data");
        let disk = CutDisk::over(&root, None).unwrap();
        let (kept, nameless) = (root.join("kept"), root.join("nameless"));
        put(&disk, &kept, b"kept").sync_data().unwrap();
        disk.sync_dir(&root).unwrap();
        put(&disk, &nameless, b"synced, its name not").sync_data().unwrap();
        let file = disk.open(&kept, OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[IoSlice::new(&[7; 300_000])], 4).unwrap();
        assert_eq!(bytes_of(&disk, &kept).unwrap().len(), 300_004);
        let after = CutDisk::over(&root, None).unwrap();
        let left = bytes_of(&after, &kept).unwrap();
        // About one page in sixteen was written back early.
        assert!(left.starts_with(b"kept") && left.iter().filter(|byte| **byte == 7).count() < 290_000);
        assert_eq!(bytes_of(&after, &nameless), None);
        assert_ne!(disk.boot_id().unwrap(), after.boot_id().unwrap());
    }

    #[test]
    fn names_become_durable_in_the_order_in_which_they_changed() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().to_path_buf();
        let disk = CutDisk::over(&root, None).unwrap();
        let (old, new, inside) = (root.join("log"), root.join("log.new"), root.join("log.new/segment"));
        disk.create_dir_all(&old).unwrap();
        disk.sync_dir(&root).unwrap();
        disk.create_dir_all(&new).unwrap();
        put(&disk, &inside, b"1").sync_data().unwrap();
        disk.sync_dir(&new).unwrap();
        let listed = |disk: &CutDisk| {
            disk.read_dir(&root).unwrap().into_iter().map(|entry| entry.name).collect::<Vec<_>>().join(" ")
        };
        disk.rename(&old, &root.join("log.old")).unwrap();
        disk.rename(&new, &old).unwrap();
        assert_eq!(listed(&disk), "log log.old");
        assert_eq!(bytes_of(&disk, &old.join("segment")).unwrap(), b"1");
        disk.sync_dir(&root).unwrap();
        disk.remove_dir_all(&root.join("log.old")).unwrap();
        let before = CutDisk::over(&root, None).unwrap();
        assert_eq!(listed(&before), "log log.old");
        // A directory that is created, used and removed leaves no pending changes, whatever the order of syncs.
        let (before_dir, inner) = (root.join("log.old"), root.join("log.old/more"));
        before.create_dir_all(&inner).unwrap();
        put(&before, &inner.join("f"), b"2");
        put(&before, &before_dir.join("g"), b"3");
        before.remove_dir_all(&before_dir).unwrap();
        before.sync_dir(&root).unwrap();
        before.file_system(&root).unwrap().sync().unwrap();
        let after = CutDisk::over(&root, None).unwrap();
        assert_eq!(listed(&after), "log");
        assert_eq!(bytes_of(&after, &old.join("segment")).unwrap(), b"1");
    }

    #[test]
    fn a_file_that_was_cut_and_grew_again_has_zeros_between() {
        let home = tempfile::tempdir().unwrap();
        let (disk, path) = (CutDisk::over(home.path(), None).unwrap(), home.path().join("f"));
        let file = put(&disk, &path, &[1; 10_000]);
        file.sync_data().unwrap();
        file.set_len(5_000).unwrap();
        file.write_all_at(&[IoSlice::new(&[2; 10])], 9_000).unwrap();
        let expected = [vec![1; 5_000], vec![0; 4_000], vec![2; 10]].concat();
        assert!(bytes_of(&disk, &path).unwrap() == expected);
        disk.file_system(home.path()).unwrap().sync().unwrap();
        assert!(bytes_of(&disk, &path).unwrap() == expected);
        assert!(bytes_of(&CutDisk::over(home.path(), None).unwrap(), &path).unwrap() == expected);
    }

    /// Compares the file with a plain byte vector.
    #[test]
    fn random_writes_and_cuts_are_seen_as_they_were_done() {
        let home = tempfile::tempdir().unwrap();
        let (disk, path, random) =
            (CutDisk::over(home.path(), None).unwrap(), home.path().join("f"), Random::seeded(11));
        let (file, mut model) = (put(&disk, &path, b""), Vec::new());
        for round in 0..2_000_u32 {
            let at = random.below(40_000) as usize;
            match random.below(12) {
                0 => file.sync_data().unwrap(),
                1 => {
                    file.set_len(at as u64).unwrap();
                    model.resize(at, 0);
                }
                _ => {
                    let piece = vec![round as u8; random.below(9_000) as usize];
                    file.write_all_at(&[IoSlice::new(&piece)], at as u64).unwrap();
                    if !piece.is_empty() {
                        model.resize(model.len().max(at + piece.len()), 0);
                        model[at..at + piece.len()].copy_from_slice(&piece);
                    }
                }
            }
            assert!(bytes_of(&disk, &path).unwrap() == model, "round {round}");
        }
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "this test uses the real disk")]
    fn a_power_cut_exposes_a_skipped_sync() {
        let home = tempfile::tempdir().unwrap();
        let (root, lies) = (home.path().join("data"), home.path().join("lies"));
        let left = |lie: &str, name: &str| {
            let (disk, path) = (CutDisk::over(&root, Some(lies.clone())).unwrap(), root.join(name));
            std::fs::write(&lies, lie).unwrap();
            put(&disk, &path, b"1").sync_data().unwrap();
            disk.sync_dir(&root).unwrap();
            bytes_of(&CutDisk::over(&root, None).unwrap(), &path)
        };
        assert_eq!((left("names", "a"), left("truth", "b")), (None, Some(b"1".to_vec())));
        // The page survives if it was written back early.
        assert!((0..20).any(|number| left("bytes", &number.to_string()) == Some(Vec::new())));
    }
}
