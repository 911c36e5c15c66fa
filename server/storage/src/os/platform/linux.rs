//! The calls of Linux.
#![allow(clippy::disallowed_methods, reason = "these are the kernel's files")]

use std::{
    fs::{self, File},
    io::{self, IoSliceMut},
    num::NonZeroU64,
    os::fd::{BorrowedFd, RawFd},
    path::Path,
};

use rustix::{
    fs::{Advice, CWD, Mode, OFlags, ResolveFlags},
    io::{Errno, ReadWriteFlags},
    net::SendFlags,
};

use super::portable::Calls;

/// The `nice` value of background threads.
const BACKGROUND: i32 = 10;

/// The directory with an entry for each open file of this process.
pub const DESCRIPTORS: &str = "/proc/self/fd";
/// The errors for an unreadable sector and for a failed checksum of the file system.
pub(in crate::os) const UNREADABLE: &[Errno] = &[Errno::IO, Errno::NODATA, Errno::UCLEAN, Errno::BADMSG, Errno::ILSEQ];

pub(in crate::os) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()
}

pub(in crate::os) fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

/// The hard limit of a process is always within that of the kernel.
pub(in crate::os) fn open_files_max() -> Option<u64> {
    None
}

pub(in crate::os) fn resident_bytes() -> Option<u64> {
    let pages: u64 = fs::read_to_string("/proc/self/statm").ok()?.split(' ').nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

#[allow(unsafe_code, reason = "no safe wrapper offers this request")]
pub(in crate::os) fn unacknowledged_bytes(socket: RawFd) -> Option<usize> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: TIOCOUTQ writes one `int` through the pointer and changes nothing else, whatever the descriptor is.
    let result = unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &raw mut bytes) };
    usize::try_from(bytes).ok().filter(|_| result == 0)
}

/// An exiting broker loses its memory and command line first, but keeps its ports until its last thread has ended.
pub fn is_exiting(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let has_ended = status.contains("State:\tZ") && status.contains("Threads:\t1\n");
    status.starts_with("Name:\ttidemark") && !status.contains("VmSize:") && !has_ended
}

pub(super) struct Linux;

impl Calls for Linux {
    fn open_cached(&self, path: &Path, may_write: bool) -> Option<io::Result<File>> {
        let access = if may_write { OFlags::RDWR } else { OFlags::RDONLY };
        match rustix::fs::openat2(CWD, path, access | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::CACHED) {
            Ok(file) => Some(Ok(file.into())),
            Err(Errno::AGAIN) => Some(Err(io::ErrorKind::WouldBlock.into())),
            // Linux has had the flag since 5.12, and a container may forbid the call.
            Err(_) => None,
        }
    }

    fn read_cached_at(&self, file: &File, buf: &mut [u8], offset: u64) -> Option<io::Result<usize>> {
        match rustix::io::preadv2(file, &mut [IoSliceMut::new(buf)], offset, ReadWriteFlags::NOWAIT) {
            // Some file systems, such as tmpfs and ZFS, cannot tell what is cached.
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM | Errno::INTR) => None,
            read => Some(read.map_err(Into::into)),
        }
    }

    fn populate(&self, map: &memmap2::Mmap) -> bool {
        // Linux has had this advice since 5.14.
        map.advise(memmap2::Advice::PopulateRead).is_ok()
    }

    fn start_writeback(&self, file: &File, offset: u64, len: u64) {
        // This advice starts writeback and drops only clean pages. A later sync reports any failure.
        let _ = rustix::fs::fadvise(file, offset, NonZeroU64::new(len), Advice::DontNeed);
    }

    fn keep_access_time(&self, file: &File) {
        // Only the owner of a file may do this.
        let _ = rustix::fs::fcntl_setfl(file, OFlags::NOATIME);
    }

    fn can_sync_file_system(&self, dir: &File) -> bool {
        reports_failed_writes() && rustix::fs::fstatfs(dir).is_ok_and(|found| has_reliable_syncfs(found.f_type as u64))
    }

    fn sync_file_system(&self, dir: &File) -> io::Result<()> {
        Ok(rustix::fs::syncfs(dir)?)
    }

    fn cork(&self, socket: BorrowedFd<'_>, on: bool) -> io::Result<()> {
        Ok(rustix::net::sockopt::set_tcp_cork(socket, on)?)
    }

    fn send_before_more(&self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(socket, bytes, SendFlags::MORE | SendFlags::NOSIGNAL)?)
    }

    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: BorrowedFd<'_>,
        mut offset: u64,
        len: usize,
    ) -> io::Result<usize> {
        Ok(rustix::fs::sendfile(socket, file, Some(&mut offset), len)?)
    }

    fn lower_thread_priority(&self) {
        // On Linux this affects only the calling thread. If it is not permitted, the priority stays unchanged.
        let _ = rustix::process::setpriority_process(None, BACKGROUND);
    }

    fn has_argument(&self, pid: i32, argument: &Path) -> bool {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).any(|found| found == argument.as_os_str().as_encoded_bytes())
    }
}

/// Whether syncfs(2) reports writeback errors, which it does since Linux 5.8.
fn reports_failed_writes() -> bool {
    let system = rustix::system::uname();
    let mut numbers = system.release().to_str().unwrap_or_default().split('.').map(|part| part.parse::<u32>());
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= (5, 8),
        _ => false,
    }
}

/// Whether syncfs(2) on this type of file system is known to wait for all writes and report every failure. FUSE and
/// overlayfs, for example, do not. The numbers come from `linux/magic.h`.
fn has_reliable_syncfs(file_system: u64) -> bool {
    const EXT4: u64 = 0xef53;
    const XFS: u64 = 0x5846_5342;
    const BTRFS: u64 = 0x9123_683e;
    const F2FS: u64 = 0xf2f5_2010;
    // On some platforms the type is a signed 32-bit value.
    [EXT4, XFS, BTRFS, F2FS].contains(&(file_system & 0xffff_ffff))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncfs_is_used_only_where_it_reports_failed_writes() {
        for (file_system, trusted) in [
            (0xef53, true),
            (0x5846_5342, true),
            (0x9123_683e, true),
            (0xf2f5_2010, true),
            (0xffff_ffff_f2f5_2010, true),
            (0x6573_5546, false),
            (0x794c_7630, false),
            (0x6969, false),
            (0x0102_1994, false),
        ] {
            assert_eq!(has_reliable_syncfs(file_system), trusted, "{file_system:#x}");
        }
    }
}
