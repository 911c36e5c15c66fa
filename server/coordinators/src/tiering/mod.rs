//! Everything that a broker writes to its store or deletes there. `docs/internals/tiering.md` has the reasons.
//!
//! `schedule` decides what the partitions that this broker leads need next: `upload`, `deletion`, `sweep` or `rebuild`. Every
//! replica runs `local_retention` and `repair`. Before any write, `generation` makes sure that no other cluster shares the
//! objects. `cluster` and `adoption` are the work of the controller, and `status` and `unknown` report.
//! A broker without a store runs none of this.

mod adoption;
mod cluster;
mod deletion;
mod generation;
mod host;
mod local_retention;
mod rebuild;
mod repair;
mod schedule;
mod status;
mod sweep;
#[allow(clippy::module_inception, reason = "the module is named after its main type")]
mod tiering;
mod unknown;
mod upload;

#[doc(hidden)]
pub use host::TieringHost;
pub use tiering::{DOWNLOAD_RATE, Parts, TOPIC_PATTERNS, UPLOAD_RATE};
pub use tiering::{Tiering, TieringConfig};
