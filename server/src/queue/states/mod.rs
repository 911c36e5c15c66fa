//! The state machine of one partition in one share group. It does no I/O, and gets the time as input.
//!
//! ```text
//!                  acquire            accept
//! not delivered ───────────▶ Locked ─────────▶ finished, and counted
//!                            ▲    │                ▲
//!                    acquire │    │ release,       │ reject, last attempt, maximum age: with a dead letter
//!                            │    ▼ lock expires   │
//!                     Available ◀─ Delayed
//! ```
//!
//! Only unfinished records take memory, as ranges of offsets. Their number is limited, and their distance is not.

mod offer;
mod redrive;
mod settle;
#[allow(clippy::module_inception)]
mod states;
mod stored;

#[cfg(test)]
mod tests;

pub(crate) use offer::Demand;
pub(super) use offer::{Content, Span};
pub(super) use redrive::LostOriginals;
pub(crate) use states::Holder;
pub(super) use states::{Cause, Letters, Moment, RecordStates};
