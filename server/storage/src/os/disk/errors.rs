//! Classifies I/O errors as a temporary shortage of disk space or file descriptors, or as lost data.

use std::io;

use rustix::io::Errno;

/// Whether file descriptors ran out. The open failed, so the file is unchanged.
pub fn lacks_descriptors(cause: &io::Error) -> bool {
    let number = cause.raw_os_error();
    [Errno::MFILE, Errno::NFILE].iter().any(|lack| number == Some(lack.raw_os_error()))
}

/// Whether an open or write ran out of disk space or file descriptors, or a read that must not wait found nothing in
/// memory. For a sync, use [`lacks_descriptors`], because running out of space during a sync loses data.
pub fn is_shortage(cause: &io::Error) -> bool {
    matches!(cause.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::WouldBlock)
        || lacks_descriptors(cause)
}

/// Whether the device or file system cannot return stored bytes, which counts as damage. Errors about permissions,
/// descriptors or memory do not.
pub fn is_unreadable(cause: &io::Error) -> bool {
    let number = cause.raw_os_error();
    crate::os::platform::UNREADABLE.iter().any(|lost| number == Some(lost.raw_os_error()))
}
