//! A small tmpfs that can be filled without affecting the machine. Like a disk, it outlives the broker processes.
//! Mounting needs root.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use rustix::fs::{FallocateFlags, fallocate};

const FILLER: &str = "filler";
/// The smallest allocation when filling the volume.
const PIECE_BYTES_MIN: u64 = 4096;

/// A mounted volume. Dropping it unmounts it and discards its contents.
#[derive(Debug)]
pub struct Volume {
    mounted_at: tempfile::TempDir,
}

impl Volume {
    /// Mounts a volume of `bytes`.
    ///
    /// # Panics
    /// Panics if that is not permitted.
    pub fn mount(bytes: u64) -> Self {
        let mounted_at = tempfile::tempdir().expect("a temporary directory");
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "tidemark-rig"]).arg(mounted_at.path());
        let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
        assert!(status.is_ok_and(|status| status.success()), "this test needs permission to mount a tmpfs");
        Self { mounted_at }
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        self.mounted_at.path()
    }

    fn filler(&self) -> PathBuf {
        self.path().join(FILLER)
    }

    /// Takes all space that is left.
    ///
    /// # Panics
    /// If the filler cannot be made.
    pub fn fill(&self) {
        let filler = File::create(self.filler()).expect("a filler");
        let (mut end, mut piece) = (0, 1 << 30);
        while piece >= PIECE_BYTES_MIN {
            match fallocate(&filler, FallocateFlags::empty(), end, piece) {
                Ok(()) => end += piece,
                Err(_) => piece /= 2,
            }
        }
    }

    /// Frees the space again.
    pub fn free(&self) {
        // A process that another thread is starting may still have the file open, so its removal alone frees nothing.
        let _ = File::create(self.filler());
        let _ = std::fs::remove_file(self.filler());
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Unmount lazily, because a killed process may still hold the volume briefly.
        let _ = Command::new("umount").arg("-l").arg(self.path()).status();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Write};

    use super::*;

    #[test]
    #[ignore = "needs root to mount"]
    fn as_root_a_full_volume_takes_nothing_until_it_is_freed() {
        let volume = Volume::mount(1 << 20);
        let path = volume.path().join("data");
        let mut file = File::create(&path).unwrap();
        file.write_all(&[1; 5000]).unwrap();
        volume.fill();
        let refused = file.write_all(&[1; 100_000]).expect_err("a full volume");
        assert_eq!(refused.kind(), ErrorKind::StorageFull);
        volume.free();
        file.write_all(&[1; 100_000]).unwrap();
    }
}
