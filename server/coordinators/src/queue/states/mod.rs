//! The state machine of one partition in one share group. It does no I/O, and gets the time as input.
//!
//! ```text
//!                  acquire            accept
//! not delivered ───────────▶ Locked ─────────▶ finished, and counted
//!                            ▲    │                ▲
//!                    acquire │    │ release,       │ reject, last attempt, maximum age: dead, with a letter or on the list
//!                            │    ▼ lock expires   │
//!                     Available ◀─ Delayed
//! ```
//!
//! A record that must wait for its time or for its key is set aside as Scheduled or Behind, and later becomes Available.
//! Only unfinished records take memory, as ranges of offsets. Their number is limited, and their distance is not.

mod dead;
mod holds;
mod manage;
mod offer;
mod redrive;
mod returns;
mod settle;
#[allow(clippy::module_inception)]
mod states;
mod stored;

#[cfg(test)]
mod tests;

pub(super) use holds::{Conditions, LOOK_AHEAD};
pub use offer::Demand;
pub(super) use offer::{ASIDE_MAX, Content, Span};
pub(super) use redrive::LostOriginals;
pub(super) use returns::Returns;
pub use states::Holder;
pub(super) use states::{Cause, Letters, Moment, RecordStates};
