//! Everything that a broker writes to its store or deletes there. `docs/internals/tiering.md` has the reasons.
//!
//! `schedule` decides what the partitions that this broker leads need next: `upload`, `deletion` or `rebuild`. Before any
//! of these, `generation` makes sure that no other cluster shares the objects. `cluster` and `adoption` are the work of
//! the controller, and `status` reports on all of it. A broker without a store runs none of this.

mod adoption;
mod cluster;
mod deletion;
mod generation;
mod rebuild;
mod schedule;
mod status;
#[allow(clippy::module_inception, reason = "the module is named after its main type")]
mod tiering;
mod upload;

pub(crate) use tiering::{DOWNLOAD_RATE, Parts, TOPIC_PATTERNS, UPLOAD_RATE};
pub use tiering::{Tiering, TieringConfig};
