//! Keeps what a deleted topic or a shortened retention has removed, for `tidemark.undo.ms` and while the disk has room.
//!
//! Each *entry* is a folder below `set-aside` in the data directory. It has hard links to segments, and a `description`.
//! The links are made before the log deletes its own names, so recovery and Raft know nothing of them.
//!
//! `write` adds an entry, `read` serves its batches to a restore, and `removal` ends it. `controller::undo` decides which
//! deletions can be undone.

mod description;
mod read;
mod removal;
#[allow(clippy::module_inception, reason = "the module is named after its main type")]
mod set_aside;
mod write;

pub use read::Unreadable;
pub use set_aside::SetAside;
