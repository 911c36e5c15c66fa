//! The calls of macOS.
#![allow(unsafe_code, reason = "no safe wrapper offers these calls")]

use std::{ffi::CStr, fs::File, io, mem::MaybeUninit, os::fd::RawFd};

use rustix::io::Errno;

use super::portable::ps;

/// The directory with an entry for each open file of this process.
pub const DESCRIPTORS: &str = "/dev/fd";
/// The errors for an unreadable sector and for a failed checksum of the file system.
pub(in crate::os) const UNREADABLE: &[Errno] = &[Errno::IO, Errno::NODATA, Errno::BADMSG, Errno::ILSEQ];

/// Here, fsync(2) leaves the data in the drive's cache, and only `F_FULLFSYNC` survives a power cut. The standard library
/// uses it for `File::sync_all`, too.
pub(in crate::os) fn sync_data(file: &File) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fcntl_fullfsync(file))?)
}

/// Returns a value of the kernel, filled up with zero bytes.
fn sysctl<const N: usize>(name: &CStr) -> io::Result<[u8; N]> {
    let (mut value, mut len) = ([0; N], N);
    // SAFETY: the name ends with a zero byte, the kernel writes at most `len` bytes, and no new value is passed.
    let result =
        unsafe { libc::sysctlbyname(name.as_ptr(), value.as_mut_ptr().cast(), &raw mut len, std::ptr::null_mut(), 0) };
    if result == 0 { Ok(value) } else { Err(io::Error::last_os_error()) }
}

pub(in crate::os) fn boot_id() -> io::Result<String> {
    Ok(String::from_utf8_lossy(&sysctl::<64>(c"kern.bootsessionuuid")?).trim_end_matches('\0').to_owned())
}

/// A process usually has no hard limit, but the kernel has one.
pub(in crate::os) fn open_files_max() -> Option<u64> {
    Some(u32::from_ne_bytes(sysctl(c"kern.maxfilesperproc").ok()?).into())
}

pub(in crate::os) fn resident_bytes() -> Option<u64> {
    let (mut info, len) =
        (MaybeUninit::<libc::proc_taskinfo>::uninit(), size_of::<libc::proc_taskinfo>() as libc::c_int);
    // SAFETY: the kernel writes at most `len` bytes, and the struct is read only if it has written all of them.
    unsafe {
        let written = libc::proc_pidinfo(libc::getpid(), libc::PROC_PIDTASKINFO, 0, info.as_mut_ptr().cast(), len);
        (written == len).then(|| info.assume_init().pti_resident_size)
    }
}

pub(in crate::os) fn unacknowledged_bytes(socket: RawFd) -> Option<usize> {
    let (mut bytes, mut len): (libc::c_int, _) = (0, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the kernel writes at most `len` bytes and changes nothing else, whatever the descriptor is.
    let result =
        unsafe { libc::getsockopt(socket, libc::SOL_SOCKET, libc::SO_NWRITE, (&raw mut bytes).cast(), &raw mut len) };
    usize::try_from(bytes).ok().filter(|_| result == 0)
}

/// An exiting broker loses its command line first, but keeps its ports until its last thread has ended.
pub fn is_exiting(pid: i32) -> bool {
    ps(pid, "stat=").contains('E')
}
