//! Exact mode: copies batches to a Tidemark as they are stored, at their source offsets.
//!
//! * Each append names the offset where the copy must end, so a retry, a restart or a second mirror never writes a
//!   record twice.
//! * Each mirror process gets an epoch from the target, which fences older processes. They stand by until it ends.
//!   Producers are refused.
//! * Records that the source deleted before they were copied are reported as gaps.
//! * A source whose log is no longer the one that was copied stops the copy until the edge link or an operator
//!   declares a break. The offsets then differ by a constant, and `partition` counts in those of the copy.
//!
//! ```text
//! run ── mirror        the event loop, which starts requests      outcome       handles their results
//!          ├─ discovery   finds topics                               claim         takes their copies
//!          │                                                         empty_topic   takes a topic without records
//!          ├─ refusal     topics that are not copied                 recheck       asks about known copies
//!          │                                                         standby       watches another process
//!          ├─ align       finds the offset where a copy continues    continuity    recognises a restored source
//!          │                                                         gap           aborts transactions before a gap
//!          ├─ fetching    reads batches                              lost_markers  aborts them after compaction
//!          ├─ partition   the progress of one partition              window        limits the bytes in flight
//!          ├─ survey      reads ends, settings and group offsets     reporting     stores them at the target
//!          ├─ breaks      continues after a source has begun again   backlog       counts what waits for a stopped copy
//!          ├─ work        reports what an edge has finished      priority      lets some topics pass a backlog
//!          ├─ expiry      warns of a copy's short retention
//!          └─ hold        reports copied offsets to the source       supervision   follows the edge link
//! ```
//! A single task does all of this. All state is kept at the target, so a mirror can be started on any machine.

mod align;
mod backlog;
mod breaks;
mod claim;
mod continuity;
mod discovery;
mod empty_topic;
mod error;
mod expiry;
mod fetching;
mod gap;
mod hold;
mod links;
mod lost_markers;
mod marker;
mod mirror;
mod outcome;
mod partition;
mod priority;
mod recheck;
mod refusal;
mod reporting;
mod run;
mod standby;
mod supervision;
mod survey;
mod topic;
mod window;
mod work;

pub(crate) use breaks::{REPLACED_BY, declare};
pub(crate) use continuity::find_fork;
pub(crate) use error::{CopyError, PRODUCER_FENCED};
pub(crate) use links::{CopyHandle, Links, leader_of};
pub(crate) use marker::abort_marker;
pub use run::{MirrorError, await_separate_state, run, run_recovering, run_supervised};
pub use supervision::{Recovery, Summary, Supervision};
pub use work::{CommandLedger, WorkReports};
