//! Files and directories behind a trait, with two implementations: the machine's, and a simulated one that loses what
//! was not synced.
//!
//! Not here: what is in the files, and when to sync them.

#[cfg(any(test, feature = "test-hooks"))]
mod cut;
mod lack;
mod memory;
mod name;
mod real;
pub mod sim;
mod traits;

#[cfg(any(test, feature = "test-hooks"))]
pub use cut::CutDisk;
pub use lack::{is_lack, is_unreadable, lacks_descriptors};
pub use memory::MemoryDisk;
pub use name::with_ending;
pub use real::{RealDisk, for_broker};
pub use traits::{DirEntry, Disk, DiskLock, File, FileSystem, OpenMode, SharedDisk, SharedFile, SharedFileSystem};
