//! Appends that are checked before they are written.
//!
//! `conditional` appends only at an expected offset. `idempotent` appends only records that the partition does not have
//! yet; `fallback` makes that decision in the client for brokers that cannot. `attempts` finds records without writing
//! them. `readiness` asks whether a write would succeed, and `retention` how long it would be kept.

mod attempts;
mod conditional;
mod fallback;
mod idempotent;
mod readiness;
mod retention;
mod shared_batch;

pub use conditional::ConditionalAppend;
pub use idempotent::{IdempotentWriter, StampedRecord};
