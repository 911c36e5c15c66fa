//! Keeps a nearly full disk in use, by giving up history in the order of `docs/small-disks.md`.
//!
//! `keeper` has the job and the order, `history` finds the partitions that may give way, and `readers` asks who still needs
//! their records. The storage has the sizes, the reserve and the deletions themselves.

mod history;
mod keeper;
mod readers;

pub(super) use keeper::DiskKeeper;
