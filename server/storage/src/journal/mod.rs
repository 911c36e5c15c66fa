//! The broker's write-ahead journal: one ordered stream with the entries, truncations, log start offsets and votes of
//! all partitions, the boot epoch, and the creation and deletion of replicas.
//!
//! The files `<sequence>.journal` have 1 to 16 MiB. They are zeroed before use and reused after a checkpoint. A file
//! has a 64-byte header followed by records. A record has a 72-byte header and a payload padded to a multiple of 8
//! bytes. A stream position ([`Lsn`]) counts only record bytes and continues across files.
//!
//! ```text
//! checkpoint.replay_from ≤ synced ≤ written         a record below `synced` survives a power cut,
//!         |                  |         |            one below `written` survives kill -9
//! --------[ replayed at start ........ ]--> next
//! ```
//!
//! Each record carries its own position, the boot epoch of its writer and the checksum of the previous record, so stale
//! bytes in a reused file are never mistaken for new records. It also carries a *sync mark*, the position known to be
//! synced when it was written. A bad record below a sync mark is damage, and one above all marks is a torn tail. Every
//! write ends with a header's length of zeros, which distinguishes a clean end from a torn one.
//!
//! The module is synchronous and does not interpret partitions or Raft. The `journal-sync` thread does group commit:
//! each sync covers everything written during the previous one. The thread sleeps while nothing is written.

mod checkpoint;
mod disk_watch;
mod emergency;
mod error;
mod file;
mod former;
mod mark;
mod record;
mod recovery;
mod rewrite;
mod salt;
mod salvage;
mod scan;
mod tail;
mod unreadable;
mod writer;

#[cfg(test)]
mod tests;

pub use checkpoint::{Checkpoint, LogEnd, MemberCheckpoint, ReplicaCheckpoint};
#[doc(hidden)]
pub use disk_watch::DiskWatch;
pub use error::{JournalError, JournalFailure};
pub(crate) use record::KIND_SYNCED;
pub use record::{InstalledSnapshot, Lsn, OwnedRecord, Record, ReplicaId, SyncedLog, TornTail, fuzz_journal_record};
pub use recovery::{Recovery, Truncations, recover};
pub use scan::Damage;
pub(crate) use tail::TailContents;
pub use writer::{Completion, Journal, JournalConfig};
