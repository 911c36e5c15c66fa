//! A disk that keeps unsynced data in process memory, so that `kill -9` acts like a power cut. Only test builds include
//! it, for the fault rig.
//!
//! The real directory holds what a power cut would leave. Under the strictest reading of POSIX, a file's bytes get
//! there with `sync_data` and its name with `sync_dir`. Random pages get there early, like kernel writeback. Files and
//! directories without a durable name are kept in `.staged`, which each startup empties.
//!
//! `sim` injects I/O errors, and the rig delays syncs with strace.

mod disk;
mod file;
mod lies;
mod names;

pub use disk::CutDisk;
