//! Traits for files and directories, implemented by the real disk, an in-memory disk and test disks that lose unsynced
//! data.

#[cfg(any(test, feature = "test-hooks"))]
mod cut;
mod errors;
mod late_removal;
mod memory;
mod name;
mod real;
pub mod sim;
mod traits;

#[cfg(any(test, feature = "test-hooks"))]
pub use cut::CutDisk;
pub use errors::{is_shortage, is_unreadable, lacks_descriptors};
pub(crate) use late_removal::LateRemoval;
pub use memory::MemoryDisk;
pub use name::with_ending;
pub use real::{RealDisk, for_broker};
pub use traits::{DirEntry, Disk, DiskLock, File, FileSystem, OpenMode, SharedDisk, SharedFile, SharedFileSystem};
