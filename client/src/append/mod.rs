//! Appends that are checked before they are written.
//!
//! `conditional` appends only at an expected offset. `idempotent` appends only records that the partition does not have
//! yet; `fallback` makes that decision in the client for brokers that cannot. `readiness` asks whether a write would
//! succeed.

mod conditional;
mod fallback;
mod idempotent;
mod readiness;

pub use conditional::ConditionalAppend;
pub use idempotent::{IdempotentWriter, StampedRecord};
