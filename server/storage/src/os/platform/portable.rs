//! The portable forms of the calls that only Linux has. `TIDEMARK_TEST_PORTABLE` makes a test build use them on Linux, too.

use std::{fs::File, io, os::fd::BorrowedFd, path::Path, process::Command};

/// Each method has its portable form here, and `linux` replaces all of them.
pub(in crate::os) trait Calls: Sync {
    /// Opens a file, or fails with `WouldBlock` if that needs the disk. After `None`, the caller opens it as usual.
    fn open_cached(&self, _path: &Path, _may_write: bool) -> Option<io::Result<File>> {
        None
    }

    /// Reads, or fails with `WouldBlock` if that needs the disk. After `None`, the caller reads as usual.
    fn read_cached_at(&self, _file: &File, _buf: &mut [u8], _offset: u64) -> Option<io::Result<usize>> {
        None
    }

    /// Reads all pages of a map, and returns whether it could. An access to a bad sector would end the process instead.
    fn populate(&self, _map: &memmap2::Mmap) -> bool {
        false
    }

    /// Begins to write a range, so that the next sync has less to do.
    fn start_writeback(&self, _file: &File, _offset: u64, _len: u64) {}

    /// Keeps reads from changing the time of the last access, if that is allowed.
    fn keep_access_time(&self, _file: &File) {}

    /// If this is false, the caller syncs each file by itself.
    fn can_sync_file_system(&self, _dir: &File) -> bool {
        false
    }

    fn sync_file_system(&self, _dir: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Holds back packets that are not full.
    fn cork(&self, _socket: BorrowedFd<'_>, _on: bool) -> io::Result<()> {
        Ok(())
    }

    /// Sends bytes that may share their last packet with the next ones.
    fn send_before_more(&self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::io::write(socket, bytes)?)
    }

    /// Sends at most `len` bytes of a file, and returns 0 at its end.
    fn send_file(&self, socket: BorrowedFd<'_>, file: BorrowedFd<'_>, offset: u64, len: usize) -> io::Result<usize> {
        let mut bytes = vec![0; len];
        let read = rustix::io::pread(file, &mut bytes[..], offset)?;
        Ok(rustix::io::write(socket, &bytes[..read])?)
    }

    /// Outside Linux, a `nice` value would apply to the whole process.
    fn lower_thread_priority(&self) {}

    fn has_argument(&self, pid: i32, argument: &Path) -> bool {
        ps(pid, "args=").replace('\n', " ").contains(&format!(" {} ", argument.display()))
    }
}

struct Portable;

impl Calls for Portable {}

/// Returns the best forms that this system has.
#[inline]
pub(in crate::os) fn calls() -> &'static dyn Calls {
    #[cfg(target_os = "linux")]
    {
        static IS_PORTABLE: std::sync::LazyLock<bool> =
            std::sync::LazyLock::new(|| std::env::var_os("TIDEMARK_TEST_PORTABLE").is_some());
        if !(cfg!(feature = "test-hooks") && *IS_PORTABLE) {
            return &super::linux::Linux;
        }
    }
    &Portable
}

/// Returns whether a process runs with this path among its arguments.
pub fn has_argument(pid: i32, argument: &Path) -> bool {
    calls().has_argument(pid, argument)
}

/// Returns one column of the process table, or nothing if there is no such process.
pub(super) fn ps(pid: i32, column: &str) -> String {
    let output = Command::new("ps").args(["-ww", "-o", column, "-p", &pid.to_string()]).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}
